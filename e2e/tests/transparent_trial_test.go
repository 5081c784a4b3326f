package tests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/controller"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// changeHost runs a script on a host, and another one when the result is called or the test ends.
func changeHost(t *testing.T, s *scenario.Scenario, host, script, back string) (undo func()) {
	t.Helper()
	run := func(ctx context.Context, script string) {
		if out, err := s.Output(ctx, host, "sh", "-ec", script); err != nil {
			t.Fatalf("%s: %s: %v %s", host, script, err, out)
		}
	}
	run(t.Context(), script)
	undo = sync.OnceFunc(func() { run(context.Background(), back) })
	t.Cleanup(undo)
	return undo
}

// addFilters gives a host a table with rules by hook.
func addFilters(t *testing.T, s *scenario.Scenario, host string, rules map[string]string) (undo func()) {
	t.Helper()
	table := "table inet wall {\n"
	for hook, rule := range rules {
		table += fmt.Sprintf("chain on-%s { type filter hook %[1]s priority 10; %s; }\n", hook, rule)
	}
	return changeHost(t, s, host, "echo '"+table+"}' | nft -f -", "nft delete table inet wall")
}

// waitUntilSeenAs waits until 24 requests of far in a row are answered, and each server sees far as a host.
func waitUntilSeenAs(t *testing.T, s *scenario.Scenario, addr netip.Addr, hosts map[string]string) {
	t.Helper()
	want := map[string]bool{}
	for server, host := range hosts {
		want[server+" "+s.HostAddress(t, host, addr.Is4()).String()] = true
	}
	must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
		ask := []string{"curl", "-sS", "--fail-early", "--max-time", "2", "--header", "Connection: close"}
		out, err := s.Output(t.Context(), "far", append(ask, slices.Repeat([]string{scenario.URL(addr, 80)}, 24)...)...)
		seen := map[string]bool{}
		for line := range strings.Lines(out) {
			seen[strings.TrimSpace(line)] = true
		}
		if err != nil || !maps.Equal(seen, want) {
			return errors.Join(err, fmt.Errorf("VIP %s answers %v, want %v", addr, seen, want))
		}
		return nil
	}))
}

// waitForForwardingProblem waits until a VIP has a forwarding problem, and both the problem and the conditions of the Service have some values.
func waitForForwardingProblem(t *testing.T, s *scenario.Scenario, name string, addr netip.Addr, effect reason.Effect, values ...string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		vip, err := s.VIP(ctx, addr)
		if err != nil {
			return err
		}
		if remark := reason.ForwardingProblemsOf(vip).Find(effect); remark == nil || !containsAll(remark.Message, values...) {
			return fmt.Errorf("VIP %s has the problems %+v, want %s with %q", addr, vip.Status.ForwardingProblems, effect.Code, values)
		}
		service, err := s.Core.CoreV1().Services(scenario.Namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		repeats := func(c metav1.Condition) bool {
			return c.Reason != controller.ReasonAllocated && containsAll(c.Message, values...)
		}
		if !slices.ContainsFunc(service.Status.Conditions, repeats) {
			return fmt.Errorf("the Service %s has the conditions %v, want a problem with %q", name, service.Status.Conditions, values)
		}
		return nil
	}))
}

// TestTunnelsStepBackAndReturn blocks another step for each node and family. The rules imitate firewalls:
// TestNeighbourFirewallBesideTunnels has real ones.
func TestTunnelsStepBackAndReturn(t *testing.T) {
	s, _ := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, withTransparent, scenario.OnNodes("n1"))
	addresses := webService(t, s, "tried", "n2", "n3")
	wantSeenAs := func(host string) {
		for _, addr := range addresses {
			waitUntilSeenAs(t, s, addr, map[string]string{"tried-1": host, "tried-2": host})
		}
	}
	wantSeenAs("far")
	undo2 := addFilters(t, s, "n2", map[string]string{
		"input": "meta l4proto 41 drop", "postrouting": "ip saddr 10.87.8.0-10.87.250.255 drop", // the pools
	})
	undo3 := addFilters(t, s, "n3", map[string]string{
		"input":      "meta nfproto ipv4 fib daddr type != { local, broadcast, multicast } drop",
		"prerouting": "meta l4proto tcp meta nfproto ipv6 fib saddr . mark . iif oif missing drop",
	})
	wantSeenAs("n1")
	const failure = "tunnel probes" // check prints this only while they fail
	for _, addr := range addresses {
		of2, of3 := "the VIP as source", "a firewall drops the packets from tunl0"
		if addr.Is6() {
			of2, of3 = "a firewall drops them before ip6tnl0 decapsulates them", "a reverse path filter"
		}
		waitForWhyText(t, addr.String(), of2, of3)
		if checked := runSpeaker(t, s, "n3", "check"); !containsAllWrapped(checked, failure, of3) {
			t.Errorf("check on n3 does not say %q and %q: %s", failure, of3, checked)
		}
	}
	waitForForwardingProblem(t, s, "tried", addresses[0], reason.Masqueraded, "80/TCP")
	undo2()
	undo3()
	wantSeenAs("far")
	if checked := runSpeaker(t, s, "n3", "check"); strings.Contains(checked, failure) {
		t.Errorf("check on n3 still names a failure:\n%s", checked)
	}
}

// TestTunnelsToNodesStepBack has forwarding Tunnel, and a holder that may not send wrapped packets.
func TestTunnelsToNodesStepBack(t *testing.T) {
	soakOnly(t, "make test-all has the same for tunnels to pods")
	s, _ := connect(t)
	skipIfIsolated(t, s)
	s.Serve(t, "n2", "http:80")
	s.TemporaryPool(t, scenario.OnNodes("n1"), func(spec *v1alpha1.VIPPoolSpec) {
		spec.Forwarding = v1alpha1.ForwardTunnel
		spec.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendNodes, NodeSelector: scenario.NodesNamed("n2")}
	})
	addresses := webService(t, s, "wrapped")
	wantSeenAs := func(host string) {
		for _, addr := range addresses {
			waitUntilSeenAs(t, s, addr, map[string]string{"n2": host})
		}
	}
	wantSeenAs("far")
	undo := addFilters(t, s, "n1", map[string]string{"output": "meta l4proto { 4, 41 } drop"})
	wantSeenAs("n1")
	waitForForwardingProblem(t, s, "wrapped", addresses[0], reason.Masqueraded, "n1", "operation not permitted")
	undo()
	wantSeenAs("far")
}

// TestTunnelsWorkBesideOtherPrograms has a firewall that drops invalid packets, tunnel devices of network
// plugins, an overlay, and a client without ICMP. All are imitated.
func TestTunnelsWorkBesideOtherPrograms(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, withTransparent, scenario.OnNodes("n1"))
	addFilters(t, s, "n1", map[string]string{"input": "meta l4proto tcp ct state invalid drop"})
	changeHost(t, s, "n2", "ip link add flannel.ipip up type ipip local 10.87.0.2; "+
		"ip link add tun-n1 up type ip6tnl local fd87::2 remote fd87::1", "ip link del flannel.ipip; ip link del tun-n1")
	addresses := allProtocolsService(t, s, "beside", "n2")
	for _, addr := range addresses {
		route := fmt.Sprint(s.HostAddress(t, "beside-1", addr.Is4()), " via ", s.HostAddress(t, "n2", addr.Is4()))
		changeHost(t, s, "n1", "ip route add "+route+" mtu 1400", "ip route del "+route)
	}
	for _, addr := range addresses {
		waitUntilSeenAs(t, s, addr, map[string]string{"beside-1": "far"})
		for _, size := range []string{"1300", "1452", "4000", "60000"} {
			// An ICMP error may cost the first datagram. Then all must be answered.
			must(t, scenario.Until(withTimeout(ctx, t), func() error {
				_, err := s.Output(ctx, "far", "bash", "-ec", `exec 3<>/dev/udp/$0/9000; for i in 1 2 3 4; do `+
					`dd if=/dev/zero bs=$1 count=1 status=none >&3; timeout 1 head -n 1 <&3 | grep beside-1; done`,
					addr.String(), size)
				return err
			}))
		}
	}
	addFilters(t, s, "client", map[string]string{
		"input": "icmp type destination-unreachable drop; icmpv6 type packet-too-big drop",
	})
	changeHost(t, s, "client", "ip link set eth0 gso_max_segs 1", "ip link set eth0 gso_max_segs 65535")
	for _, addr := range addresses {
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			out, err := s.Output(ctx, "client", "curl", "-sS", "--max-time", "2", "--header",
				"X-Fill: "+strings.Repeat("x", 5000), scenario.URL(addr, 80))
			if want := "beside-1 " + s.HostAddress(t, "client", addr.Is4()).String(); err == nil && out != want {
				err = fmt.Errorf("VIP %s answers %q, want %q", addr, out, want)
			}
			return err
		}))
	}
}
