package tests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/model"
)

// pluginSite is a site beside a plugin whose programs the user supplies. It has the steps that TestCilium and TestCalico share.
type pluginSite struct {
	*site
	// hasIPVS is false with --kernel host on some machines. All Services then have the forwarding mode ServiceProxy.
	hasIPVS bool
}

// requirePlugin skips a test unless the lab has a plugin.
func requirePlugin(t *testing.T, s *scenario.Scenario, plugin string) {
	t.Helper()
	hosts, err := s.Hosts(t.Context())
	must(t, err)
	if !slices.ContainsFunc(hosts, func(host cluster.Host) bool { return host.Plugin == plugin }) {
		t.Skipf("needs a lab with --plugin %s: run make test-%s", plugin, plugin)
	}
}

// newPluginSite creates the pods, and no Service.
func newPluginSite(t *testing.T, s *scenario.Scenario) *pluginSite {
	t.Helper()
	c := &pluginSite{site: newSite(t, s)}
	c.hasIPVS = c.succeedsOn(t, "n1", "test -e /proc/net/ip_vs")
	return c
}

// succeedsOn reports whether a script ends with status 0 on a host.
func (c *pluginSite) succeedsOn(t *testing.T, host, script string) bool {
	t.Helper()
	out, err := c.Output(withTimeout(t.Context(), t), host, "sh", "-c", "if "+script+"; then echo yes; fi")
	must(t, err)
	return out == "yes"
}

// expose creates a Service for the pods, and returns its addresses, whichever program balances them. The Service stays,
// because Cilium loads all its programs again when an address leaves a node.
func (c *pluginSite) expose(t *testing.T, name string, changes ...func(*corev1.Service)) (addresses []netip.Addr) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	_, err := c.CreateService(ctx, siteService(name, changes...))
	must(t, err)
	must(t, scenario.Until(ctx, func() error {
		service, err := c.Core.CoreV1().Services(scenario.Namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil || len(service.Status.LoadBalancer.Ingress) < familyCount(t, c.Scenario) {
			return errors.Join(err, fmt.Errorf("the Service %s does not have all its addresses", name))
		}
		addresses = model.Map(service.Status.LoadBalancer.Ingress, func(i corev1.LoadBalancerIngress) netip.Addr { return netip.MustParseAddr(i.IP) })
		return nil
	}))
	return addresses
}

func (c *pluginSite) allVIPs(ways ...string) (addresses []netip.Addr) {
	for _, way := range ways {
		addresses = append(addresses, c.vips[way]...)
	}
	return addresses
}

func (c *pluginSite) ways() []string { return slices.Sorted(maps.Keys(c.vips)) }

// waitForAnswers waits until a series of requests from each host to each address succeeds.
func (c *pluginSite) waitForAnswers(t *testing.T, hosts []string, addresses ...netip.Addr) {
	t.Helper()
	for _, addr := range addresses {
		for _, host := range hosts {
			ctx := withTimeout(t.Context(), t)
			must(t, scenario.Until(ctx, func() error {
				_, _, err := sendRequests(ctx, c.Scenario, host, addr, 8)
				return err
			}))
		}
	}
}

// waitForSource waits until all pods that answer "far" at a VIP see a source IP that passes a check.
func (c *pluginSite) waitForSource(ctx context.Context, t *testing.T, vip netip.Addr, isRight func(source netip.Addr) bool) {
	t.Helper()
	must(t, scenario.Until(ctx, func() error {
		_, sources, err := sendRequests(ctx, c.Scenario, "far", vip, 16)
		for source := range sources {
			if addr, _ := netip.ParseAddr(source); !isRight(addr) {
				err = errors.Join(err, fmt.Errorf("the pods behind %s see %q", vip, source))
			}
		}
		return err
	}))
}

func (c *pluginSite) waitForClientIP(t *testing.T, ways ...string) {
	t.Helper()
	for _, vip := range c.allVIPs(ways...) {
		far := c.HostAddress(t, "far", vip.Is4())
		c.waitForSource(withTimeout(t.Context(), t), t, vip, func(source netip.Addr) bool { return source == far })
	}
}

// expectSilence fails if a host gets an answer at one of the URLs.
func (c *pluginSite) expectSilence(t *testing.T, host string, urls ...string) {
	t.Helper()
	none := servedBy{}
	for _, url := range urls {
		none[url] = nil
	}
	must(t, checkServedBy(withTimeout(t.Context(), t), c.Scenario, host, none))
}

func (c *pluginSite) runOn(t *testing.T, host, script string) {
	t.Helper()
	_, err := c.Output(withTimeout(t.Context(), t), host, "sh", "-ec", script)
	must(t, err)
}

var onlyFar = []string{"10.88.0.0/24", "fd88::/64"}

func (c *pluginSite) wantSourceRangesEnforced(t *testing.T) {
	for _, way := range c.ways() {
		setSourceRanges(t, c.Scenario, way, onlyFar)
	}
	wantServed(t, c.Scenario, "client", c.noPodServes())
	c.waitForAnswers(t, []string{"far"}, c.allVIPs(c.ways()...)...)
	for _, way := range c.ways() {
		setSourceRanges(t, c.Scenario, way, nil)
	}
	c.waitForAnswers(t, []string{"client"}, c.allVIPs(c.ways()...)...)
}

// nodePortsAt returns the URLs of a Service's NodePort at some VIPs. It first waits until that port answers at n1's address.
func (c *pluginSite) nodePortsAt(t *testing.T, way string, vips []netip.Addr) (urls []string) {
	t.Helper()
	open := servedBy{}
	for _, vip := range vips {
		url := c.nodePort(t, way, "n1", vip)
		open[url] = c.podsBehind(way, "n1")
		port := netip.MustParseAddrPort(strings.Trim(strings.TrimPrefix(url, "http:"), "/")).Port()
		urls = append(urls, scenario.URL(vip, int(port)))
	}
	wantServed(t, c.Scenario, "far", open)
	return urls
}

// openScript opens connections to each address, prints a line, and waits for a line of input.
const openScript = `set -e
for address; do for _ in 1 2 3 4 5 6; do exec {fd}<>/dev/tcp/$address/9001; read -r -t 60 -u $fd; all+=($fd); done; done
echo open; read -r
`

// keepConnections fails unless open connections to some VIPs survive an action.
func (c *pluginSite) keepConnections(t *testing.T, vips []netip.Addr, action func()) {
	t.Helper()
	const use = `for fd in "${all[@]}"; do echo >&$fd; read -r -t 60 -u $fd; done`
	if err := c.withConnections(t, vips, action, use); err != nil {
		t.Errorf("connections to %v break: %v", vips, err)
	}
}

// leaveNoConnectionHanging fails unless each open connection to some VIPs answers or is reset after an action.
func (c *pluginSite) leaveNoConnectionHanging(t *testing.T, vips []netip.Addr, action func()) {
	t.Helper()
	// After a timeout, read has a status above 128.
	const use = `trap '' PIPE; for fd in "${all[@]}"; do echo >&$fd || continue; read -r -t 60 -u $fd || [ $? -le 128 ]; done`
	if err := c.withConnections(t, vips, action, use); err != nil {
		t.Errorf("connections to %v hang: %v", vips, err)
	}
}

// withConnections opens connections from "far" to some VIPs, performs an action, and then runs a script that uses them.
func (c *pluginSite) withConnections(t *testing.T, vips []netip.Addr, action func(), use string) error {
	t.Helper()
	input, proceed := io.Pipe()
	opened, output := io.Pipe()
	var errs strings.Builder
	result := make(chan error, 1)
	go func() {
		command := append([]string{"bash", "-c", openScript + use, "-"}, model.Map(vips, netip.Addr.String)...)
		result <- c.Exec(t.Context(), "far", cluster.Stdio{In: input, Out: output, Err: &errs}, command...)
		_, _ = output.Close(), input.Close()
	}()
	if _, err := fmt.Fscanln(opened, new(string)); err == nil {
		action()
		_, _ = fmt.Fprintln(proceed)
	}
	_ = proceed.Close()
	if err := <-result; err != nil {
		return fmt.Errorf("%w: %s", err, &errs)
	}
	return nil
}
