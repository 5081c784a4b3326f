package tests

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/election"
)

// TestAFailedHolderLosesItsAddress has a case for every way in which a holder fails. A standby must
// answer soon. The node must lose the address, and must not take the address back after the repair.
func TestAFailedHolderLosesItsAddress(t *testing.T) {
	s, _ := connect(t)
	addresses := serviceWithRemotePod(t, s, "failing")
	var repaired time.Time
	for i, faults := range [][]cluster.FaultKind{
		{cluster.PowerOff}, {cluster.KillSpeaker}, {cluster.FreezeSpeaker},
		{cluster.PowerOff}, {cluster.KillSpeaker}, {cluster.FreezeSpeaker}, // for the other family
		{cluster.CutAPI}, {cluster.CutLAN}, {cluster.CutLAN, cluster.CutAPI},
		{cluster.CutSending}, {cluster.CutReceiving}, {cluster.CutCarrier},
	} {
		addr := addresses[i%2]
		t.Run(fmt.Sprint(faults, familyName(addr)), func(t *testing.T) {
			if i >= 3 {
				soakOnly(t, "make test-all has three faults")
			}
			retryOnStall(t, func() error {
				// A node that returns counts as cut off for so long, and is the only standby.
				time.Sleep(time.Until(repaired.Add(election.DefaultTiming().LeaseDuration)))
				seen := failAndRepair(t, s, addr, faults)
				repaired = time.Now()
				return checkGap(seen, maxTakeoverGap)
			})
		})
	}
}

// failAndRepair lets the holder of an address fail and return. It returns what a client saw of the failure.
func failAndRepair(t *testing.T, s *scenario.Scenario, addr netip.Addr, faults []cluster.FaultKind) cluster.ProbeSummary {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	node, seen := failHolder(t, s, faults[0], addr, faults[1:]...)
	lacksBoth := slices.Contains(faults, cluster.CutLAN) && slices.Contains(faults, cluster.CutAPI)
	hearsNothing := lacksBoth || faults[0] == cluster.CutCarrier // of its successor
	if faults[0] != cluster.PowerOff && !hearsNothing {
		must(t, scenario.Until(ctx, func() error { return checkNotBound(ctx, s, node, addr) }))
	}
	must(t, s.Fault(ctx, cluster.Heal, node))
	must(t, scenario.Until(ctx, func() error { return s.CheckHeartbeat(ctx, node) }))
	must(t, scenario.Until(ctx, func() error { return checkOneHolder(ctx, s, addr) }))
	must(t, checkNotBound(ctx, s, node, addr))
	s.WaitForAnswer(t, "client", addr, 80)
	return seen
}

// TestANodeThatWasAwayIsAStandbyAtOnce cuts off a standby for 40 s. After such a pause, TCP takes
// half a minute to send old data again (RFC 6298, section 5.5). A takeover must not wait for the
// old data.
func TestANodeThatWasAwayIsAStandbyAtOnce(t *testing.T) {
	soakOnly(t, "waits for the pauses of TCP to grow")
	s, ctx := connect(t)
	nodes, err := s.Nodes(ctx)
	must(t, err)
	s.TemporaryPool(t, scenario.OnNodes(nodes[:2]...))
	addr := webService(t, s, "back", nodes[2])[0]
	s.WaitForAnswer(t, "client", addr, 80)
	holder, err := s.Holder(withTimeout(ctx, t), addr, "")
	must(t, err)
	standby := nodes[1-slices.Index(nodes, holder)]
	must(t, s.Fault(ctx, cluster.CutCarrier, standby))
	time.Sleep(40 * time.Second) // TCP tries again 25 s after the cut, then after 51 s
	must(t, s.Fault(ctx, cluster.Heal, standby))
	back := time.Now()
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		return checkRenewed(ctx, s, standby, back)
	}))
	seen := s.ProbeDuring(t, addr, func(ctx context.Context) error {
		err := s.Fault(ctx, cluster.KillSpeaker, holder)
		if err == nil {
			_, err = s.Holder(ctx, addr, holder)
		}
		return err
	})
	t.Logf("VIP %s was without an answer for %.0f ms", addr, seen.LongestGapMS)
	if seen.LongestGapMS > 8000 {
		t.Errorf("the standby %s was back, but needed %.0f ms to take over", standby,
			seen.LongestGapMS)
	}
	must(t, s.Fault(ctx, cluster.StartSpeaker, holder))
}

// checkRenewed returns an error if a node has not renewed its heartbeat since a moment.
func checkRenewed(ctx context.Context, s *scenario.Scenario, node string, after time.Time) error {
	lease, err := s.Heartbeat(ctx, node)
	if err == nil && (lease.Spec.HolderIdentity == nil || lease.Spec.RenewTime == nil ||
		!lease.Spec.RenewTime.After(after)) {
		err = fmt.Errorf("node %s last renewed its heartbeat at %v", node, lease.Spec.RenewTime)
	}
	return err
}

// TestANodeThatComesBackLateRemovesItsAddresses imitates a machine that stood still for a long time.
// The kernel of such a machine still has the VIPs, so the test binds the VIPs on the old holder again.
func TestANodeThatComesBackLateRemovesItsAddresses(t *testing.T) {
	soakOnly(t, "waits until no speaker waits for the node")
	s, ctx := connect(t)
	if isIsolated(t, s) {
		t.Skip("an isolated datapath does not keep addresses")
	}
	const node, successor = "n1", "n2"
	addresses := serviceWithRemotePod(t, s, "late")
	for _, addr := range addresses {
		moveTo(t, s, addr, node)
	}
	failHolder(t, s, cluster.FreezeSpeaker, addresses[0], cluster.CutLAN, cluster.CutAPI)
	held := map[netip.Addr]string{}
	for _, addr := range addresses {
		awaitHolder(t, s, addr, successor)
		held[addr] = successor
	}
	for _, addr := range addresses {
		device := "dev eth0" // like an address that a speaker binds
		if addr.Is6() {
			device = "dev lo nodad"
		}
		_, err := s.Output(ctx, node, "sh", "-c", fmt.Sprintf(
			"ip addr add %s %s valid_lft 3600 preferred_lft 0 noprefixroute", addr, device))
		must(t, err)
	}
	time.Sleep(20 * time.Second)              // longer than any speaker waits for the node
	must(t, s.Fault(ctx, cluster.Heal, node)) // the speaker finds its heartbeat long expired
	must(t, scenario.Until(withTimeout(ctx, t), func() error { return s.CheckHeartbeat(ctx, node) }))
	must(t, checkHolders(t, s, held))
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
}

// TestASlowStoreMovesNothing slows down every write of the API server to up to two seconds.
func TestASlowStoreMovesNothing(t *testing.T) {
	skipUnlessQuiet(t)
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "slow-store", "n1", "n2")
	retryOnStall(t, func() error {
		w := startAvailabilityWatch(t, s, addresses)
		must(t, s.Fault(ctx, cluster.SlowStore, ""))
		defer func() { must(t, s.Fault(context.WithoutCancel(ctx), cluster.QuickStore, "")) }()
		time.Sleep(30 * time.Second)
		return w.stop()
	})
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
}

// TestClocksThatJumpMoveNothing sets the clocks of all nodes three hours ahead, and back.
func TestClocksThatJumpMoveNothing(t *testing.T) {
	skipUnlessQuiet(t)
	s, ctx := connect(t)
	processor, err := s.Output(ctx, "n1", "cat", "/proc/cpuinfo")
	must(t, err)
	if !strings.Contains(processor, "User Mode Linux") {
		t.Skip("the nodes use the clock of this machine, and a test must not set it")
	}
	s.TemporaryPool(t)
	addresses := webService(t, s, "clock", "n1", "n2")
	shiftClocks := func(hours int) {
		_, err := s.Output(context.WithoutCancel(ctx), "n1", "sh", "-c",
			fmt.Sprintf("date --set=@$(($(date +%%s) + %d))", hours*3600))
		must(t, err)
	}
	retryOnStall(t, func() error {
		w := startAvailabilityWatch(t, s, addresses)
		shiftClocks(3)
		time.Sleep(8 * time.Second)
		shiftClocks(-3)
		time.Sleep(8 * time.Second)
		return w.stop()
	})
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
}
