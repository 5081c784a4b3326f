package plan

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// This file handles the connections to the backends on a holder that has just failed. Like a handover, it lets them wait
// in case the node has only paused, and resets them if the node does not return. It applies where the new holder
// chooses the backend of an established connection again, as with Transparent and DSR.

// FailedHolder is the node from which a VIP has failed over within the last ArrivalPeriod, or is about to.
type FailedHolder struct {
	Node string
	// IsSilent is true if the node's backends get no new connections, even if the node does not count as dead yet.
	IsSilent bool
	// IsOverdue is true once the time for the node's return has passed.
	IsOverdue bool
}

// backendsOn returns the serving backends on a node.
func (f *frontendPlan) backendsOn(node string) map[netip.AddrPort]bool {
	found := map[netip.AddrPort]bool{}
	for _, b := range f.hostsToPing {
		if b.Host == node {
			found[b.Addr] = true
		}
	}
	return found
}

// mayWaitForFailedHolder reports whether established connections may go to the backends of a failed holder. A standby can
// prepare that only in a service that gets no packets before the takeover. With DSR, its own clients use the same service.
func (f *frontendPlan) mayWaitForFailedHolder(s *vipSnapshot, vipName string) bool {
	isUnused := f.transparentMode != nil && !f.routedByBGP
	return s.failedHolder(vipName).Node != "" && (s.Held[vipName] || isUnused)
}

// keepBackendsOfFailedHolder gives the holder's backends their weight in the service for established connections, and
// weight 0 in the one for SYNs. It changes nothing if no other backend takes connections.
func (f *frontendPlan) keepBackendsOfFailedHolder(holder FailedHolder, moved, syns *model.VirtualService) {
	isOnHolder := f.backendsOn(holder.Node)
	kept, rest := slices.Clone(moved.Backends), *syns
	rest.Backends = slices.Clone(syns.Backends)
	for i, b := range kept {
		if !isOnHolder[b.Addr] || b.Forwarding == model.Masquerade {
			continue
		}
		kept[i].Weight = max(b.Weight, f.weightsOfDeadBackends[b.Addr])
		if holder.IsSilent {
			rest.Backends[i].Weight = 0
		}
	}

	if rest.TakesConnections() {
		moved.Backends, syns.Backends = kept, rest.Backends
	}
}

// removeBackendsOfLostHolder removes the backends of a holder that has not returned in time. IPVS then forgets the
// connections that it has sent there since the failover, and other backends reset them. With weight 0 they would hang.
// Masquerade to pods does not need that, because the handover resets its connections.
func (f *frontendPlan) removeBackendsOfLostHolder(s *vipSnapshot, vipName string, frontend *v1alpha1.Frontend) {
	if len(f.weightsOfDeadBackends) == 0 || !vipinfo.SchedulesMovedConnections(frontend) || f.removalMovesMostConnections() {
		return
	}
	holder := s.failedHolder(vipName)
	if !holder.IsOverdue {
		return
	}

	// A node that has returned may be marked as failed for a little longer, but its backends work.
	isDown := holder.IsSilent || s.deadNode(holder.Node) != ""
	isOnHolder := f.backendsOn(holder.Node)
	isLost := func(b model.Backend) bool {
		_, isAvoided := f.weightsOfDeadBackends[b.Addr]
		isUnreachable := isDown || s.isPrimaryIPDown(b.Addr.Addr())
		return isOnHolder[b.Addr] && isAvoided && isUnreachable
	}
	f.virtualService.Backends = slices.DeleteFunc(slices.Clone(f.virtualService.Backends), isLost)
	if f.transparentMode != nil {
		outside := &f.transparentMode.virtualServices[0]
		outside.Backends = slices.DeleteFunc(slices.Clone(outside.Backends), isLost)
	}
}

// removalMovesMostConnections reports whether the scheduler is sh or dh, whose whole table changes with each backend.
func (f *frontendPlan) removalMovesMostConnections() bool {
	return f.virtualService.Scheduler.Slots() > 0 && f.virtualService.Scheduler.Name != model.Maglev.Name
}
