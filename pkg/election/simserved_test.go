package election

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// servedIfPossible fails when no node on the LAN has a VIP for a while, although a candidate on the LAN runs and no new
// fault has struck.
func servedIfPossible(s *sim) func() error {
	const limit = 6 * time.Second
	excused := map[string]time.Duration{}
	return func() error {
		for i, vip := range s.vips {
			could := func(n *simNode) bool {
				return !n.down && !n.lanCut && slices.Contains(n.state.view.VIPs[i].Candidates, n.name)
			}
			if !slices.ContainsFunc(s.nodes, could) || slices.ContainsFunc(s.serving(vip), func(n *simNode) bool { return !n.lanCut }) {
				excused[vip] = s.now
			}
			if s.now > max(begun, excused[vip], s.lastFaultAt)+limit {
				return fmt.Errorf("nobody has served %s for %v", vip, limit)
			}
		}
		return nil
	}
}

// TestAVIPIsServedWhileACandidateIsOnTheLAN pauses between the faults, so that a VIP that stays unserved is noticed.
func TestAVIPIsServedWhileACandidateIsOnTheLAN(t *testing.T) {
	t.Parallel()
	playAll(t, simConfig{policy: Hold, liveness: true, local: true}, servedIfPossible, checkAllHeld,
		losesCarrier, losesCarrier, losesLAN, losesAPI, freezes, apiIsFull, apiAway, heals, heals, heals)
}

// TestNoTroubleOfTheControlPlaneCostsAVIP checks that faults of the control plane leave no VIP unserved, just as with a
// statically configured address.
func TestNoTroubleOfTheControlPlaneCostsAVIP(t *testing.T) {
	t.Parallel()
	playAll(t, simConfig{policy: Hold, liveness: true, local: true}, checkAlwaysServed, checkAllHeld, losesAPI, apiIsFull, apiAway, isSlow, isFirewalled, heals)
}
