package tests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// labVariant is a lab with a certain placement, mode of kube-proxy and choice of address
// families. It has a Service of all protocols with a backend on every node. make test-matrix tests
// all combinations, make test-all only the combination of its lab.
type labVariant struct {
	*scenario.Scenario
	nodes     []string
	addresses []netip.Addr
	// kubeProxyFlags contains the flags of kube-proxy. It is empty without kube-proxy.
	kubeProxyFlags string
	gaps           []string
}

// matrixFile is the environment variable with the file for the measurements of make test-matrix.
const matrixFile = "FAIRLEAD_MATRIX"

func TestMatrix(t *testing.T) {
	s, ctx := connect(t)
	// With the default mode, a kube-proxy that deletes IPVS services would take the Service over, and end the repairs.
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) { spec.Forwarding = v1alpha1.ForwardMasquerade })
	c := newLabVariant(t, s)
	foreign := addForeignState(t, c)
	t.Run("every client reaches every port", c.checkClients)
	for _, d := range damages {
		if c.kubeProxyFlags != "" || !d.byKubeProxy {
			t.Run(d.name, func(t *testing.T) { c.checkRepair(t, d) })
		}
	}
	t.Run("every client reaches every port after the damage", c.checkClients)
	t.Run("every client reaches every port after a move", func(t *testing.T) {
		holder, err := s.Holder(withTimeout(ctx, t), c.addresses[0], "")
		must(t, err)
		must(t, s.SetMaintenance(ctx, holder, true))
		t.Cleanup(func() { must(t, s.SetMaintenance(context.Background(), holder, false)) })
		for _, addr := range c.addresses {
			_, err := s.Holder(withTimeout(ctx, t), addr, holder)
			must(t, err)
		}
		c.checkClients(t)
	})
	t.Run("the kernel state of other programs is unchanged", foreign.check)
	t.Log(c.kubeProxyFlags, c.gaps)
	if file := os.Getenv(matrixFile); file != "" {
		must(t, os.WriteFile(file, []byte(strings.Join(c.gaps, "\n")+"\n"), 0o644))
	}
}

func newLabVariant(t *testing.T, s *scenario.Scenario) *labVariant {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	nodes, err := s.Nodes(ctx)
	must(t, err)
	c := &labVariant{Scenario: s, nodes: nodes}
	// Without brackets, pgrep would find its own shell.
	c.kubeProxyFlags, err = s.Output(ctx, nodes[0], "sh", "-c",
		"pid=$(pgrep -f '[-]-proxy-mode=' | head -1); "+
			`[ -z "$pid" ] || tr '\0' ' ' </proc/$pid/cmdline`)
	must(t, err)
	c.addresses = allProtocolsService(t, s, "matrix", nodes...)
	return c
}

// clients returns one host of each kind: on the LAN, behind the router, the holder, another node,
// and a pod on both nodes.
func (c *labVariant) clients(t *testing.T, addr netip.Addr) map[string]string {
	t.Helper()
	holder, err := c.Holder(withTimeout(t.Context(), t), addr, "")
	must(t, err)
	at := slices.Index(c.nodes, holder)
	other := (at + 1) % len(c.nodes)
	return map[string]string{
		"client": "client", "client behind the router": "far", "holder": holder,
		"other node":            c.nodes[other],
		"pod on the holder":     fmt.Sprintf("matrix-%d", at+1),
		"pod on the other node": fmt.Sprintf("matrix-%d", other+1),
	}
}

// proxyDeletesServices reports whether kube-proxy deletes the IPVS services of Fairlead at every
// sync. It does in ipvs mode, unless a flag excludes the VIPs. Then requests fail for a moment
// again and again.
func (c *labVariant) proxyDeletesServices() bool {
	return strings.Contains(c.kubeProxyFlags, "--proxy-mode=ipvs") && !strings.Contains(c.kubeProxyFlags, "10.87.")
}

// checkClients sends requests from every kind of client to every port of every address. No request
// may fail, and every backend must answer. With make test-matrix the first attempt must succeed.
// Other runs may need several attempts on a slow machine.
func (c *labVariant) checkClients(t *testing.T) {
	for _, addr := range c.addresses {
		clients := c.clients(t, addr)
		for _, kind := range slices.Sorted(maps.Keys(clients)) {
			t.Run(fmt.Sprintf("%s from %s", familyName(addr), kind), func(t *testing.T) {
				ctx := withTimeout(t.Context(), t)
				settle := cluster.ProbeOptions{
					Every: 100 * time.Millisecond, Timeout: 2 * time.Second, UntilAnswer: true,
					For: scenario.Timeout,
				}
				_, err := c.probePorts(ctx, clients[kind], settle, addr)
				must(t, err)
				if !c.proxyDeletesServices() && isStrictRun() {
					must(t, c.checkPorts(ctx, clients[kind], addr))
					return
				}
				attempt := 0
				must(t, scenario.Until(ctx, func() error {
					attempt++
					err := c.checkPorts(ctx, clients[kind], addr)
					if err != nil {
						logRetry(t, attempt, err)
					}
					return err
				}))
			})
		}
	}
}

// checkPorts returns an error if a request from a host to a port of an address fails, or if a
// backend never answers.
func (c *labVariant) checkPorts(ctx context.Context, host string, addr netip.Addr) error {
	options := cluster.ProbeOptions{
		Every: 30 * time.Millisecond, Timeout: 5 * time.Second, Count: 15,
	}
	summaries, err := c.probePorts(ctx, host, options, addr)
	servers := map[string]bool{}
	for _, seen := range summaries {
		if seen.Failed > 0 {
			err = errors.Join(err, fmt.Errorf("%s: %d of %d requests from %s failed: %v", seen.URL,
				seen.Failed, seen.Sent, host, seen.Why))
		}
		for name := range seen.By {
			servers[name] = true
		}
	}
	if len(servers) != len(c.nodes) {
		err = errors.Join(err,
			fmt.Errorf("host %s was answered by %v, not by all %d backends of VIP %s", host,
				servers, len(c.nodes), addr))
	}
	return err
}

// probePorts sends requests to every port of an address until the options end the probe.
func (c *labVariant) probePorts(
	ctx context.Context, host string, options cluster.ProbeOptions, addr netip.Addr,
) ([]cluster.ProbeSummary, error) {
	probe, err := c.Probe(ctx, host, options, portURLs(addr)...)
	if err != nil {
		return nil, err
	}
	return probe.Wait(ctx)
}

// portURLs returns the URLs of all ports of an address.
func portURLs(addr netip.Addr) (out []string) {
	for _, p := range protocolPorts {
		out = append(out, p.scheme+"://"+netip.AddrPortFrom(addr, uint16(p.port)).String())
	}
	return out
}

// checkProxy returns an error until kube-proxy has programmed every node. Without kube-proxy there
// is no error.
func (c *labVariant) checkProxy(ctx context.Context) (err error) {
	for _, node := range c.nodes {
		if c.kubeProxyFlags != "" && err == nil {
			_, err = c.Output(ctx, node, "curl", "-sf", "http://localhost:10256/healthz")
		}
	}
	return err
}

// kernelState returns which kernel state the nodes have for the addresses, and how many nodes have
// bound an address. If kube-proxy deletes the IPVS services again and again, they are left out.
func (c *labVariant) kernelState(t *testing.T) map[string]string {
	t.Helper()
	state := map[string]string{}
	for _, node := range c.nodes {
		traces, err := scenario.FindKernelState(t.Context(), c.Cluster, node, c.addresses...)
		must(t, err)
		traces = slices.DeleteFunc(traces, func(trace string) bool {
			if strings.HasPrefix(trace, "address") {
				state[trace] += "bound "
				return true
			}
			return c.proxyDeletesServices() && strings.HasPrefix(trace, "IPVS")
		})
		state[node] = strings.Join(traces, ", ")
	}
	return state
}

// readMetric returns a metric of the speaker on a node. The name includes the labels.
func readMetric(t *testing.T, s *scenario.Scenario, node, name string) int {
	t.Helper()
	text, err := s.Output(t.Context(), node, "curl", "-s", "http://localhost:7473/metrics")
	must(t, err)
	for line := range strings.Lines(text) {
		if value, found := strings.CutPrefix(line, name+" "); found {
			n, err := strconv.Atoi(strings.TrimSpace(value))
			must(t, err)
			return n
		}
	}
	t.Fatalf("the speaker of node %s has no metric %s", node, name)
	return 0
}
