package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/source"
)

// TestAnOutageOfTheAPIServerMovesNothing stops the API server. All addresses must answer during
// the outage, and must not move.
func TestAnOutageOfTheAPIServerMovesNothing(t *testing.T) {
	s, _ := connect(t)
	s.TemporaryPool(t)
	services := map[string][]netip.Addr{
		"away": webService(t, s, "away", "n1", "n2"), "gone": webService(t, s, "gone", "n2", "n3"),
	}
	flawless(t, func() error {
		return stopAPIServer(t, s, slices.Concat(services["away"], services["gone"]))
	})
	for service, addresses := range services {
		again, err := s.Addresses(withTimeout(t.Context(), t), service, len(addresses))
		must(t, err)
		for _, addr := range addresses {
			s.WaitForAnswer(t, "client", addr, 80)
			if !slices.Contains(again, addr) {
				t.Errorf("Service %s had %v, and has %v", service, addresses, again)
			}
		}
	}
}

// TestAFrozenHolderKeepsItsVIPInAnOutage freezes a holder while the API server is away. The freeze
// is longer than a speaker may hold a VIP without a renewal. No other node takes the VIP, because
// no speaker can revoke the epoch. After the thaw, the holder serves the VIP again with the
// consent of the other speakers.
func TestAFrozenHolderKeepsItsVIPInAnOutage(t *testing.T) {
	soakOnly(t, "waits for several rights to end")
	const holder = "n1"
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "still", "n1", "n2")
	held := map[netip.Addr]string{}
	for _, addr := range addresses {
		moveTo(t, s, addr, holder)
		held[addr] = holder
		s.WaitForAnswer(t, "client", addr, 80) // speakers cannot learn of backends later
	}
	t.Cleanup(func() {
		must(t, s.Fault(context.Background(), cluster.APIUp, ""))
		must(t, s.Fault(context.Background(), cluster.ThawSpeaker, holder))
	})
	answer := func(want bool) {
		t.Helper()
		for _, addr := range addresses {
			must(t, scenario.Until(withTimeout(ctx, t), func() error {
				_, err := s.Output(ctx, "client", "curl", "-s", "--max-time", "1", scenario.URL(addr, 80))
				if (err == nil) != want {
					return fmt.Errorf("VIP %s answers: %v, want %v", addr, err == nil, want)
				}
				return nil
			}))
		}
	}
	must(t, s.Fault(ctx, cluster.APIDown, ""))
	// By now, the holder depends on the consent of the other speakers.
	time.Sleep(2 * election.DefaultTiming().TTake)
	answer(true)
	must(t, s.Fault(ctx, cluster.FreezeSpeaker, holder))
	answer(false)
	must(t, s.Fault(ctx, cluster.ThawSpeaker, holder))
	answer(true)
	must(t, s.Fault(ctx, cluster.APIUp, ""))
	time.Sleep(2 * election.DefaultTiming().TTake)
	must(t, checkHolders(t, s, held))
}

// stopAPIServer stops the API server for a while.
func stopAPIServer(t *testing.T, s *scenario.Scenario, addresses []netip.Addr) error {
	t.Helper()
	ctx := t.Context()
	w := startWatch(t, s, addresses)
	w.gap = takeover // the start of the API server takes the processor of the nodes
	must(t, s.Fault(ctx, cluster.APIDown, ""))
	time.Sleep(scenario.EnvDuration(t, "FAIRLEAD_OUTAGE", 3*election.DefaultTiming().TTake))
	must(t, s.Fault(context.WithoutCancel(ctx), cluster.APIUp, ""))
	// By now a node would have taken a VIP that seemed free.
	time.Sleep(2 * election.DefaultTiming().TTake)
	return w.stop()
}

// TestABadNetworkMovesNothing makes the nodes lose one packet in five, and delay the rest by up to
// 200 ms. The speakers must still hear each other.
func TestABadNetworkMovesNothing(t *testing.T) {
	skipUnlessQuiet(t)
	s, _ := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "lossy", "n1", "n2")
	flawless(t, func() error { return disturbNetwork(t, s, addresses) })
}

// disturbNetwork loses and delays packets between the nodes for a while.
func disturbNetwork(t *testing.T, s *scenario.Scenario, addresses []netip.Addr) (moved error) {
	t.Helper()
	ctx := t.Context()
	held := map[netip.Addr]string{}
	for _, addr := range addresses {
		holder, err := s.Holder(withTimeout(ctx, t), addr, "")
		must(t, err)
		held[addr] = holder
	}
	transitions := func(addr netip.Addr) int32 {
		lease, err := s.Core.CoordinationV1().Leases(scenario.SystemNamespace).Get(ctx,
			election.HolderLeaseName(source.VIPName(addr)), metav1.GetOptions{})
		must(t, err)
		return ptr.Deref(lease.Spec.LeaseTransitions, 0)
	}
	before := map[netip.Addr]int32{}
	for addr := range held {
		before[addr] = transitions(addr)
	}
	nodes, err := s.Nodes(ctx)
	must(t, err)
	for _, node := range nodes {
		_, err := s.Output(ctx, node, "tc", "qdisc", "add", "dev", "eth0", "root", "netem",
			"delay", "100ms", "100ms", "loss", "20%")
		must(t, err)
		defer func() {
			_, err := s.Output(context.WithoutCancel(ctx), node, "tc", "qdisc", "del", "dev",
				"eth0", "root")
			must(t, err)
		}()
	}
	time.Sleep(30 * time.Second)
	for addr, node := range held {
		holder, err := s.Holder(withTimeout(ctx, t), addr, "")
		must(t, err)
		if now := transitions(addr); holder != node || now != before[addr] {
			moved = errors.Join(moved,
				fmt.Errorf("VIP %s was on %s and is on %s; its holder Lease changed %d times",
					addr, node, holder, now-before[addr]))
		}
	}
	return moved
}
