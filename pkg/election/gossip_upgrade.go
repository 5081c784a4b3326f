package election

import "time"

// gossipDetectionTime is how long an upgraded speaker waits before it joins the election, so that the speakers of
// Fairlead's first release notice that its previous process has exited. Their gossip protocol detects an exit after
// several probes of 500 ms each, plus a suspicion timeout that grows with the cluster.
//
// If the time is too short, the old speakers declare the upgraded speaker dead. If it is too long, the upgraded speaker
// joins late.
const gossipDetectionTime = 8 * time.Second

// earliestElectionJoinTime returns when a starting speaker may join the election by writing its heartbeat Lease. The
// time is in the future only during an upgrade from Fairlead's first release.
//
// Speakers of that release declare a node dead when it leaves their gossip protocol, which current speakers never join.
// They consider the node alive again only if its speaker joins the election after they have declared it dead. So the
// upgraded speaker waits until they have done so. Meanwhile the kernel serves the VIPs that the previous process left
// bound.
func (s *State) earliestElectionJoinTime(now Instant) Instant {
	if s.view.Joined {
		return 0
	}
	if s.previousProcessEndedAt == 0 {
		s.previousProcessEndedAt = now
		if own := s.ownHeartbeatLease(); own != nil && RestartGraceOf(own) > 0 && own.Spec.RenewTime != nil {
			// Count from the time at which the previous process announced its restart. Peers take this node's VIPs
			// RestartGrace after that time. If the wait for the old speakers started only now, after a slow pod
			// replacement, it could end too late. The wall clock is safe to use here, because this same node wrote the
			// timestamp.
			s.previousProcessEndedAt = now.Add(-max(s.wallClock().Sub(own.Spec.RenewTime.Time), 0))
		}
	}
	for node, info := range s.view.Infos {
		if info.Gossips && s.view.Peers[node].hasHeartbeatNotMarkedDead() {
			return s.previousProcessEndedAt.Add(gossipDetectionTime)
		}
	}
	return 0
}
