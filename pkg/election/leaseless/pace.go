package leaseless

import (
	"cmp"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
)

// pace is the time in which a host sends five messages: peerTimeout, or a shorter failover timeout. The times that
// count messages shrink with it, so as many must get lost before a takeover.
type pace time.Duration

const usualPace = pace(peerTimeout)

// paceFor returns the pace for a failover timeout. 0 means the default.
func paceFor(timeout time.Duration) pace { return min(cmp.Or(pace(timeout), usualPace), usualPace) }

// scale returns what a time of the usual pace becomes.
func (p pace) scale(usual time.Duration) time.Duration { return usual * time.Duration(p) / peerTimeout }

// inMessage returns heartbeat.Pace.
func (p pace) inMessage() time.Duration {
	if p == usualPace {
		return 0
	}
	return time.Duration(p)
}

func (s *state) ownPace() pace { return paceFor(s.settings.FailoverTimeout) }

// paceWith returns the pace by which the host judges a peer, which may be nil. While a file is rolled out, the slower of the two
// counts. Otherwise the host would probe for the VIPs of a healthy peer between its messages (TestAShortTimeoutIsRolledOutHostByHost).
func (s *state) paceWith(p *peer) pace {
	if p == nil {
		return usualPace
	}
	return max(s.ownPace(), paceFor(p.heartbeat.Pace))
}

// slowestPace returns the pace after which all peers count as silent.
func (s *state) slowestPace() pace {
	slowest := s.ownPace()
	for _, p := range s.peers {
		slowest = max(slowest, s.paceWith(p))
	}
	return slowest
}

// silentAt returns when a peer counts as dead, unless another message comes.
func (s *state) silentAt(p *peer) election.Instant { return p.at.Add(s.paceWith(p).scale(peerTimeout)) }

// NeedsFastProbes reports whether Config.Probe must run at twice its speed to fit into a Settings.FailoverTimeout.
func NeedsFastProbes(timeout time.Duration) bool {
	return election.NeedsFastProbes(cmp.Or(timeout, peerTimeout))
}
