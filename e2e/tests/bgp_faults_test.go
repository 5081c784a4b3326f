package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// routedService is a Service by BGP with a client behind the router. The nodes are equal, so n3 has all
// faults.
type routedService struct {
	*scenario.Scenario
	router    *scenario.Router
	config    string
	addresses []netip.Addr
}

// longHoldTime keeps a busy machine from ending sessions.
func longHoldTime(spec *v1alpha1.BGPPeerSpec) { spec.HoldSeconds = 60 }

// startRoutedService starts the router, and a Service with a pod on each of the nodes.
func startRoutedService(t *testing.T, name string, change func(*v1alpha1.BGPPeerSpec), nodes ...string) routedService {
	t.Helper()
	s, ctx := connect(t)
	s.CreateBGPPoolAndPeer(t, change)
	r := routedService{Scenario: s, config: routerConfig(t)}
	r.router = s.StartRouterForTest(t, "router", r.config)
	dropUnrouted(t, s, "router")
	r.addresses = allProtocolsService(t, s, name, nodes...)
	must(t, r.waitForNextHops(withTimeout(ctx, t), 3))
	for _, addr := range r.addresses {
		waitUntilClientSeen(t, s, "far", addr, len(nodes))
	}
	waitForAllURLs(t, s, "far", r.urls())
	return r
}

// dropUnrouted lets a router drop packets for VIPs without a route. After an ICMP error a client would not
// try again.
func dropUnrouted(t *testing.T, s *scenario.Scenario, host string) {
	t.Helper()
	_, err := s.Output(t.Context(), host, "sh", "-ec", `ip link add sink up type dummy
ip route add 198.51.100.0/24 dev sink metric 9000; ip route add fd51::/64 dev sink metric 9000`)
	must(t, err)
	t.Cleanup(func() {
		must(t, s.Exec(context.Background(), host, cluster.Stdio{}, "ip", "link", "delete", "sink"))
	})
}

func (r routedService) urls() []string {
	return slices.Concat(scenario.URLs(r.addresses), udpURLs(r.addresses))
}

func (r routedService) waitForNextHops(ctx context.Context, count int) error {
	return r.router.WaitForHops(ctx, count, r.addresses...)
}

// checkRoutesStable fails if the router changes a route during a time.
func (r routedService) checkRoutesStable(ctx context.Context, during time.Duration) error {
	for until := time.Now().Add(during); time.Now().Before(until); time.Sleep(200 * time.Millisecond) {
		for _, addr := range r.addresses {
			if found, err := r.router.NextHops(ctx, addr); err != nil || len(found) != 3 {
				return errors.Join(fmt.Errorf("the router sends %s to %v", addr, found), err)
			}
		}
	}
	return nil
}

// faultAction is what happens in a row of the table. It may check the established connections on its way.
type faultAction func(ctx context.Context, open *connectionSet) error

// expectNoLoss fails if an event loses one request or datagram, or breaks one connection.
func (r routedService) expectNoLoss(happen faultAction) func(*testing.T) {
	return func(t *testing.T) {
		open := openConnectionSet(t, r.Scenario, "far", 20, r.addresses...)
		retryOnStall(t, func() error {
			return checkNoLoss(probeURLsDuring(t, r.Scenario, "far", r.urls(), requestTimeout, func(ctx context.Context) error {
				return errors.Join(happen(ctx, open), open.checkIntact())
			}))
		})
	}
}

// expectOnlyDelay fails if an event loses one request by TCP, or breaks one connection. On a quiet machine it also
// fails if packets are lost for too long.
func (r routedService) expectOnlyDelay(most time.Duration, happen faultAction) func(*testing.T) {
	return func(t *testing.T) {
		open := openConnectionSet(t, r.Scenario, "far", 20, r.addresses...)
		patiently := func(context.Context) error {
			seen := probeURLsDuring(t, r.Scenario, "far", scenario.URLs(r.addresses), scenario.Timeout,
				func(ctx context.Context) error { return errors.Join(happen(ctx, open), open.checkIntact()) })
			if err := checkNoLoss(seen); err != nil {
				t.Error(err)
			}
			return nil
		}
		if !isStrictRun() {
			must(t, patiently(t.Context()))
		} else if seen := probeURLsDuring(t, r.Scenario, "far", udpURLs(r.addresses), 2*time.Second, patiently); seen.outage > most {
			t.Errorf("datagrams were lost for %v, want at most %v", seen.outage, most)
		}
	}
}

// soakOnlyCase leaves a row to make soak.
func soakOnlyCase(row func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) {
		soakOnly(t, "waits for the timers of a router")
		row(t)
	}
}

// TestWhatClientsOfARoutedAddressNotice has the rows of the table in docs/concepts/bgp.md that say "nothing".
func TestWhatClientsOfARoutedAddressNotice(t *testing.T) {
	r := startRoutedService(t, "row", longHoldTime, everyNode...)
	t.Run("node cordoned and uncordoned", r.expectNoLoss(func(ctx context.Context, open *connectionSet) error {
		return errors.Join(r.Cordon(ctx, "n3", true), r.waitForNextHops(ctx, 2), open.checkIntact(),
			r.Cordon(ctx, "n3", false), r.waitForNextHops(ctx, 3))
	}))
	t.Run("all nodes cordoned", r.expectNoLoss(func(ctx context.Context, open *connectionSet) (err error) {
		for i, node := range everyNode {
			err = errors.Join(err, r.Cordon(ctx, node, true), r.waitForNextHops(ctx, []int{2, 1, 3}[i]), open.checkIntact())
		}
		for i, node := range everyNode {
			err = errors.Join(err, r.Cordon(ctx, node, false), r.waitForNextHops(ctx, i+1))
		}
		return err
	}))
	t.Run("speaker killed, back after 5 s", soakOnlyCase(r.expectNoLoss(func(ctx context.Context, open *connectionSet) error {
		return errors.Join(r.Fault(ctx, cluster.KillSpeaker, "n3"), r.checkRoutesStable(ctx, 5*time.Second), open.checkIntact(),
			r.Fault(ctx, cluster.StartSpeaker, "n3"), r.checkRoutesStable(ctx, 8*time.Second))
	})))
	t.Run("speaker upgraded", r.expectNoLoss(func(ctx context.Context, open *connectionSet) error {
		return errors.Join(r.Fault(ctx, cluster.StopSpeaker, "n3"), r.checkRoutesStable(ctx, time.Second), open.checkIntact(),
			r.Fault(ctx, cluster.StartSpeaker, "n3"), r.checkRoutesStable(ctx, 8*time.Second))
	}))
	t.Run("API server away", soakOnlyCase(r.expectNoLoss(func(ctx context.Context, open *connectionSet) error {
		return errors.Join(r.Fault(ctx, cluster.APIDown, ""), r.checkRoutesStable(ctx, 15*time.Second), open.checkIntact(),
			r.Fault(ctx, cluster.APIUp, ""))
	})))
	waitForSessions(t, r.Scenario, "fabric", "3/3", "")
	t.Run("speaker does not come back", soakOnlyCase(r.expectNoLoss(func(ctx context.Context, open *connectionSet) error {
		return errors.Join(r.Fault(ctx, cluster.KillSpeaker, "n3"), r.waitForNextHops(ctx, 2), open.checkIntact(),
			r.Fault(ctx, cluster.StartSpeaker, "n3"), r.waitForNextHops(ctx, 3))
	})))
}

// cutScript separates a node from the API server, the other nodes and their pods, but not from the router.
const cutScript = `nft -f - <<END
define four = { 10.87.0.1, 10.87.0.2, 10.244.1.0/24, 10.244.2.0/24, 172.30.0.0/16 }
define six = { fd87::1, fd87::2, fd00:244:0:1::/64, fd00:244:0:2::/64, fd30::/16 }
table inet cut {
  chain in { type filter hook prerouting priority -500; ip saddr \$four drop; ip6 saddr \$six drop; }
  chain out { type filter hook postrouting priority 500; ip daddr \$four drop; ip6 daddr \$six drop; }
}
END`

// TestClientsOfARoutedAddressWaitForAnotherWay has the rows of the table in docs/concepts/bgp.md in which packets
// are lost for a time.
func TestClientsOfARoutedAddressWaitForAnotherWay(t *testing.T) {
	soakOnly(t, "waits for hold times, and measures losses")
	r := startRoutedService(t, "waits", func(spec *v1alpha1.BGPPeerSpec) { spec.HoldSeconds = 10 }, "n1", "n2")
	t.Run("BGPPeer changed", r.expectOnlyDelay(2*time.Second, func(ctx context.Context, _ *connectionSet) error {
		_, err := r.Fairlead.FairleadV1alpha1().BGPPeers().Patch(ctx, "fabric", types.MergePatchType,
			[]byte(`{"spec":{"holdSeconds":9}}`), metav1.PatchOptions{})
		return errors.Join(err, scenario.Until(ctx, func() error {
			out, err := r.router.Show(ctx, "show bgp neighbors")
			if count := strings.Count(out, "Hold time is 9"); err == nil && count != 3 {
				err = fmt.Errorf("%d sessions have the new hold time, want 3", count)
			}
			return err
		}), r.waitForNextHops(ctx, 3))
	}))
	t.Run("router restarted", r.expectOnlyDelay(10*time.Second, func(ctx context.Context, _ *connectionSet) error {
		err := errors.Join(r.router.Stop(ctx), r.waitForNextHops(ctx, 0))
		_, errStart := r.StartRouter(ctx, "router", r.config)
		return errors.Join(err, errStart, r.waitForNextHops(ctx, 3))
	}))
	t.Run("node cut off from the cluster only", r.expectOnlyDelay(14*time.Second, func(ctx context.Context, open *connectionSet) error {
		return errors.Join(r.Exec(ctx, "n3", cluster.Stdio{}, "sh", "-c", cutScript), r.waitForNextHops(ctx, 2), open.checkIntact(),
			r.Exec(ctx, "n3", cluster.Stdio{}, "nft", "delete", "table", "inet", "cut"), r.waitForNextHops(ctx, 3))
	}))
	t.Run("node loses power", r.expectOnlyDelay(10*time.Second, func(ctx context.Context, _ *connectionSet) error {
		return errors.Join(r.Fault(ctx, cluster.PowerOff, "n3"), r.waitForNextHops(ctx, 2))
	}))
	// After a boot an installed speaker reaches the Service kubernetes only when kube-proxy runs. This lab's speakers
	// have the API server's own address.
	t.Run("node added", r.expectNoLoss(func(ctx context.Context, _ *connectionSet) error {
		return errors.Join(r.Cluster.Fault(ctx, cluster.PowerOn, "n3"), r.Fault(ctx, cluster.FreezeSpeaker, "n3"),
			r.WaitForKubeProxy(ctx, "n3"), r.Fault(ctx, cluster.ThawSpeaker, "n3"), r.waitForNextHops(ctx, 3))
	}))
	t.Run("kube-proxy restarts", r.expectOnlyDelay(time.Second, func(ctx context.Context, _ *connectionSet) error {
		booted := func() error { return r.CheckBooted(ctx, "n3") }
		return errors.Join(r.Fault(ctx, cluster.RestartKubeProxy, "n3"), scenario.Until(ctx, booted))
	}))
}

// TestBFDNoticesADeadNode long before the hold time is over.
func TestBFDNoticesADeadNode(t *testing.T) {
	r := startRoutedService(t, "bfd", func(spec *v1alpha1.BGPPeerSpec) {
		spec.BFD, spec.HoldSeconds = true, 600 // so that the router learns it from BFD alone
	}, "n1", "n2")
	must(t, r.router.WaitForBFD(withTimeout(t.Context(), t), 3))
	t.Run("node loses power", r.expectOnlyDelay(1500*time.Millisecond, func(ctx context.Context, _ *connectionSet) error {
		return errors.Join(r.Fault(ctx, cluster.PowerOff, "n3"), r.waitForNextHops(ctx, 2))
	}))
	must(t, r.Fault(withTimeout(t.Context(), t), cluster.PowerOn, "n3"))
	must(t, r.waitForNextHops(withTimeout(t.Context(), t), 3))
}

// TestACordonAfterPodsWereAdded adds pods, and then cordons a node. Only connections from before the new pods may break.
// The router sends such a connection to another node, and that node's scheduler may choose a new pod.
func TestACordonAfterPodsWereAdded(t *testing.T) {
	skipUnlessQuiet(t)
	r := startRoutedService(t, "grows", longHoldTime, "n1", "n2")
	ctx := withTimeout(t.Context(), t)
	older := openConnectionSet(t, r.Scenario, "far", 60, r.addresses...)
	for i, node := range []string{"n1", "n2"} {
		name := fmt.Sprintf("grows-%d", i+3)
		_, err := r.AddPod(ctx, cluster.Pod{
			Name: name, Namespace: scenario.Namespace, Node: node, Labels: map[string]string{"app": "grows"},
			Listen: []string{"http:8080", "tcp:9000", "udp:9000"},
		})
		must(t, err)
		t.Cleanup(func() { must(t, r.DeletePod(context.Background(), name)) })
	}
	for _, addr := range r.addresses {
		for _, node := range everyNode {
			must(t, scenario.Until(ctx, func() error {
				server, _, err := scenario.ReadVirtualService(ctx, r.Cluster, node, netip.AddrPortFrom(addr, 9000))
				if err == nil && len(server.Weights) != 4 {
					err = fmt.Errorf("%s has %s for %s, want 4 pods", node, server, addr)
				}
				return err
			}))
		}
	}
	must(t, older.checkIntact())
	t.Cleanup(func() { must(t, r.Cordon(context.Background(), "n3", false)) })
	t.Run("newer connections", r.expectNoLoss(func(ctx context.Context, _ *connectionSet) error {
		return errors.Join(r.Cordon(ctx, "n3", true), r.waitForNextHops(ctx, 2))
	}))
	broken, err := older.brokenServers()
	must(t, err)
	t.Logf("%d of %d older connections broke", len(broken), len(older.firstAnswers))
	if len(broken) > len(older.firstAnswers)/2 {
		t.Error("more older connections broke than the new pods have as their share")
	}
}
