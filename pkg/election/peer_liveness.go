package election

import (
	"cmp"
	"maps"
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

// isSuspect reports whether the answer of a peer is overdue.
func (d *decider) isSuspect(node string) bool {
	return d.isPast(d.view.Liveness[node].suspectedFrom(d.timing))
}

// Search is a series of ARP or NDP probes for the VIPs of a silent holder. While any host answers for one of the VIPs,
// the kernel of the holder lives and serves.
type Search struct {
	// StartedAt is the start of the last probe. Running says that no result has come yet. Answered is the last result.
	StartedAt         Instant
	Running, Answered bool
	// FreeFrom is the start of the first probe without an answer since the last answer, and FreeAt the end of the last
	// such probe. Both are 0 after an answer.
	FreeFrom, FreeAt Instant
}

// goneFrom returns when a silent peer was gone from the LAN: nobody answered for its VIPs for long
// enough. If the peer answered slowly lately, the network may be slow, and the speaker searches up to
// three times. One search is enough if the heartbeat is late as well, as that of a frozen speaker.
func (d *decider) goneFrom(node string) Instant {
	search, liveness := d.view.Searches[node], d.view.Liveness[node]
	late := search.FreeAt >= d.view.Peers[node].VersionSeen.Add(d.timing.LateAfter)
	if search.FreeAt == 0 || search.FreeFrom < max(liveness.UnansweredAt, d.connectedAt()) ||
		!late && search.FreeAt.Sub(search.FreeFrom) < min(2*liveness.Slowest, 2*d.timing.SearchEvery) {
		return never
	}
	if link := d.doubtfulLink(node); link != "" && d.view.Witnesses[link].HeardAt < search.FreeFrom {
		d.askWitness(link, search.FreeFrom)
		return never
	}
	return search.FreeAt
}

// doubtfulLink returns the link on which the node searches for a restarting holder, if only a witness can show that the
// link works. The holder's kernel lives, and refuses liveness probes on another network.
func (d *decider) doubtfulLink(node string) (link string) {
	if d.view.Peers[node].Grace == 0 || !d.view.Liveness[node].Refused {
		return ""
	}
	for _, vip := range d.view.VIPs {
		if d.view.serverOf(vip.Name) == node && d.isCandidate(vip) {
			if !vip.SeparateLink {
				return ""
			}
			link = vip.Link
		}
	}
	return link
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

// maxSearchVIPs is the number of VIPs in a search. One VIP may be unbound although the holder lives.
const maxSearchVIPs = 4

// searchSilentHolders looks for the VIPs of the watched holders that do not answer. If a host answers for a VIP,
// the speaker waits: the process of the holder is frozen or lacks processor time. The next search is a
// second later, or when the heartbeat is late as well, because the kernel soon removes the VIPs of a
// frozen process. The first answer may also have been the last announcement of a holder that sends
// and does not receive. During a restart, the kernel keeps the VIPs.
func (d *decider) searchSilentHolders() {
	// Around an outage no heartbeat expires, so an answer in an earlier epoch must do.
	outage := d.view.writesFail() || d.now < d.view.ResumedAt.Add(d.timing.HoldFor)
	for _, node := range d.out.WatchPeers {
		peer := d.view.Peers[node]
		liveness := d.view.Liveness[node]
		last := d.view.Searches[node]
		ended := liveness.Refused && peer.Grace == 0
		at := liveness.suspectedFrom(d.timing)
		if last.Running || !outage && !d.view.hasAnswered(peer) || d.goneFrom(node) != never || at == never {
			continue
		}
		if ended { // its kernel answers, and a revocation needs no search
			at = liveness.silentFrom(d.timing).Add(d.timing.Silence)
		}
		if last.StartedAt >= liveness.UnansweredAt { // not the first search of this silence
			rarely := last.StartedAt.Add(d.timing.RenewEvery)
			at = last.StartedAt.Add(d.timing.SearchEvery)
			if last.FreeAt == 0 {
				at = min(max(at, peer.VersionSeen.Add(d.timing.LateAfter)), rarely)
			}
			if last.Answered && d.now > liveness.unansweredFor(d.timing.HoldFor) { // only its management network has failed
				at = last.StartedAt.Add(d.timing.WatchEvery)
			}
			if peer.Grace > 0 {
				at = rarely
			}
		}
		if !d.isPast(at) {
			continue
		}
		if vips := d.vipsToSearch(peer.Identity); len(vips) > 0 {
			if d.out.Search == nil {
				d.out.Search = map[string][]string{}
			}
			d.out.Search[node] = vips
		}
	}
}

// vipsToSearch returns some VIPs of a holder that are on the LAN of this node.
func (d *decider) vipsToSearch(holder Identity) (vips []string) {
	for _, vip := range d.view.VIPs {
		has := d.view.Leases[vip.Name].Holder == holder || d.view.serverOf(vip.Name) == holder.Node
		if len(vips) < maxSearchVIPs && has && d.isCandidate(vip) {
			vips = append(vips, vip.Name)
		}
	}
	return vips
}

// PeerState is the state of a peer according to its liveness messages.
type PeerState string

// States of a peer. Their values are labels of the metrics.
const (
	Alive PeerState = "alive"
	// Suspected is a peer that did not answer in time, and may live nevertheless.
	Suspected PeerState = "doubted"
	// Refused is a peer whose process has ended on a living node. Silent is any other dead peer.
	Refused PeerState = "refused"
	Silent  PeerState = "silent"
)

// classifyPeers derives the PeerState of each peer that has ever answered.
func (d *decider) classifyPeers() {
	d.out.PeerStates = make(map[string]PeerState, len(d.view.Liveness))
	for node, liveness := range d.view.Liveness {
		if d.now >= liveness.unansweredFor(liveness.replyTimeout(d.timing)/8) {
			d.wakeAt(liveness.silentFrom(d.timing))
		}
		_, holds := d.holders[node]
		switch {
		case liveness.HeardAt == 0:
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

// startSearches records the searches that begin now, and forgets the searches for holders that answer again.
func (s *State) startSearches(now Instant, decision Decision) {
	maps.DeleteFunc(s.view.Searches, func(node string, last Search) bool {
		return !last.Running && s.view.Liveness[node].UnansweredAt == 0
	})
	for node := range decision.Search {
		last := s.view.Searches[node]
		if last.FreeFrom < s.view.Liveness[node].UnansweredAt ||
			!decision.CutOff && last.FreeFrom < s.view.CutOffAt {
			last.FreeFrom, last.FreeAt = 0, 0 // of an earlier silence, or of a time without peers
		}
		last.StartedAt = now
		last.Running = true
		s.view.Searches[node] = last
	}
}

// forgetSearch forgets that nobody answered for the VIPs of a node.
func (s *State) forgetSearch(node string) {
	if search, known := s.view.Searches[node]; known {
		search.FreeFrom = 0
		search.FreeAt = 0
		s.view.Searches[node] = search
	}
}

// answersFor reports whether any answer may come from the kernel of a silent node. An answer of a peer that never
// had the VIP does not: that peer is a successor.
func (s *State) answersFor(silent string, answers Answers) bool {
	for vip, mac := range answers {
		if node := s.nodeWithMAC[mac]; node == "" || node == silent || slices.Contains(s.leaseHolders(vip), node) {
			return true
		}
	}
	return false
}

// Searched handles the result of a search for the VIPs of a silent holder.
func (s *State) Searched(now Instant, node string, answers Answers) {
	search := s.view.Searches[node]
	search.Running = false
	search.Answered = s.answersFor(node, answers)
	if search.Answered {
		search.FreeFrom = 0
		search.FreeAt = 0
	} else {
		search.FreeFrom = cmp.Or(search.FreeFrom, search.StartedAt)
		search.FreeAt = now
	}
	s.view.Searches[node] = search
	s.signals.Decide = true
}

// recordPeerStates stores the states of the peers, and logs which peers died and which live again.
func (s *State) recordPeerStates(now Instant, states map[string]PeerState) {
	for node, state := range states {
		last := cmp.Or(s.peerStates[node], Alive)
		if last == state {
			continue
		}
		s.signals.PeerStateChanges = append(s.signals.PeerStateChanges, [2]PeerState{last, state})
		switch {
		case last.isDead() && !state.isDead():
			s.view.ReturnedAt = now
			s.signals.Decide = true
			s.logger.Info("Peer answers again", "peer", node)
		case !last.isDead() && state == Refused:
			s.logger.Info("Peer is dead", "peer", node, "reason",
				"the node refuses questions, so the speaker has ended")
		case !last.isDead() && state == Silent:
			s.logger.Info("Peer is dead", "peer", node, "reason", "the node does not answer")
		}
	}
	var silent, cannotWrite []string
	for node, state := range states {
		if state.isDead() {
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
	if state.isDead() {
		return s.view.Peers[node].VersionSeen < liveness.silentFrom(s.timing)
	}
	return liveness.LacksAPI
}

func (s PeerState) isDead() bool { return s == Refused || s == Silent }
