package election

import "time"

// gossipDetectionTime is how long speakers that gossip take at most to notice that a speaker has ended:
// some probes of 500 ms, and the time of a suspicion, which grows with the cluster.
const gossipDetectionTime = 8 * time.Second

// earliestJoinTime returns when a starting speaker may write its first heartbeat.
//
// Speakers of the first release gossip. They declare a node dead when its speaker stops gossiping, and today's speaker
// never joins their gossip. The verdict does not apply to an epoch that begins or is continued later. So the new speaker
// waits until the old speakers have reached the verdict. Meanwhile the kernel serves the VIPs that the previous process left.
func (s *State) earliestJoinTime(now Instant) Instant {
	if s.view.Joined {
		return 0
	}
	if s.previousProcessEndedAt == 0 {
		s.previousProcessEndedAt = now
		if own := s.ownHeartbeat(); own != nil && RestartGraceOf(own) > 0 && own.Spec.RenewTime != nil {
			// The clock of this node wrote the time. A slow replacement must not use up the grace.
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
