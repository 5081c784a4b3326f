package election

import "time"

// gossipVerdict is how long speakers that gossip take at most to notice that a speaker has ended:
// some probes of 500 ms, and the time of a suspicion, which grows with the cluster.
const gossipVerdict = 8 * time.Second

// joinsAt returns when a starting speaker may write its first heartbeat.
//
// Speakers of the first release gossip. They declare a node dead when its speaker stops gossiping, and today's speaker
// never joins their gossip. The verdict does not apply to an epoch that begins or is continued later. So the new speaker
// waits until the old speakers have reached the verdict. Meanwhile the kernel serves the VIPs that the previous process left.
func (s *State) joinsAt(now Instant) Instant {
	if s.view.Settled {
		return 0
	}
	if s.previousEnded == 0 {
		s.previousEnded = now
		if own := s.ownHeartbeat(); own != nil && RestartGraceOf(own) > 0 && own.Spec.RenewTime != nil {
			// The clock of this node wrote the time. A slow replacement must not use up the grace.
			s.previousEnded = now.Add(-max(s.wallClock().Sub(own.Spec.RenewTime.Time), 0))
		}
	}
	for node, info := range s.view.Infos {
		if info.Gossips && s.view.Peers[node].isUnrevoked() {
			return s.previousEnded.Add(gossipVerdict)
		}
	}
	return 0
}
