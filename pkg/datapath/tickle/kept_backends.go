package tickle

import (
	"cmp"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// When a backend is removed, IPVS and conntrack delete its connections, and its clients could no longer be found. So
// the backend stays in IPVS with weight 0 until its clients are listed, which usually takes milliseconds. The same holds
// for all backends of a deleted port or VIP, because the Service may be created again.

// maxKeepTime is the longest time that a removed backend stays in IPVS. It is enough for a listing of other backends' clients
// that is already running, for the pause after that listing, and for the backend's own listing.
const maxKeepTime = 4 * (ipvsReadTimeout + conntrackReadTimeout)

// backendRemoval holds the backends that one change of the plan removes from an IPVS virtual service.
type backendRemoval struct {
	vip           *model.VIP
	service       model.Frontend
	backends      []model.Backend
	deadline      time.Time
	clientsListed atomic.Bool
}

// keptBackends is the state of KeepUntilListed.
type keptBackends struct {
	plannedVIPs model.VIPs
	handovers   model.Handovers
	removals    []*backendRemoval
}

// KeepUntilListed delays the removal of backends from this node's VIPs until their clients have been listed. It compares
// planned with the argument of the previous call, and returns planned with these backends added back with weight 0. If the
// result again is not 0, the caller must call it again after that time. Only one goroutine may call it.
func (t *Tickler) KeepUntilListed(planned model.VIPs, handovers model.Handovers) (vips model.VIPs, again time.Duration) {
	kept := &t.keptBackends

	// Keeps is already false for a VIP that has just been deleted, so the previous handovers count, too.
	hadConnections := func(vip netip.Addr) bool { return t.carries(vip) || kept.handovers.Keeps(vip) }
	var found []*backendRemoval
	for old, vip := range planned.Since(kept.plannedVIPs) {
		if old != nil && hadConnections(old.Addr) {
			found = append(found, findRemovals(old, vip)...)
		}
	}
	kept.plannedVIPs = planned
	kept.handovers = handovers

	kept.removals = slices.DeleteFunc(kept.removals, func(r *backendRemoval) bool {
		return r.clientsListed.Load() || !time.Now().Before(r.deadline)
	})
	kept.removals = append(kept.removals, found...)
	t.removals.add(found...)
	if len(kept.removals) == 0 {
		return planned, 0
	}

	var changed model.VIPs
	for addr, removals := range model.IndexBy(kept.removals, func(r *backendRemoval) netip.Addr { return r.vip.Addr }) {
		changed = append(changed, withKeptBackends(cmp.Or(planned.Find(addr), &model.VIP{Addr: addr}), removals))
	}
	return planned.With(changed...), max(time.Until(kept.removals[0].deadline), time.Millisecond)
}

// findRemovals returns the TCP backends that old has and vip lacks. vip is nil for a deleted VIP.
//
// A port that this node now serves in another way does not count. Neither does a virtual service for decapsulated packets,
// because the node that encapsulated the packets tickles those clients.
func findRemovals(old, vip *model.VIP) (found []*backendRemoval) {
	for _, was := range old.VirtualServices {
		now, stays := vip.VirtualService(was.Frontend)
		if was.Mark.IsDecap() || !carriesTCP(old, was.Frontend) {
			continue
		}
		if !stays && isReplaced(was.Frontend, vip) {
			continue
		}
		if removed := missingBackends(now.Backends, was.Backends); len(removed) > 0 {
			found = append(found, &backendRemoval{vip: old, service: was.Frontend, backends: removed, deadline: time.Now().Add(maxKeepTime)})
		}
	}
	return found
}

// isReplaced reports whether a VIP serves a port in another way than with a virtual service that it has lost. A port that
// stops using tunnels does not count, because its connections end. vip may be nil.
func isReplaced(lost model.Frontend, vip *model.VIP) bool {
	port := lost.ByAddress()
	if _, isBalanced := vip.VirtualService(port); isBalanced {
		return !lost.Mark.IsOutside()
	}
	return isServedWithoutBalancing(port, vip)
}

// isServedWithoutBalancing reports whether this node leaves a port to the service proxy, or is only its backend. A kept
// virtual service would refuse the new connections of such a port. vip may be nil.
func isServedWithoutBalancing(port model.Frontend, vip *model.VIP) bool {
	if _, isBalanced := vip.VirtualService(port); isBalanced {
		return false
	}
	_, receivesTunnels := vip.MarkedService(port, model.Mark.IsDecap)
	return vip.UsesServiceProxy(port) || vip.IsDSRBackend(port) || receivesTunnels
}

// missingBackends returns the backends that are not in list, with their weight set to 0.
func missingBackends(list, backends []model.Backend) (missing []model.Backend) {
	for listed, b := range model.Pairs(list, backends, model.Backend.Compare) {
		if len(listed) == 0 {
			drained := b[0]
			drained.Weight = 0
			missing = append(missing, drained)
		}
	}
	return missing
}

func withKeptBackends(vip *model.VIP, removals []*backendRemoval) *model.VIP {
	services := slices.Clone(vip.VirtualServices)
	for _, r := range removals {
		i, stays := slices.BinarySearchFunc(services, r.service, model.VirtualService.Compare)
		if !stays && isServedWithoutBalancing(r.service.ByAddress(), vip) {
			continue
		}
		if !stays {
			was, _ := r.vip.VirtualService(r.service)
			services = slices.Insert(services, i, model.VirtualService{Frontend: was.Frontend, Scheduling: was.Scheduling})
		}

		all := slices.Concat(services[i].Backends, missingBackends(services[i].Backends, r.backends))
		if slots := services[i].Scheduler.Slots(); slots == 0 || len(all) <= slots {
			services[i].Backends = model.Sorted(all, model.Backend.Compare)
		}
	}

	return vip.WithVirtualServices(services)
}
