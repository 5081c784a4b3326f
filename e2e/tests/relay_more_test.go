package tests

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// TestProxyProtocolByBGP expects routers to avoid a node whose relay has stopped, before the relay ends.
func TestProxyProtocolByBGP(t *testing.T) {
	soakOnly(t, "the scripts have the same without packets")
	s, ctx := connect(t)
	s.CreateBGPPoolAndPeer(t, nil)
	router := s.StartRouterForTest(t, "router", routerConfig(t))
	s.AddRelays(t)
	p := newProxyProtocolSite(t, s)
	waitForStatus(t, anyVerdict, allRelaysRun)
	for _, hops := range []int{3, 2} {
		must(t, router.WaitForHops(withTimeout(ctx, t), hops, p.addresses...))
		for _, vip := range p.addresses {
			wantClient(t, s, "far", s.HostAddress(t, "far", vip.Is4()), vip, "nginx", "haproxy")
			wantClient(t, s, "n2", vip, vip)
		}
		if hops == 3 {
			wantNoLoss(t, s, "far", p.addresses[0], func() { must(t, s.Fault(ctx, cluster.StopRelay, "n1")) })
		}
	}
}

// wantNoLoss asks a VIP during an action. A change of the node may cut the requests that are under way.
func wantNoLoss(t *testing.T, s *scenario.Scenario, host string, vip netip.Addr, action func()) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	probe, err := s.Probe(ctx, host, cluster.ProbeOptions{Every: 100 * time.Millisecond, Timeout: 10 * time.Second},
		scenario.URL(vip, 80))
	must(t, err)
	t.Cleanup(func() { _, _ = probe.Stop() })
	must(t, scenario.Until(ctx, probe.Up))
	action()
	summaries, err := probe.Stop()
	must(t, err)
	t.Logf("%+v", summaries[0])
	if summaries[0].Failed > 2 {
		t.Errorf("%d requests have failed, want 2 at most", summaries[0].Failed)
	}
}

// TestProxyProtocolWithoutACluster runs fairlead-lb and its relay as the units do, with a listed backend.
func TestProxyProtocolWithoutACluster(t *testing.T) {
	s, ctx := connect(t)
	s.Nginx(t, "router")
	hosts, vips := []string{"n2", "n3"}, []netip.Addr{netip.MustParseAddr("10.87.242.2"), netip.MustParseAddr("fd87::242:2")}
	file := "hosts: ['10.87.0.2,fd87::2', '10.87.0.3,fd87::3']\nvips:\n"
	for i, vip := range vips {
		file += fmt.Sprintf("- {address: '%s', frontends: [{port: 80, proxyProtocol: v%d, backends: {addresses: ['%s'], port: %d}}]}\n",
			vip, i+1, s.HostAddress(t, "router", vip.Is4()), scenario.ProxyProtocolPort)
	}
	for _, host := range hosts {
		s.StartBalancerForTest(t, host, "/run/lb.yaml", file)
	}
	wantOutput := func(host, command, text string) {
		t.Helper()
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			out, err := s.Output(ctx, host, "sh", "-c", command+" 2>&1; true")
			if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				time.Sleep(500 * time.Millisecond)
				return errors.Join(err, fmt.Errorf("%s on %s does not say %q:\n%s", command, host, text, out))
			}
			return nil
		}))
	}
	wantOutput("n2", "fairlead-lb status", "fairlead-lb unit --relay")
	// Both VIPs go to the only host with a relay.
	s.RunInBackground(t, "n3", "", "exec fairlead-lb relay --drain-timeout=0")
	for _, vip := range vips {
		wantClient(t, s, "client", s.HostAddress(t, "client", vip.Is4()), vip, "nginx")
	}
	wantOutput("n3", "fairlead-lb test --no-connect "+vips[0].String(), "7477")
}
