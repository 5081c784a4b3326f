package datapath

import (
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Apply does not always program the plan exactly as it is given. These amendments modify its VIPs, in this order:
//
//  1. A removed backend stays in IPVS with weight 0 until its clients have been listed, so that they can be told that
//     their connections have ended. The speaker makes this amendment before it calls Apply
//     (tickle.Tickler.KeepUntilListed).
//  2. A VIP that the kernel rejected keeps its current kernel state: excludeRejectedVIPs.
//  3. IPVS keeps serving a frontend until the service proxy is ready for it: keepIPVSUntilServiceProxyReady.
//  4. The backends of a released VIP are removed briefly, so that IPVS forgets their connections: removeBackendsToFlush.
//  5. Backends that are host ports of this node are left out, because IPVS cannot reach them: withoutLocalHostPorts.
//  6. IPVS changes that exceed the time budget wait for the next Apply: postponeChanges.
//  7. Some nftables rules stay while IPVS has the old backends: keepRulesOfOldBackends.
//
// Amendments 5 to 7 depend on what the running Apply finds out, so applyStep.run makes them later than the others. All
// other changes to applyStep.want only add facts that were read from the kernel, and do not modify the VIPs.

// planAmendment returns a modified copy of the wanted state, and the time at which Apply must run again even if the plan is
// unchanged. The time is zero if no further Apply is needed.
type planAmendment func(model.NodeState) (model.NodeState, time.Time)

// amendPlan makes those amendments to the wanted state that can be decided before this Apply writes to the kernel.
func (s *applyStep) amendPlan() {
	s.applyAmendment(s.excludeRejectedVIPs)
	s.applyAmendment(s.keepIPVSUntilServiceProxyReady)
	s.applyAmendment(s.removeBackendsToFlush)
}

func (s *applyStep) applyAmendment(change planAmendment) {
	var again time.Time
	s.want, again = change(s.want)
	if !again.IsZero() {
		s.requestReapplyAt(again)
	}
}

// earlierTime returns the earlier of two times. If first is zero, it counts as unset, and earlier returns other.
func earlierTime(first, other time.Time) time.Time {
	if first.IsZero() || other.Before(first) {
		return other
	}
	return first
}
