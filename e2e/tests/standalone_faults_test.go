package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// TestAFrozenHostLosesItsVIP stops the holder's process for longer than its right to the VIP lasts.
// The process must not take the VIP back from the other host when it goes on.
func TestAFrozenHostLosesItsVIP(t *testing.T) {
	soakOnly(t, "waits for a right to end")
	s, ctx := connect(t)
	vip := netip.MustParseAddr("10.87.120.5")
	s.Serve(t, "n3", "http:8081")
	hosts := []string{"n1", "n2"}
	balancers := map[string]*scenario.Balancer{}
	for _, host := range hosts {
		balancers[host] = s.StartBalancerForTest(t, host, "/run/lb.yaml", fmt.Sprintf(lbFile, vip))
	}
	s.WaitForAnswer(t, "client", vip, 80)
	holder := findHolder(t, s, vip, hosts...)
	other := hosts[1-slices.Index(hosts, holder)]
	must(t, balancers[holder].Signal(withTimeout(ctx, t), syscall.SIGSTOP))
	waitForVIP(t, s, vip, other, hosts)
	s.WaitForAnswer(t, "client", vip, 80)
	time.Sleep(5 * time.Second) // the right ends 3.5 s after the last step
	must(t, balancers[holder].Signal(withTimeout(ctx, t), syscall.SIGCONT))
	waitUntilPeersSeen(t, s, holder)
	if now := findHolder(t, s, vip, hosts...); now != other {
		t.Errorf("%s took the VIP back from %s", now, other)
	}
	s.WaitForAnswer(t, "client", vip, 80)
}

// TestHostsThatStartTogetherServe turns both hosts off and on at once, as a power cut does.
func TestHostsThatStartTogetherServe(t *testing.T) {
	s, ctx := connect(t)
	vip := netip.MustParseAddr("10.87.120.6")
	s.Serve(t, "n3", "http:8081")
	hosts := []string{"n1", "n2"}
	for _, host := range hosts {
		s.StartBalancerForTest(t, host, "/run/lb.yaml", fmt.Sprintf(lbFile, vip))
	}
	s.WaitForAnswer(t, "client", vip, 80)
	for _, host := range hosts {
		must(t, s.Fault(ctx, cluster.PowerOff, host))
	}
	for _, host := range hosts {
		must(t, s.Cluster.Fault(withTimeout(ctx, t), cluster.PowerOn, host)) // the second host does not wait for the first
	}
	for _, host := range hosts {
		must(t, s.WaitForKubeProxy(ctx, host))
	}
	s.WaitForAnswer(t, "client", vip, 80)
	findHolder(t, s, vip, hosts...)
}

// TestAnotherHostIsAddedByAnEdit starts with one host. The file of both hosts then names a second
// host, and a command moves the VIP there.
func TestAnotherHostIsAddedByAnEdit(t *testing.T) {
	s, ctx := connect(t)
	vip := netip.MustParseAddr("10.87.120.70")
	s.Serve(t, "n3", "http:8081")
	const path = "/run/lb.yaml"
	retryOnStall(t, func() error {
		vip = vip.Next() // the second host keeps the VIP of an earlier attempt
		both := fmt.Sprintf(lbFile, vip)
		first := s.StartBalancerForTest(t, "n1", path, strings.Replace(both, "10.87.0.1, 10.87.0.2", "10.87.0.1", 1))
		s.WaitForAnswer(t, "client", vip, 80)
		var second *scenario.Balancer
		seen := s.ProbeDuring(t, vip, func(ctx context.Context) error {
			must(t, s.Exec(ctx, "n1", cluster.Stdio{In: strings.NewReader(both)}, "tee", path))
			second = s.StartBalancerForTest(t, "n2", path, both)
			must(t, scenario.Until(ctx, func() error {
				_, err := s.Output(ctx, "n1", "fairlead-lb", "move", vip.String(), "n2")
				return err
			}))
			waitForVIP(t, s, vip, "n2", []string{"n1", "n2"})
			return nil
		})
		for _, balancer := range []*scenario.Balancer{first, second} {
			must(t, balancer.Terminate(withTimeout(ctx, t), syscall.SIGTERM))
		}
		return checkProbe(seen)
	})
}

// TestAClosedCheckPortEndsNewConnections closes the port of the health check on one of two
// backends. The port of the service stays open.
func TestAClosedCheckPortEndsNewConnections(t *testing.T) {
	s, _ := connect(t)
	vip := netip.MustParseAddr("10.87.120.8")
	for _, host := range []string{"n2", "n3"} {
		s.Serve(t, host, "http:8081")
	}
	s.Serve(t, "n2", "tcp:1936")
	checked := s.Serve(t, "n3", "tcp:1936")
	text := strings.Replace(fmt.Sprintf(lbFile, vip), "[10.87.0.3], port: 8081}",
		"[10.87.0.2, 10.87.0.3], port: 8081}\n    scheduler: rr\n"+
			"    healthCheck: {type: TCP, port: 1936, intervalSeconds: 1}", 1)
	s.StartBalancerForTest(t, "n1", "/run/lb.yaml", text)
	url := scenario.URL(vip, 80)
	waitForServers(t, s, "client", url, "n2", "n3")
	checked.Stop()
	waitForServers(t, s, "client", url, "n2")
	s.Serve(t, "n3", "tcp:1936")
	waitForServers(t, s, "client", url, "n2", "n3")
}

// TestAFrozenAPIServerGetsNoConnections freezes one of three API servers behind a control-plane
// VIP. The kernel of its node still accepts connections.
func TestAFrozenAPIServerGetsNoConnections(t *testing.T) {
	s, _ := connect(t)
	const url = "https://10.87.120.9:6443"
	servers := map[string]*scenario.HostServer{}
	for _, host := range []string{"n1", "n2", "n3"} {
		servers[host] = s.Serve(t, host, "https:6443")
		s.StartBalancerForTest(t, host, "/run/lb.yaml",
			"hosts: [10.87.0.1, 10.87.0.2, 10.87.0.3]\ncontrolPlane: [10.87.120.9]\n")
	}
	waitForServers(t, s, "client", url, "n1", "n2", "n3")
	servers["n2"].Freeze()
	waitForServers(t, s, "client", url, "n1", "n3")
	servers["n2"].Thaw()
	waitForServers(t, s, "client", url, "n1", "n2", "n3")
}

// TestAHostThatOnlySendsOrOnlyReceivesServesNobody breaks one direction of a host's link. Each host has a
// VIP, of another family. The other host must serve both VIPs, and one host must have each after the repair.
func TestAHostThatOnlySendsOrOnlyReceivesServesNobody(t *testing.T) {
	s, ctx := connect(t)
	vips := []netip.Addr{netip.MustParseAddr("10.87.120.10"), netip.MustParseAddr("fd87::120:10")}
	s.Serve(t, "n3", "http:8081")
	file := "hosts: ['10.87.0.1,fd87::1', '10.87.0.2,fd87::2']\nvips:\n"
	for _, vip := range vips {
		file += fmt.Sprintf("- {address: '%s', frontends: [{port: 80, backends: {addresses: ['%s'], port: 8081}}]}\n",
			vip, s.HostAddress(t, "n3", vip.Is4()))
	}
	hosts := []string{"n1", "n2"}
	for _, host := range hosts {
		s.StartBalancerForTest(t, host, "/run/lb.yaml", file)
	}
	for _, fault := range []struct {
		kind  cluster.FaultKind
		limit time.Duration
	}{{cluster.CutSending, maxTakeoverGap}, {cluster.CutReceiving, 5 * time.Second}} {
		retryOnStall(t, func() error { return cutOneWay(ctx, t, s, fault.kind, fault.limit, vips, hosts) })
	}
}

// cutOneWay breaks the link of the first VIP's holder, and repairs it. The second VIP is on the other host.
func cutOneWay(
	ctx context.Context, t *testing.T, s *scenario.Scenario, fault cluster.FaultKind, limit time.Duration,
	vips []netip.Addr, hosts []string,
) (failures error) {
	t.Helper()
	answers := func() {
		for _, vip := range vips {
			s.WaitForAnswer(t, "client", vip, 80)
		}
	}
	answers()
	cut := findHolder(t, s, vips[0], hosts...)
	other := hosts[1-slices.Index(hosts, cut)]
	if findHolder(t, s, vips[1], hosts...) == cut {
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			return s.Exec(ctx, cut, cluster.Stdio{}, "fairlead-lb", "move", vips[1].String(), other)
		}))
		waitForVIP(t, s, vips[1], other, hosts)
	}
	probe, err := s.Probe(ctx, "client", cluster.ProbeOptions{}, scenario.URL(vips[0], 80), scenario.URL(vips[1], 80))
	must(t, err)
	t.Cleanup(func() { _, _ = probe.Stop() })
	must(t, scenario.Until(withTimeout(ctx, t), probe.Up))
	must(t, s.Fault(ctx, fault, cut))
	answers()
	if fault == cluster.CutReceiving {
		time.Sleep(limit) // the cut host announces the second VIP five times
	}
	answers()
	summaries, err := probe.Stop()
	must(t, err)
	for _, seen := range summaries {
		t.Logf("%s: %+v", fault, seen)
		failures = errors.Join(failures, checkGap(seen, limit))
	}
	must(t, s.Fault(ctx, cluster.Heal, cut))
	for _, vip := range vips {
		findHolder(t, s, vip, hosts...)
	}
	answers()
	return failures
}

// TestAMoveReachesServersOnTheLastHolder moves the VIP of two servers that run on the hosts with
// the VIP, as API servers do. The last holder still has the VIP for two seconds.
func TestAMoveReachesServersOnTheLastHolder(t *testing.T) {
	s, ctx := connect(t)
	vip := netip.MustParseAddr("10.87.120.11")
	text := strings.Replace(fmt.Sprintf(lbFile, vip), "[10.87.0.3], port: 8081}",
		"[10.87.0.1, 10.87.0.2], port: 8081}\n    scheduler: rr", 1)
	hosts := []string{"n1", "n2"}
	for _, host := range hosts {
		s.Serve(t, host, "http:8081")
		s.StartBalancerForTest(t, host, "/run/lb.yaml", text)
	}
	waitForServers(t, s, "client", scenario.URL(vip, 80), hosts...)
	for range 3 {
		retryOnStall(t, func() error {
			waitUntilPeersSeen(t, s, hosts...)
			holder := findHolder(t, s, vip, hosts...)
			other := hosts[1-slices.Index(hosts, holder)]
			probe, err := s.Probe(ctx, "client", cluster.ProbeOptions{}, scenario.URL(vip, 80))
			must(t, err)
			must(t, s.Exec(ctx, holder, cluster.Stdio{}, "fairlead-lb", "move", vip.String(), other))
			waitForVIP(t, s, vip, other, hosts)
			summaries, err := probe.Stop()
			must(t, err)
			seen := summaries[0]
			t.Logf("while the VIP moved from %s to %s: %+v", holder, other, seen)
			if seen.Failed*20 > seen.Sent {
				return checkProbe(seen)
			}
			return nil
		})
	}
}
