package plan

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// After a move, IPVS on the new node does not know the established connections, and chooses their backends again. IPVS skips
// a backend with weight 0, so the connections of that backend would break.
//
// A backend that must get no new connections may therefore keep its weight for a few seconds. transparent_drain.go and
// failed_holder.go decide when. Meanwhile new connections go to a temporary IPVS service, the SYN service. The backend has
// weight 0 there.
//
// Deleting an IPVS service ends its connections, so the SYN service stays until its last connection has closed. There are
// fewer new connections than established ones. Diverting the new ones therefore lets the extra service end sooner.

// synServicePlan is the SYN service of a frontend.
type synServicePlan struct {
	service model.VirtualService
	// getsSYNs is false once the service only finishes its connections.
	getsSYNs bool
}

func (t *synServicePlan) addToVIPPlan(p *VIPPlan) {
	p.State.VirtualServices = append(p.State.VirtualServices, t.service)
	p.frontendsWithTemporaryService = append(p.frontendsWithTemporaryService, t.service.ByAddress())
	if t.getsSYNs {
		p.State.DivertedSYNs = append(p.State.DivertedSYNs, t.service.ByAddress())
	}
}

// serviceForMovedConnections returns the virtual service that gets the established TCP connections of outside clients after a
// move. It returns nil if these connections cannot continue, or if new ones cannot be told apart from them by a SYN.
func (f *frontendPlan) serviceForMovedConnections() *model.VirtualService {
	switch {
	case !f.protocols.tcp || f.protocols.udp:
		return nil
	case f.transparentMode != nil:
		return &f.transparentMode.virtualServices[0]
	case f.usesDSR && !f.protocols.matchedByFirewallMark:
		return &f.virtualService
	}
	return nil
}

// planSYNService adds the SYN service while new and established connections need different weights, or while it has connections.
func (f *frontendPlan) planSYNService(s *vipSnapshot, vipName string) {
	moved, port := f.serviceForMovedConnections(), f.virtualService.Frontend
	if moved == nil {
		return
	}

	syns := *moved
	syns.Frontend = port.ForSYNs()
	syns.Persistence = 0 // the hash provides session affinity: see markedServicesFor
	exists := s.keepsSYNService(port)
	if len(f.activeDrains) > 0 && f.transparentMode != nil && moved.TakesConnections() {
		moved.Backends = f.withWeightForTerminatingPods(s, vipName, moved.Backends)
	}
	holder := s.failedHolder(vipName)
	mayWait := f.mayWaitForFailedHolder(s, vipName) && moved.Scheduler.Name == model.Maglev.Name
	if mayWait && (exists || !holder.IsOverdue) {
		f.keepBackendsOfFailedHolder(holder, moved, &syns)
	}

	if getsSYNs := !slices.Equal(moved.Backends, syns.Backends); getsSYNs || exists {
		syns.Backends = slices.Clone(syns.Backends)
		f.synService = &synServicePlan{service: syns, getsSYNs: getsSYNs}
	}
}
