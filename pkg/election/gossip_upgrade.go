package election

import "time"

// gossipDetectionTime is the longest time that speakers of the first release, which use a gossip protocol, need to
// notice that a speaker has exited: several gossip probes of 500 ms, plus a suspicion timeout that grows with the
// cluster. If it is too short, they revoke the upgraded speaker. If it is too long, the upgraded speaker joins late.
const gossipDetectionTime = 8 * time.Second

// earliestJoinTime returns when a starting speaker may write its first heartbeat. The time is in the future only during
// an upgrade from the first release.
//
// Speakers of that release declare a node dead when it leaves their gossip protocol, which current speakers never join.
// But they do not apply that verdict to an epoch that is started or continued afterwards. So the new speaker waits
// until the old speakers have reached their verdict. Meanwhile the kernel serves the VIPs that the previous process
// left bound.
func (s *State) earliestJoinTime(now Instant) Instant {
	if s.view.Joined {
		return 0
	}
	if s.previousProcessEndedAt == 0 {
		s.previousProcessEndedAt = now
		if own := s.ownHeartbeat(); own != nil && RestartGraceOf(own) > 0 && own.Spec.RenewTime != nil {
			// Count from the previous process's restart notice, so that a slow pod replacement plus this wait does not
			// exceed RestartGrace. The wall clock is safe to use here, because this same node wrote the timestamp.
			s.previousProcessEndedAt = now.Add(-max(s.wallClock().Sub(own.Spec.RenewTime.Time), 0))
		}
	}
	for node, info := range s.view.Infos {
		if info.Gossips && s.view.Peers[node].hasUnrevokedHeartbeat() {
			return s.previousProcessEndedAt.Add(gossipDetectionTime)
		}
	}
	return 0
}
