package tests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/compat"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// admittedClient is the only client that source ranges admit.
const admittedClient = "far"

// pairClients are behind a router, on the LAN, on the holder, on another node, and in a pod of each of the two.
var pairClients = []string{admittedClient, "client", "n1", "n2", "user-n1", "user-n2"}

const (
	// pairRequests is the number of requests of each client to each port of each VIP. pairPause is the time between any two.
	pairRequests = 6
	pairPause    = 5 * time.Millisecond
)

// pairSite is the pool and the Service of a setup.
type pairSite struct {
	choiceSet
	pool        v1alpha1.VIPPoolSpec
	service     *corev1.Service
	vips        []netip.Addr
	port        uint16
	servers     []string // that may answer
	addressesOf func(host string) []netip.Addr
}

// TestAnyTwoSettingsWorkTogether plays docs/reference/combinations.md. Each node is a candidate and a backend, and n1 is the holder.
func TestAnyTwoSettingsWorkTogether(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.AddRelays(t)
	startPairServers(t, s)
	sites, vips := createPairSites(t, s)
	awaitOrReport(t, func() error {
		return errors.Join(model.Map(sites, func(site *pairSite) error { return site.checkSettingsApplied(ctx, s) })...)
	})
	byURL := map[string]*pairSite{}
	for _, site := range sites {
		for _, url := range site.urls() {
			byURL[url] = site
		}
	}
	t.Logf("%d Services have %d frontends", len(sites), len(byURL))
	must(t, moveAll(withTimeout(ctx, t), s, vips, "n1"))
	silent := maps.Clone(byURL)
	awaitOrReport(t, func() error { return removeAnsweringURLs(ctx, s, admittedClient, silent, 1) })

	for _, client := range pairClients {
		open := maps.Clone(byURL)
		maps.DeleteFunc(open, func(_ string, site *pairSite) bool { return !site.allowsClient(client) })
		retryOnStall(t, func() error {
			must(t, moveAll(withTimeout(ctx, t), s, vips, "n1")) // a holder that stalls loses its VIPs
			return removeAnsweringURLs(ctx, s, client, open, pairRequests)
		})
		wantExcluded(t, s, client, byURL)
	}
}

// awaitOrReport waits for a condition. The test goes on without it, so that one run names all pairs that fail.
func awaitOrReport(t *testing.T, check func() error) {
	t.Helper()
	if err := scenario.Until(withTimeout(t.Context(), t), check); err != nil {
		t.Error(err)
	}
}

// startPairServers gives each node a server, a pod with a host port, and a pod for a client.
func startPairServers(t *testing.T, s *scenario.Scenario) {
	t.Helper()
	var listen []string
	for _, port := range []int{pairPort, pairRangeEnd - 1, pairRangeEnd} {
		listen = append(listen, fmt.Sprint("proxied:", port), fmt.Sprint("udp:", port))
	}
	addPod := func(app, node string) string {
		name := app + "-" + node
		_, err := s.AddPod(t.Context(), cluster.Pod{
			Name: name, Namespace: scenario.Namespace, Node: node, Labels: map[string]string{"app": app}, Listen: listen,
		})
		must(t, err)
		t.Cleanup(func() { must(t, s.DeletePod(context.Background(), name)) })
		return name
	}
	s.Serve(t, "client", listen...)
	for _, node := range everyNode {
		s.Serve(t, node, listen...)
		addPod("user", node)
		pod := addPod("pairs", node)
		match := fmt.Sprint("fib daddr type local meta l4proto { 6, 17 } th dport ", pairHostPort)
		addPortmapRules(t, s, node, fmt.Sprintf("%s dnat ip to %s:%d; %[1]s dnat ip6 to [%[4]s]:%[3]d",
			match, s.HostAddress(t, pod, true), pairPort, s.HostAddress(t, pod, false)))
	}
}

// createPairSites creates the objects of all setups. They end with the test, and must leave no trace.
func createPairSites(t *testing.T, s *scenario.Scenario) (sites []*pairSite, vips []netip.Addr) {
	t.Helper()
	t.Cleanup(func() { must(t, s.WaitUntilRemoved(withTimeout(context.Background(), t), vips...)) })
	addressesOf := func(host string) []netip.Addr {
		return []netip.Addr{s.HostAddress(t, host, true), s.HostAddress(t, host, false)}
	}
	lines := map[string]string{}
	for i, c := range coverPairs() {
		site := newPairSite(i+1, c, addressesOf)
		site.create(t, s)
		sites = append(sites, site)
		vips = append(vips, site.vips...)
		for _, vip := range site.vips {
			if site.has(compat.ConfigMap) {
				lines[viprequest.VIPName(vip)] = scenario.Namespace + "/" + site.service.Name
			}
		}
	}
	const name = "fairlead-vips"
	writeAddressMap(t, s, name, nil, lines)
	t.Cleanup(func() {
		must(t, s.Core.CoreV1().ConfigMaps(scenario.SystemNamespace).Delete(context.Background(), name, metav1.DeleteOptions{}))
	})
	return sites, vips
}

func newPairSite(number int, c choiceSet, addressesOf func(string) []netip.Addr) *pairSite {
	p := &pairSite{
		choiceSet: c, service: scenario.Service(fmt.Sprint("pair-", number)), port: pairPort, addressesOf: addressesOf,
		vips:    model.Map([]string{fmt.Sprint("10.87.231.", number), fmt.Sprint("fd87::231:", number)}, netip.MustParseAddr),
		servers: []string{"pairs-n1", "pairs-n2", "pairs-n3"},
		pool: v1alpha1.VIPPoolSpec{
			AutoAssign: new(false), ReuseDelaySeconds: new(int32),
			PreferredNodes: []v1alpha1.PreferredNodes{{Weight: 1, NodeSelector: *scenario.NodesNamed("n1")}},
		},
	}
	p.pool.Addresses = model.Map(p.vips, func(vip netip.Addr) v1alpha1.AddressRange { return v1alpha1.AddressRange(vip.String()) })
	p.service.Annotations = map[string]string{viprequest.AnnotationPool: p.service.Name}
	p.service.Spec.Selector = map[string]string{"app": "pairs"}
	for _, one := range c {
		one.apply(p)
	}
	p.service.Spec.Ports = []corev1.ServicePort{
		{Name: "tcp", Protocol: corev1.ProtocolTCP, Port: int32(p.port), TargetPort: intstr.FromInt32(pairPort)},
		{Name: "udp", Protocol: corev1.ProtocolUDP, Port: int32(p.port), TargetPort: intstr.FromInt32(pairPort)},
	}
	return p
}

func (p *pairSite) create(t *testing.T, s *scenario.Scenario) {
	t.Helper()
	s.NamedPool(t, p.service.Name, func(pool *v1alpha1.VIPPool) { pool.Spec = p.pool })
	_, err := s.CreateService(t.Context(), p.service)
	must(t, err)
	t.Cleanup(func() {
		must(t, s.Core.CoreV1().Services(scenario.Namespace).Delete(context.Background(), p.service.Name, metav1.DeleteOptions{}))
	})
}

// checkSettingsApplied returns an error until the VIPs have a holder, and each setting applies to one of their ports.
func (p *pairSite) checkSettingsApplied(ctx context.Context, s *scenario.Scenario) error {
	for _, addr := range p.vips {
		vip, err := s.VIP(ctx, addr)
		if err != nil {
			return fmt.Errorf("%v: %w", p, err)
		}
		remarks := reason.ForwardingProblemsOf(vip)
		fallsBack := remarks.Find(reason.Masqueraded) != nil
		if vip.Status.Node == "" || fallsBack && !p.tunnelsToHostPort() {
			return fmt.Errorf("%v: VIP %s has the holder %q and the remarks %q", p, addr, vip.Status.Node, remarks)
		}
		for _, one := range p.choiceSet {
			applies := func(f v1alpha1.Frontend) bool { return compat.Of(&f) == compat.Of(&f).With(one.settings, true) }
			if !slices.ContainsFunc(vip.Spec.Frontends, applies) {
				return fmt.Errorf("%v: no port of VIP %s has %s", p, addr, one.name)
			}
		}
	}
	return nil
}

// tunnelsToHostPort reports whether a host port takes the tunnel probes, so that the port is masqueraded: see docs/tasks/dsr.md.
func (p *pairSite) tunnelsToHostPort() bool {
	return p.port == pairHostPort && (p.pool.Forwarding == v1alpha1.ForwardTunnel || p.has(compat.Transparent))
}

func (p *pairSite) urls() (urls []string) {
	ports := []uint16{p.port}
	if p.has(compat.PortRange) {
		ports = append(ports, pairRangeEnd)
	}
	for _, vip := range p.vips {
		for _, port := range ports {
			urls = append(urls, scenario.URL(vip, int(port)), "udp://"+netip.AddrPortFrom(vip, port).String())
		}
	}
	return urls
}

func (p *pairSite) allowsClient(client string) bool {
	return client == admittedClient || !p.has(compat.SourceRanges)
}

func probeEachURL(ctx context.Context, s *scenario.Scenario, client string, options cluster.ProbeOptions,
	byURL map[string]*pairSite,
) ([]cluster.ProbeSummary, error) {
	options.Every = pairPause * time.Duration(len(byURL))
	probe, err := s.Probe(ctx, client, options, slices.Collect(maps.Keys(byURL))...)
	if err != nil {
		return nil, err
	}
	return probe.Wait(ctx)
}

// removeAnsweringURLs deletes the URLs at which the right servers answer all requests of a client. The error names the others.
func removeAnsweringURLs(ctx context.Context, s *scenario.Scenario, client string, byURL map[string]*pairSite, requests int) error {
	summaries, err := probeEachURL(ctx, s, client, cluster.ProbeOptions{Count: requests, Timeout: 5 * time.Second}, byURL)
	for _, seen := range summaries {
		site := byURL[seen.URL]
		right := 0
		for _, server := range site.servers {
			right += seen.By[server]
		}
		if right == requests {
			delete(byURL, seen.URL)
			continue
		}
		err = errors.Join(err, fmt.Errorf("%v: %s asks %s: answers %v, failures %v", site, client, seen.URL, seen.By, seen.Why))
	}
	return err
}

// wantExcluded checks that a client gets no answer where source ranges exclude it.
func wantExcluded(t *testing.T, s *scenario.Scenario, client string, byURL map[string]*pairSite) {
	t.Helper()
	closed := maps.Clone(byURL)
	maps.DeleteFunc(closed, func(_ string, site *pairSite) bool { return site.allowsClient(client) })
	if len(closed) == 0 {
		return
	}
	summaries, err := probeEachURL(t.Context(), s, client, cluster.ProbeOptions{Count: 2, Timeout: time.Second}, closed)
	if len(summaries) != len(closed) {
		t.Fatalf("%s has asked %d of %d frontends: %v", client, len(summaries), len(closed), err)
	}
	for _, seen := range summaries {
		if seen.Answered > 0 {
			t.Errorf("%v: %s is outside the source ranges, and %s answers", closed[seen.URL], client, seen.URL)
		}
	}
}
