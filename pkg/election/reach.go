package election

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Liveness asks the speakers of other nodes for signs of life: see package liveness.
type Liveness interface {
	// Watch sets the peers whose silence the speaker should notice at once.
	Watch(nodes []string)
	// AskAll asks all peers now. lacksAPI says that the API server does not answer this speaker. The peers
	// then ask the missed nodes themselves.
	AskAll(lacksAPI bool, missed []string)
	// Skip sets the nodes that get neither questions nor answers.
	Skip(skipped func(node string) bool)
	// Reach returns what is known about the peers by now, by node.
	Reach() map[string]PeerLiveness
}

// LivenessMessage is what a speaker tells with each sign of life.
type LivenessMessage struct {
	// HasAPI says that the API server answered the speaker a moment ago.
	HasAPI bool `json:"hasAPI,omitempty"`
	// LacksAPI says that the API server does not answer the speaker. The speaker then believes in
	// no expired heartbeat until HoldFor after the outage: see View.ResumedAt.
	LacksAPI bool `json:"lacksAPI,omitempty"`
	// UnrevokedEpoch is the epoch of the asking peer if the speaker cannot have revoked the epoch.
	// Only a speaker without the API server tells.
	UnrevokedEpoch string `json:"unrevokedEpoch,omitempty"`
}

// PeerLiveness is what the speaker knows about a peer from questions and answers.
type PeerLiveness struct {
	// HeardAt is when the peer last answered; 0: never. Silence counts only after a first answer,
	// because a speaker of an older release does not answer at all.
	HeardAt Instant
	// UnansweredAt is when the speaker sent its first question since; 0: none.
	UnansweredAt Instant
	// Slowest is the longest time that the peer took for an answer lately.
	Slowest time.Duration
	// Refused says that the machine of the peer refuses questions: the process has ended.
	Refused bool
	// News is the last answer. SaidAt is when the speaker sent the question; 0: never.
	LivenessMessage
	SaidAt Instant
}

// patience returns how long a question may stay unanswered before the peer counts as silent.
func (r PeerLiveness) patience(timing Timing) time.Duration {
	return min(max(timing.Silence, 3*r.Slowest), timing.SilenceMost)
}

// doubtedFrom returns when the speaker begins to doubt that the peer lives. By the time of
// silentFrom, the other peers and the LAN have answered.
func (r PeerLiveness) doubtedFrom(timing Timing) Instant {
	return r.unansweredFor(r.patience(timing) / 2)
}

// silentFrom returns when the peer counts as silent if it gives no answer until then.
func (r PeerLiveness) silentFrom(timing Timing) Instant { return r.unansweredFor(r.patience(timing)) }

func (r PeerLiveness) unansweredFor(wait time.Duration) Instant {
	if r.HeardAt == 0 || r.UnansweredAt == 0 {
		return never
	}
	return r.UnansweredAt.Add(wait)
}

// Search is a search on the LAN for the VIPs of a silent holder. While any host answers for one of
// the VIPs, the kernel of the holder lives and serves.
type Search struct {
	// StartedAt is the start of the last question. Running says that no result has come yet.
	StartedAt Instant
	Running   bool
	// FreeFrom is the start of the first question without an answer since the last answer, and
	// FreeAt the end of the last such question. Both are 0 after an answer.
	FreeFrom, FreeAt Instant
}

// goneFrom returns when a silent peer was gone from the LAN: nobody answered for its VIPs for long
// enough. If the peer answered slowly lately, the network may be slow, and the speaker searches up to
// three times. One search is enough if the heartbeat is late as well, as that of a frozen speaker.
func (d *decider) goneFrom(node string) Instant {
	search, reach := d.view.Searches[node], d.view.Reach[node]
	late := search.FreeAt >= d.view.Peers[node].VersionSeen.Add(d.timing.LateAfter)
	if search.FreeAt == 0 || search.FreeFrom < max(reach.UnansweredAt, d.connectedAt()) ||
		!late && search.FreeAt.Sub(search.FreeFrom) < min(2*reach.Slowest, 2*d.timing.SearchEvery) {
		return never
	}
	return search.FreeAt
}

// connectedAt returns since when most peers answer the speaker. What happened before says nothing about
// a silent peer, because this node was cut off. The result is 0 while this node may be cut off.
func (d *decider) connectedAt() Instant {
	if !d.majority {
		return 0
	}
	return min(d.view.CutOffAt, d.now)
}

// missedFrom returns when the speaker misses a peer. It then asks all peers, to learn whether it is
// cut off itself. It asks again after it was cut off, because the link may be back for a moment only.
func (d *decider) missedFrom(reach PeerLiveness) Instant {
	wait := reach.patience(d.timing) / 4
	return max(reach.unansweredFor(wait), d.connectedAt().Add(wait))
}

// searchMost is the number of VIPs in a search. One VIP may be unbound although the holder lives.
const searchMost = 4

// search looks for the VIPs of the watched holders that do not answer. If a host answers for a VIP,
// the speaker waits: the process of the holder is frozen or lacks processor time. The next search is a
// second later, or when the heartbeat is late as well, because the kernel soon removes the VIPs of a
// frozen process. The first answer may also have been the last announcement of a holder that sends
// and does not receive. During a restart, the kernel keeps the VIPs.
func (d *decider) search() {
	for _, node := range d.out.WatchPeers {
		peer, reach, last := d.view.Peers[node], d.view.Reach[node], d.view.Searches[node]
		ended := reach.Refused && peer.Grace == 0
		at := reach.doubtedFrom(d.timing)
		if last.Running || ended && !d.suspects[node] || !d.hasAnswered(peer) || d.goneFrom(node) != never || at == never {
			continue
		}
		if ended { // its kernel answers, and a revocation needs no search
			at = reach.silentFrom(d.timing).Add(d.timing.Silence)
		}
		if last.StartedAt >= reach.UnansweredAt { // not the first search of this silence
			rarely := last.StartedAt.Add(d.timing.RenewEvery)
			at = last.StartedAt.Add(d.timing.SearchEvery)
			if last.FreeAt == 0 {
				at = min(max(at, peer.VersionSeen.Add(d.timing.LateAfter)), rarely)
			}
			if peer.Grace > 0 {
				at = rarely
			}
		}
		d.wakeAt(at)
		if d.now < at {
			continue
		}
		if vips := d.searchable(peer.Identity); len(vips) > 0 {
			if d.out.Search == nil {
				d.out.Search = map[string][]string{}
			}
			d.out.Search[node] = vips
		}
	}
}

// searchable returns some VIPs of a holder that are on the LAN of this node.
func (d *decider) searchable(holder Identity) (vips []string) {
	for _, vip := range d.view.VIPs {
		has := d.view.Leases[vip.Name].Holder == holder || d.view.Provisional[vip.Name].Node == holder.Node
		if len(vips) < searchMost && has && d.isCandidate(vip) {
			vips = append(vips, vip.Name)
		}
	}
	return vips
}

// PeerState is how a peer appears by its signs of life.
type PeerState string

// Signs. The metrics have their names as labels.
const (
	Alive PeerState = "alive"
	// Doubted is a peer that did not answer in time, and may live nevertheless.
	Doubted PeerState = "doubted"
	// Refused is a peer whose process has ended on a living machine. Silent is any other dead peer.
	Refused PeerState = "refused"
	Silent  PeerState = "silent"
)

// readSigns says how each peer appears.
func (d *decider) readSigns() {
	d.out.Signs = make(map[string]PeerState, len(d.view.Reach))
	for node, reach := range d.view.Reach {
		if d.now >= reach.unansweredFor(reach.patience(d.timing)/8) {
			d.wakeAt(reach.silentFrom(d.timing))
		}
		_, holds := d.holders[node]
		switch {
		case reach.HeardAt == 0:
		case d.now < reach.doubtedFrom(d.timing):
			d.out.Signs[node] = Alive
		case d.now < reach.silentFrom(d.timing):
			d.out.Signs[node] = Doubted
		case reach.Refused:
			d.out.Signs[node] = Refused
		case holds && d.alive[node]:
			d.out.Signs[node] = Doubted
		default:
			d.out.Signs[node] = Silent
		}
	}
}

// SetReach sets what is known about the peers by now. Call it before Next.
func (s *State) SetReach(reach map[string]PeerLiveness) { s.view.Reach = reach }

// startSearches notes the searches that begin now, and forgets the searches for holders that answer
// again.
func (s *State) startSearches(now Instant, decision Decision) {
	maps.DeleteFunc(s.view.Searches, func(node string, last Search) bool {
		return !last.Running && s.view.Reach[node].UnansweredAt == 0
	})
	for node := range decision.Search {
		last := s.view.Searches[node]
		if last.FreeFrom < s.view.Reach[node].UnansweredAt ||
			!decision.CutOff && last.FreeFrom < s.view.CutOffAt {
			last.FreeFrom, last.FreeAt = 0, 0 // of an earlier silence, or of a time without peers
		}
		last.StartedAt, last.Running = now, true
		s.view.Searches[node] = last
	}
}

// forgetSearch forgets that nobody answered for the VIPs of a node.
func (s *State) forgetSearch(node string) {
	if search, known := s.view.Searches[node]; known {
		search.FreeFrom, search.FreeAt = 0, 0
		s.view.Searches[node] = search
	}
}

// Searched handles the result of a search for the VIPs of a silent holder.
func (s *State) Searched(now Instant, node string, answers Answers) {
	search := s.view.Searches[node]
	search.Running = false
	if s.answersFor(node, answers) {
		search.FreeFrom, search.FreeAt = 0, 0
	} else {
		search.FreeFrom, search.FreeAt = cmp.Or(search.FreeFrom, search.StartedAt), now
	}
	s.view.Searches[node], s.signals.Decide = search, true
}

// readSigns logs which peers died, and which live again.
func (s *State) readSigns(signs map[string]PeerState) {
	for node, sign := range signs {
		last := cmp.Or(s.signs[node], Alive)
		if last == sign {
			continue
		}
		s.signals.Judged = append(s.signals.Judged, [2]PeerState{last, sign})
		switch {
		case last.isDead() && !sign.isDead():
			s.logger.Info("Peer answers again", "peer", node)
		case !last.isDead() && sign == Refused:
			s.logger.Info("Peer is dead", "peer", node, "reason",
				"the node refuses questions, so the speaker has ended")
		case !last.isDead() && sign == Silent:
			s.logger.Info("Peer is dead", "peer", node, "reason", "the node does not answer")
		}
	}
	var silent []string
	for node, sign := range signs {
		if sign.isDead() {
			silent = append(silent, node)
		}
	}
	slices.Sort(silent)
	if !slices.Equal(s.status.Silent, silent) {
		s.status.Silent, s.signals.StatusChanged = silent, true
	}
	s.signs, s.signals.Signs = signs, signs
}

func (s PeerState) isDead() bool { return s == Refused || s == Silent }
