package plan

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// kubectl drain can move a VIP and terminate a pod in the same second. The new node does not know the established connections,
// so it schedules each of them again when its next packet arrives. The scheduler mh would skip the terminating pod, which has
// weight 0, and break its connections. So that pod keeps its weight for ArrivalPeriod. Meanwhile an extra virtual service
// without that pod, the SYN service, handles new connections.
//
// Deleting a virtual service ends its connections. That is why the temporary service gets the few new connections instead of
// all the old ones, and why it stays until the last of them has closed.

// ArrivalPeriod is how long a terminating pod keeps its weight after a VIP has moved to this node. It must outlast the tickles
// of the move, after which this node has seen every connection. If it is too long, more connections exist that started after
// the pod began to terminate. They may hash to that pod although another pod serves them.
const ArrivalPeriod = 5 * time.Second

// planSYNService adds the SYN service (model.Frontend.ForSYNs) to a frontend in the forwarding mode Transparent, if it needs
// one.
func (f *frontendPlan) planSYNService(s *vipSnapshot, vip string) {
	t, port := f.transparentMode, f.virtualService.Frontend
	if t == nil || !f.protocols.tcp || f.protocols.udp { // a new UDP flow has no SYN
		return
	}
	outside := &t.virtualServices[0]
	syns := *outside
	syns.Frontend = port.ForSYNs()
	if s.Arriving[vip] && outside.TakesConnections() {
		outside.Backends = f.withWeightForTerminatingPods(s, outside.Backends)
		t.divertsSYNs = !slices.Equal(outside.Backends, syns.Backends)
	}
	if t.divertsSYNs || s.KeepsSYNService != nil && s.KeepsSYNService(port) {
		syns.Backends = slices.Clone(syns.Backends)
		t.synService = &syns
	}
}

// withWeightForTerminatingPods returns a copy of backends in which pods that began to terminate within ArrivalPeriod have weight 1. Only
// pods behind a tunnel need this: the node already knows the connections of its local pods, and masqueraded connections break
// in a move anyway.
func (f *frontendPlan) withWeightForTerminatingPods(s *vipSnapshot, backends []model.Backend) []model.Backend {
	backends = slices.Clone(backends)
	for _, drain := range f.activeDrains {
		i, found := slices.BinarySearchFunc(backends, model.Backend{Addr: drain.Backend}, model.Backend.Compare)
		if !found || drain.Pod != PodTerminating || backends[i].Forwarding != model.Tunnel {
			continue
		}
		isDead := slices.ContainsFunc(f.backendsOnDeadNodes, func(dead model.DeadBackend) bool { return dead.Backend == drain.Backend })
		if left := ArrivalPeriod - s.timeSinceDrainStart(drain); left > 0 && !isDead {
			backends[i].Weight = 1
			f.replanAfter = minNonZero(f.replanAfter, left)
		}
	}
	return backends
}

// timeSinceDrainStart returns how long a backend has been draining.
func (s *Snapshot) timeSinceDrainStart(drain Drain) (since time.Duration) {
	drain.LastsWhilePodExists = false // otherwise DrainProgress would always return 0
	if s.DrainProgress != nil {
		since, _ = s.DrainProgress(drain)
	}
	return since
}
