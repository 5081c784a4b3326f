package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// TestADrainKeepsTheConnectionsOfTransparent drains the holder n1, whose pod terminates and is replaced on n2. The clients are
// idle until then, so n2 learns of them only by tickles. These come while the pod terminates, so n2 must keep its weight.
func TestADrainKeepsTheConnectionsOfTransparent(t *testing.T) {
	s, _ := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, scenario.OnNodes("n1", "n2"))
	attempt := 0
	retryOnStall(t, func() error {
		attempt++
		d := &drainedSite{Scenario: s, t: t, app: fmt.Sprint("drained", attempt), podByConnection: map[*connection]string{}}
		return d.run()
	})
}

// drainedSite has a Service with the pods APP-1 on n1 and APP-2 on n3.
type drainedSite struct {
	*scenario.Scenario
	t               *testing.T
	app             string
	addresses       []netip.Addr
	podByConnection map[*connection]string // with their pods
}

func (d *drainedSite) run() (failures error) {
	t, terminating := d.t, d.app+"-1"
	d.addresses = echoService(t, d.Scenario, d.app, v1alpha1.ForwardTransparent, "n1", "n3")
	for _, addr := range d.addresses {
		waitForListener(t, d.Scenario, addr)
		moveTo(t, d.Scenario, addr, "n1")
	}
	awaitTunnels(t, d.Scenario, "n1", 1, d.addresses...)
	awaitTunnels(t, d.Scenario, "n2", 2, d.addresses...)
	d.connectToBothPods()

	must(t, d.Cordon(t.Context(), "n1", true))
	defer func() { must(t, d.Cordon(context.Background(), "n1", false)) }()
	must(t, d.TerminatePod(t.Context(), terminating))
	for _, addr := range d.addresses {
		awaitHolder(t, d.Scenario, addr, "n2")
	}
	for i := range 8 {
		addr := d.addresses[i%len(d.addresses)]
		if c, pod := d.dial(addr); pod == terminating || !scenario.ContainsAddress(c.replies.Text(), d.HostAddress(t, "client", addr.Is4())) {
			failures = errors.Join(failures, fmt.Errorf("during the drain, a new connection to %s is answered by %q", addr, c.replies.Text()))
		}
	}
	awaitOutput(t, d.Scenario, "n2", "nft list table inet fairlead", func(rules string) bool { return !strings.Contains(rules, "divert-syn") })
	d.replacePod()

	for c, pod := range d.podByConnection {
		if answer, err := c.request(); err != nil || answer != pod {
			failures = errors.Join(failures, fmt.Errorf("a connection to %s is answered by %q: %w", pod, answer, err))
		}
		c.close()
	}
	for _, addr := range d.addresses {
		port := model.Frontend{Addr: addr, Port: 9000, Proto: model.TCP}
		awaitOutput(t, d.Scenario, "n2", "ipvsadm -Ln", func(table string) bool {
			return hasFwmarkService(table, port.Outside()) && !hasFwmarkService(table, port.ForSYNs())
		})
	}
	return failures
}

// hasFwmarkService reports whether the output of ipvsadm has a virtual service. That program prints marks with a sign.
func hasFwmarkService(table string, service model.Frontend) bool {
	return strings.Contains(table, fmt.Sprintf("FWM  %d ", int32(service.Mark)))
}

func (d *drainedSite) dial(addr netip.Addr) (*connection, string) {
	c, pod := openConnection(d.t, d.Scenario, "client", addr, 9000)
	d.podByConnection[c] = pod
	return c, pod
}

// connectToBothPods opens at least three connections to each pod by each address.
func (d *drainedSite) connectToBothPods() {
	for _, addr := range d.addresses {
		counts := map[string]int{}
		must(d.t, scenario.Until(withTimeout(d.t.Context(), d.t), func() error {
			_, pod := d.dial(addr)
			counts[pod]++
			if min(counts[d.app+"-1"], counts[d.app+"-2"]) < 3 {
				return fmt.Errorf("the connections to %s go to %v", addr, counts)
			}
			return nil
		}))
	}
}

func (d *drainedSite) replacePod() {
	addEchoPod(d.t, d.Scenario, d.app, 3, "n2")
	d.t.Cleanup(func() { must(d.t, d.DeletePod(withTimeout(context.Background(), d.t), d.app+"-3")) })
	for _, addr := range d.addresses {
		must(d.t, scenario.Until(withTimeout(d.t.Context(), d.t), func() error {
			service, _, err := scenario.ReadVirtualService(d.t.Context(), d.Cluster, "n2", netip.AddrPortFrom(addr, 9000))
			if err == nil && len(service.Weights) < 3 {
				return fmt.Errorf("n2 lacks the new pod: %v", service)
			}
			return err
		}))
	}
}

// awaitTunnels waits until a node has some tunnels for port 9000 of each address. Until their probes have passed, it masquerades.
func awaitTunnels(t *testing.T, s *scenario.Scenario, node string, tunnels int, addresses ...netip.Addr) {
	t.Helper()
	for _, addr := range addresses {
		mark := model.Frontend{Addr: addr, Port: 9000, Proto: model.TCP}.Outside().Mark
		command := fmt.Sprintf("ipvsadm -Ln -f %d", mark)
		if addr.Is6() {
			command += " -6"
		}
		awaitOutput(t, s, node, command, func(table string) bool { return strings.Count(table, "Tunnel") == tunnels })
	}
}

// awaitOutput repeats a command on a node until its output is right.
func awaitOutput(t *testing.T, s *scenario.Scenario, node, command string, isRight func(output string) bool) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		output, err := s.Output(ctx, node, strings.Fields(command)...)
		if err == nil && !isRight(output) {
			return fmt.Errorf("%s on %s prints:\n%s", command, node, output)
		}
		return err
	}))
}
