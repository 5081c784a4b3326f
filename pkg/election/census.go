package election

import (
	"maps"
	"slices"
)

// census is what the liveness messages say about the peers as a whole. Its majority
// decides only how fast a speaker revokes and whom it names. No holder needs a majority.
type census struct {
	// answering counts the peers that answer in time. majority says that they and this speaker are more than half of
	// the living speakers that have ever answered.
	answering int
	majority  bool
	// probedAt is the start of the last answered probe. heardAt is the last answer of an unsuspected peer; never without
	// several peers.
	probedAt, heardAt Instant
	// aloneSince is when the last unrevoked peer fell silent. It is 0 without such peers, and while a peer or its kernel answers.
	aloneSince Instant
	silences   map[string]Instant // see silencesOfAllPeers
	// unreachable are the nodes that should get no VIP as long as other nodes can hold it.
	unreachable map[string]bool
}

func (d *decider) countPeers() (c census) {
	known := 0
	for node, peer := range d.view.Peers {
		liveness := d.view.Liveness[node]
		c.probedAt = max(c.probedAt, liveness.ProbeSentAt)
		if !peer.isUnrevoked() || d.now >= d.livesUntil(peer) || !d.view.hasAnswered(peer) {
			continue
		}
		known++
		if d.now < liveness.suspectedFrom(d.timing) {
			c.answering++
			c.heardAt = max(c.heardAt, liveness.HeardAt)
		}
	}
	c.majority = 2*(c.answering+1) > known+1
	if known < 2 { // no second peer could show that this node is on the LAN
		c.heardAt = never
	}
	c.silences = d.silencesOfAllPeers()
	for _, since := range c.silences {
		c.aloneSince = max(c.aloneSince, since)
	}
	c.unreachable = d.findUnreachable(c.majority)
	return c
}

// findUnreachable returns the silent peers if most peers answer. Otherwise the speaker's own node is cut off. A speaker
// also counts as cut off for a while after its epoch was revoked, because its peers may notice the failure first.
// A node that hears nobody on one of its links counts as cut off, too.
func (d *decider) findUnreachable(majority bool) map[string]bool {
	unreachable := map[string]bool{}
	noWitness := func(fault LinkFault) bool { return fault.NoWitness }
	if d.isWithin(suspectSelfFor, d.view.RevokedAt) || slices.ContainsFunc(d.view.LinkFaults, noWitness) {
		unreachable[d.view.Self.Node] = true
	}
	for node, liveness := range d.view.Liveness {
		switch silent := d.now >= liveness.silentFrom(d.timing); {
		case silent && !majority:
			unreachable[d.view.Self.Node] = true
		case silent, slices.ContainsFunc(d.view.Infos[node].LinkFaults, noWitness):
			unreachable[node] = true
		}
	}
	return unreachable
}

// hearsNobody reports whether the peers are silent through a fault of the network. The API server may run on this very
// node, so unchanged heartbeats prove nothing then. The peers are dead only if a witness answers. Even then
// several peers rarely die together: the switch may have isolated the node's port, or the management network has failed.
// So the node waits for IdleExpiry and for as long as a holder answers on its link. It can serve provisionally meanwhile.
func (d *decider) hearsNobody() bool {
	if !d.missesAllHolders() {
		return false
	}
	if d.lacksWitness(Uplink) {
		return true
	}
	serving := false
	for node := range d.peers.silences {
		serving = serving || d.view.Searches[node].Answered
	}
	return len(d.peers.silences) > 1 && (serving || d.fellSilentTogether(d.peers.silences))
}

// missesAllHolders reports whether no peer answers, and one of them holds a VIP.
func (d *decider) missesAllHolders() bool {
	for node := range d.peers.silences {
		if d.holders[node] > 0 {
			return true
		}
	}
	return false
}

// silencesOfAllPeers returns since when each unrevoked peer is silent, or nil if any of them or its kernel answers.
func (d *decider) silencesOfAllPeers() map[string]Instant {
	silences := map[string]Instant{}
	for node, liveness := range d.view.Liveness {
		peer := d.view.Peers[node]
		if !peer.isUnrevoked() || !d.view.hasAnswered(peer) {
			continue
		}
		if liveness.Refused || !d.isSuspect(node) {
			return nil
		}
		silences[node] = liveness.UnansweredAt
	}
	return silences
}

func (d *decider) fellSilentTogether(byNode map[string]Instant) bool {
	silences := slices.Sorted(maps.Values(byNode))
	last, before := silences[len(silences)-1], silences[len(silences)-2]
	return d.view.Policy == Hold && last < before.Add(togetherWithin) && d.now < last.Add(d.timing.IdleExpiry)
}

// stillRenews reports whether a silent holder lives by its heartbeat, while this node hears too few peers to know better.
// Beside a single silent peer that takes a renewal well after the silence began, because the watch may be late.
func (d *decider) stillRenews(node string) bool {
	peer := d.view.Peers[node]
	renewsInTime := peer.isUnrevoked() && peer.Steady && !d.isPast(d.lateFrom(node))
	if d.peers.majority || !renewsInTime {
		return false
	}
	return d.peers.heardAt == 0 || peer.VersionSeen > d.view.Liveness[node].unansweredFor(watchLag)
}
