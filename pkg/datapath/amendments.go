package datapath

import (
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// The kernel does not always get the plan as it is. These amendments rewrite its VIPs, in this order:
//
//  1. A removed backend stays until its clients are listed. The speaker does that before Apply: see
//     tickle.Tickler.KeepUntilListed.
//  2. A rejected VIP stays as the kernel has it: excludeRejectedVIPs.
//  3. IPVS keeps a frontend until the service proxy is ready: keepIPVSUntilServiceProxyReady.
//  4. A released VIP loses backends, so that IPVS forgets their connections: removeBackendsToFlush.
//  5. The node leaves out its own host ports: withoutOwnHostPorts.
//  6. What exceeds the time budget of IPVS waits for the next Apply: postponeChanges.
//
// The last two need results of the same Apply, so they come later in step.run. All other changes of step.want only add
// what the kernel knows, and leave the VIPs alone.

// amendment returns another state, and when to apply the same plan again. A zero time asks for nothing.
type amendment func(model.NodeState) (model.NodeState, time.Time)

// amendPlan makes the amendments that need no result of this Apply.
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

// earlier returns the earlier of two times, of which the first may be zero.
func earlier(first, other time.Time) time.Time {
	if first.IsZero() || other.Before(first) {
		return other
	}
	return first
}
