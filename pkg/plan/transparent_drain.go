package plan

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// A drain moves a VIP and terminates a pod in the same second. The next node schedules each connection anew at its first
// packet, and mh would pass over the pod with weight 0. So that pod keeps its weight for a moment, and a further virtual
// service takes the new connections meanwhile.
//
// IPVS ends the connections of a virtual service together with it. That is why the further service gets the few new
// connections and not all the old ones, and why it stays until the last of them is closed.

// ArrivalPeriod outlasts the tickles of a move, after which the next node knows all connections. It is short, because a
// connection that began after a pod's termination may be in that pod's slots, and yet belong to another pod.
const ArrivalPeriod = 5 * time.Second

// planSYNService adds the virtual service of model.Frontend.ForSYNs to a frontend with Transparent, if it needs one.
func (f *frontendPlan) planSYNService(s *vipSnapshot, vip string) {
	t, port := f.transparent, f.virtualService.Frontend
	if t == nil || !f.protocols.tcp || f.protocols.udp { // a new UDP flow has no SYN
		return
	}
	outside := &t.virtualServices[0]
	syns := *outside
	syns.Frontend = port.ForSYNs()
	if s.Arriving[vip] && outside.TakesConnections() {
		outside.Backends = f.withTerminatingPods(s, outside.Backends)
		t.divertsSYNs = !slices.Equal(outside.Backends, syns.Backends)
	}
	if t.divertsSYNs || s.KeepsSYNService != nil && s.KeepsSYNService(port) {
		syns.Backends = slices.Clone(syns.Backends)
		t.synService = &syns
	}
}

// withTerminatingPods returns backends in which the pods that have just begun to terminate have their weight. Only pods
// behind a tunnel need it: this node knows the connections of its own pods, and masqueraded ones break anyway.
func (f *frontendPlan) withTerminatingPods(s *vipSnapshot, backends []model.Backend) []model.Backend {
	backends = slices.Clone(backends)
	for _, drain := range f.activeDrains {
		i, found := slices.BinarySearchFunc(backends, model.Backend{Addr: drain.Backend}, model.Backend.Compare)
		if !found || drain.Pod != PodTerminating || backends[i].Forwarding != model.Tunnel {
			continue
		}
		isDead := slices.ContainsFunc(f.deadBackends, func(dead model.DeadBackend) bool { return dead.Backend == drain.Backend })
		if left := ArrivalPeriod - s.timeSinceDrainStart(drain); left > 0 && !isDead {
			backends[i].Weight = 1
			f.replanAfter = minNonZero(f.replanAfter, left)
		}
	}
	return backends
}

// timeSinceDrainStart returns for how long a backend has got no new connections.
func (s *Snapshot) timeSinceDrainStart(drain Drain) (since time.Duration) {
	drain.WhilePodLives = false // or its time would stand still
	if s.DrainProgress != nil {
		since, _ = s.DrainProgress(drain)
	}
	return since
}
