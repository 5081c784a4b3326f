package plan

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// This file keeps connections alive when kubectl drain moves a VIP and terminates a pod in the same second. A terminating
// pod normally has weight 0, so the VIP's new node would choose another pod for its connections. To prevent that, the pod
// keeps its weight for ArrivalPeriod, and new connections go to a SYN service (syn_service.go).

// ArrivalPeriod is how long a terminating pod keeps its IPVS weight after a VIP has moved to this node. The pod's established
// connections then still hash to the pod. The period also limits how long a FailedHolder affects the plan.
//
// The period must be long enough for this node to see a packet of every established connection. Idle clients send a packet
// too, because the speaker tickles them after the move.
//
// The period must also be short. Connections that started after the pod began to terminate belong to other pods. During the
// period they may hash to the terminating pod, and break.
const ArrivalPeriod = 5 * time.Second

// withWeightForTerminatingPods returns a copy of `backends` in which the pods that began to terminate within the last
// ArrivalPeriod have weight 1. Their established connections then still hash to them after the VIP has moved.
//
// Only pods that are reached through a tunnel need this. This node already knows the connections of its local pods, and
// masqueraded connections break in a move anyway.
func (f *frontendPlan) withWeightForTerminatingPods(s *vipSnapshot, vipName string, backends []model.Backend) []model.Backend {
	if !s.isArriving(vipName) {
		return backends
	}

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
func (s *vipSnapshot) timeSinceDrainStart(drain Drain) (since time.Duration) {
	// Snapshot.DrainProgress may report a duration of 0 if LastsWhilePodExists is true, because such a drain has no
	// time limit. Clear the field in this copy to get the real duration.
	drain.LastsWhilePodExists = false
	since, _ = s.progressOf(drain)
	return since
}
