package election

import (
	"cmp"
	"maps"
	"slices"
)

// This file collects the evidence about holders. failure_detection.go judges it.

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

// maxSearchVIPs is the number of VIPs in a search. One VIP may be unbound although the holder lives.
const maxSearchVIPs = 4

// watchersPerHolder is how many nodes watch each holder.
const watchersPerHolder = 3

// watchPeers watches the holders that the node would be among the first to revoke. Any candidate may be a successor,
// so it also watches the silent and the provisional holders of its VIPs, and finds out which of them are gone.
func (d *decider) watchPeers() {
	d.nearNodes = make(map[string][]string, len(d.holders))
	d.gone = map[string]bool{}
	watched := map[string]bool{}
	for _, vip := range d.view.VIPs {
		holder, node := d.view.Leases[vip.Name].Holder.Node, d.view.serverOf(vip.Name)
		if holder != "" && d.nearNodes[holder] == nil {
			d.nearNodes[holder] = vip.Candidates
		}
		if watched[node] || d.view.Liveness[node].HeardAt == 0 {
			continue
		}
		isDoubtful := node != holder || d.isSuspect(node)
		if isDoubtful && d.isCandidate(vip) {
			watched[node] = true
			d.gone[node] = d.servesNothing(node)
		}
	}
	for node := range d.holders {
		isLivingPeer := node != d.view.Self.Node && d.out.Alive[node]
		if isLivingPeer && d.revokeRank(node, watchersPerHolder) < watchersPerHolder {
			watched[node] = true
			d.reportIfMissed(node)
		}
	}
	d.out.WatchPeers = slices.Sorted(maps.Keys(watched))
	for _, node := range d.out.WatchPeers {
		d.requestSearch(node)
	}
	d.classifyPeers()
}

// reportIfMissed sends keepalives to all peers when a holder's reply is overdue. They name that holder.
func (d *decider) reportIfMissed(node string) {
	at := d.missedFrom(d.view.Liveness[node])
	d.wakeAt(at)
	if d.view.PeersProbedAt < at && d.isPast(at) {
		d.out.ProbePeers = true
		d.out.Missed = append(d.out.Missed, node)
	}
}

// requestSearch looks for the VIPs of a watched holder that does not answer.
func (d *decider) requestSearch(node string) {
	if link := d.unwitnessedLink(node); link != "" {
		d.requestWitness(link, d.view.Searches[node].FreeFrom)
	}
	at := d.nextSearch(node)
	d.wakeAt(at)
	if !d.isPast(at) {
		return
	}
	if vips := d.vipsToSearch(d.view.Peers[node].Identity); len(vips) > 0 {
		if d.out.Search == nil {
			d.out.Search = map[string][]string{}
		}
		d.out.Search[node] = vips
	}
}

// nextSearch returns when to look for the VIPs of a holder.
func (d *decider) nextSearch(node string) Instant {
	peer, liveness, last := d.view.Peers[node], d.view.Liveness[node], d.view.Searches[node]
	suspected := liveness.suspectedFrom(d.timing)
	if suspected == never || last.Running || d.goneFrom(node) != never {
		return never
	}
	// Around an outage no heartbeat expires, so an answer in an earlier epoch must do.
	outage := d.view.writesFail() || d.now < d.view.ResumedAt.Add(d.timing.HoldFor)
	if !outage && !d.view.hasAnswered(peer) {
		return never
	}
	isFirst := last.StartedAt < liveness.UnansweredAt
	ended := liveness.Refused && peer.Grace == 0
	soon, rarely := last.StartedAt.Add(d.timing.SearchEvery), last.StartedAt.Add(minProbePause)
	switch {
	case isFirst && ended: // its kernel answers, and a revocation needs no search
		return liveness.silentFrom(d.timing).Add(refusedFor)
	case isFirst:
		return suspected
	case peer.Grace > 0: // during a restart the kernel keeps the VIPs
		return rarely
	case last.Answered && d.now > liveness.unansweredFor(longSilence):
		return last.StartedAt.Add(d.timing.WatchEvery)
	case last.FreeAt == 0:
		// A host has answered, so the speaker is frozen or lacks CPU time. Once its heartbeat is late, its kernel soon
		// removes the VIPs. The answer may also have been the last announcement of a holder that does not receive.
		return min(max(soon, d.lateFrom(node)), rarely)
	}
	return soon
}

// vipsToSearch returns some VIPs of a holder that are on the LAN of this node.
func (d *decider) vipsToSearch(holder Identity) (vips []string) {
	for _, vip := range d.view.VIPs {
		has := d.view.Leases[vip.Name].Holder == holder || d.view.serverOf(vip.Name) == holder.Node
		isInReach := has && d.isCandidate(vip) && d.isPast(mayProbeFrom(vip))
		if isInReach && len(vips) < maxSearchVIPs {
			vips = append(vips, vip.Name)
		}
	}
	return vips
}

// startSearches records the searches that begin now, and forgets the searches for holders that answer again.
func (s *State) startSearches(now Instant, decision Decision) {
	maps.DeleteFunc(s.view.Searches, func(node string, last Search) bool {
		return !last.Running && s.view.Liveness[node].UnansweredAt == 0
	})
	for node := range decision.Search {
		last := s.view.Searches[node]
		ofEarlierSilence := last.FreeFrom < s.view.Liveness[node].UnansweredAt
		wasCutOff := !decision.CutOff && last.FreeFrom < s.view.CutOffAt
		if ofEarlierSilence || wasCutOff {
			last.FreeFrom, last.FreeAt = 0, 0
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
