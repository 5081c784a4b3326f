package election

import (
	"cmp"
	"slices"
	"time"
)

// Liveness sends liveness probes to the speakers of other nodes: see package liveness.
type Liveness interface {
	// Watch sets the peers whose silence the speaker should notice at once.
	Watch(nodes []string)
	// ProbeAll probes all peers now. lacksAPI says that the API server does not answer this speaker. The peers then
	// probe the missed nodes themselves.
	ProbeAll(lacksAPI bool, missed []string)
	// Skip sets the nodes that get neither probes nor answers.
	Skip(skipped func(node string) bool)
	// PeerLiveness returns the current liveness of the peers, by node.
	PeerLiveness() map[string]PeerLiveness
}

// LivenessMessage is what a speaker reports about itself in each liveness probe and reply.
type LivenessMessage struct {
	// HasAPI says that the speaker renewed its heartbeat a moment ago.
	HasAPI bool `json:"hasAPI,omitempty"`
	// LacksAPI says that the writes of the speaker fail. The speaker then treats no heartbeat as expired
	// until HoldFor after the outage: see View.ResumedAt.
	LacksAPI bool `json:"lacksAPI,omitempty"`
	// UnrevokedEpoch is the last known epoch of the probing peer, beside LacksAPI. Holders of earlier releases need it to
	// keep their VIPs.
	UnrevokedEpoch string `json:"unrevokedEpoch,omitempty"`
}

// PeerLiveness is what the speaker knows about a peer from liveness probes and their replies.
type PeerLiveness struct {
	// HeardAt is when the peer last answered; 0: never. Silence counts only after a first answer,
	// because a speaker of an older release does not answer at all.
	HeardAt Instant
	// UnansweredAt is when the speaker sent its first probe since; 0: none.
	UnansweredAt Instant
	// Slowest is the longest time that the peer took for an answer lately.
	Slowest time.Duration
	// Refused says that the peer's node answers probes with ICMP port unreachable: the process has ended.
	Refused   bool
	RefusedAt Instant
	// LivenessMessage is the last reply. ProbeSentAt is when the speaker sent the probe that it answers; 0: never.
	LivenessMessage
	ProbeSentAt Instant
}

// replyTimeout returns how long a probe may stay unanswered before the peer counts as silent.
func (r PeerLiveness) replyTimeout(timing Timing) time.Duration {
	return min(max(timing.Silence, 3*r.Slowest), timing.MaxSilence)
}

// suspectedFrom returns when the speaker begins to suspect that the peer is dead. By the time of silentFrom, the other
// peers have answered their liveness probes, and the LAN its ARP or NDP probes.
func (r PeerLiveness) suspectedFrom(timing Timing) Instant {
	return r.unansweredFor(r.replyTimeout(timing) / 2)
}

// silentFrom returns when the peer counts as silent if it gives no answer until then.
func (r PeerLiveness) silentFrom(timing Timing) Instant {
	return r.unansweredFor(r.replyTimeout(timing))
}

func (r PeerLiveness) unansweredFor(wait time.Duration) Instant {
	if r.HeardAt == 0 || r.UnansweredAt == 0 {
		return never
	}
	return r.UnansweredAt.Add(wait)
}

// peerAnswers reports whether a peer answers the speaker.
func (d *decider) peerAnswers(node string) bool {
	liveness := d.view.Liveness[node]
	return liveness.HeardAt > 0 && d.now < liveness.silentFrom(d.timing)
}

// isSilent reports whether the keepalives of a peer have stopped.
func (d *decider) isSilent(node string) bool {
	return d.isPast(d.view.Liveness[node].silentFrom(d.timing))
}

// isSuspect reports whether the answer of a peer is overdue.
func (d *decider) isSuspect(node string) bool {
	return d.isPast(d.view.Liveness[node].suspectedFrom(d.timing))
}

// connectedAt returns since when most peers answer the speaker. What happened before says nothing about
// a silent peer, because this node was cut off. The result is 0 while this node may be cut off.
func (d *decider) connectedAt() Instant {
	if !d.peers.majority {
		return 0
	}
	return min(d.view.CutOffAt, d.now)
}

// missedFrom returns when a peer's reply is overdue. The speaker then probes all peers, to learn whether it is cut off
// itself. It probes again after it was cut off, because the link may be back for a moment only.
func (d *decider) missedFrom(liveness PeerLiveness) Instant {
	wait := liveness.replyTimeout(d.timing) / 4
	return max(liveness.unansweredFor(wait), d.connectedAt().Add(wait))
}

// PeerState is the state of a peer according to its liveness messages.
type PeerState string

// States of a peer. Their values are labels of the metrics.
const (
	Alive PeerState = "alive"
	// Suspected is a peer that did not answer in time, and may live nevertheless.
	Suspected PeerState = "doubted"
	// Refused is a peer whose process has ended on a living node. Silent is any other peer whose keepalives have stopped.
	Refused PeerState = "refused"
	Silent  PeerState = "silent"
)

// classifyPeers derives the PeerState of each peer that has ever answered.
func (d *decider) classifyPeers() {
	d.out.PeerStates = make(map[string]PeerState, len(d.view.Liveness))
	for node, liveness := range d.view.Liveness {
		if liveness.HeardAt == 0 {
			continue
		}
		_, holds := d.holders[node]
		switch {
		case d.now < liveness.suspectedFrom(d.timing):
			d.out.PeerStates[node] = Alive
		case d.now < liveness.silentFrom(d.timing):
			d.out.PeerStates[node] = Suspected
		case liveness.Refused:
			d.out.PeerStates[node] = Refused
		case holds && d.out.Alive[node] && d.now < liveness.unansweredFor(d.timing.TTake):
			d.out.PeerStates[node] = Suspected
		default:
			d.out.PeerStates[node] = Silent
		}
	}
}

// SetLiveness sets the current liveness of the peers, and keeps the map. Call it before Next.
//
// The announcement of a restart counts as an answer. So a new speaker also notices if that node dies meanwhile.
func (s *State) SetLiveness(liveness map[string]PeerLiveness) {
	for node, known := range liveness {
		if peer := s.view.Peers[node]; peer.Grace > 0 && known.HeardAt == 0 {
			known.HeardAt = peer.EpochSeen
			liveness[node] = known
		}
	}
	s.view.Liveness = liveness
}

// recordPeerStates stores the states of the peers, and logs which peers fell silent and which answer again.
func (s *State) recordPeerStates(now Instant, states map[string]PeerState) {
	for node, state := range states {
		last := cmp.Or(s.peerStates[node], Alive)
		if last == state {
			continue
		}
		s.signals.PeerStateChanges = append(s.signals.PeerStateChanges, [2]PeerState{last, state})
		switch {
		case last.isSilent() && !state.isSilent():
			s.view.ReturnedAt = now
			s.signals.Decide = true
			s.logger.Info("Another speaker is responding again", "peer", node)
		case !last.isSilent() && state == Refused:
			s.logger.Info("Another speaker stopped responding", "peer", node, "reason",
				"its node rejects keepalive packets (port unreachable), which means that the speaker has exited")
		case !last.isSilent() && state == Silent:
			s.logger.Info("Another speaker stopped responding", "peer", node, "reason", "its node does not respond to keepalives")
		}
	}
	var silent, cannotWrite []string
	for node, state := range states {
		if state.isSilent() {
			silent = append(silent, node)
		}
		if s.cannotWrite(node, state) {
			cannotWrite = append(cannotWrite, node)
		}
	}
	slices.Sort(silent)
	slices.Sort(cannotWrite)
	if !slices.Equal(s.silentPeers, silent) || !slices.Equal(s.cannotWritePeers, cannotWrite) {
		s.cannotWritePeers = cannotWrite
		s.silentPeers = silent
		s.signals.StatusChanged = true
	}
	s.peerStates = states
	s.signals.PeerStates = states
}

// cannotWrite reports whether a peer says that its writes fail, or has not renewed since it fell silent.
func (s *State) cannotWrite(node string, state PeerState) bool {
	liveness := s.view.Liveness[node]
	if state.isSilent() {
		return s.view.Peers[node].VersionSeen < liveness.silentFrom(s.timing)
	}
	return liveness.LacksAPI
}

func (s PeerState) isSilent() bool { return s == Refused || s == Silent }
