package datapath

import (
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Apply does not always program the plan exactly as it is given. These amendments modify its VIPs, in this order:
//
//  1. A removed backend stays until its clients have been listed, so that they can be notified. The speaker does that
//     before Apply: tickle.Tickler.KeepUntilListed.
//  2. A VIP that the kernel rejected keeps its current kernel state: excludeRejectedVIPs.
//  3. IPVS keeps serving a frontend until the service proxy is ready for it: keepIPVSUntilServiceProxyReady.
//  4. The backends of a released VIP are removed briefly, so that IPVS forgets their connections: removeBackendsToFlush.
//  5. Backends that are host ports of this node are left out, because IPVS cannot reach them: withoutOwnHostPorts.
//  6. IPVS changes that exceed the time budget wait for the next Apply: postponeChanges.
//
// The last two need results of the same Apply, so they come later in step.run. All other changes to step.want only add
// facts that were read from the kernel, and do not modify the VIPs.

// amendment returns a modified copy of the wanted state, and the time at which Apply must run again even if the plan is
// unchanged. The time is zero if no further Apply is needed.
type amendment func(model.NodeState) (model.NodeState, time.Time)

// amendPlan makes the amendments that do not depend on the results of this Apply, so they run before any kernel write.
func (s *step) amendPlan() {
	s.amend(s.excludeRejectedVIPs)
	s.amend(s.keepIPVSUntilServiceProxyReady)
	s.amend(s.removeBackendsToFlush)
}

func (s *step) amend(change amendment) {
	var again time.Time
	s.want, again = change(s.want)
	if !again.IsZero() {
		s.reapplyAt(again)
	}
}

// earlier returns the earlier of two times. If first is zero, it counts as unset, and earlier returns other.
func earlier(first, other time.Time) time.Time {
	if first.IsZero() || other.Before(first) {
		return other
	}
	return first
}
