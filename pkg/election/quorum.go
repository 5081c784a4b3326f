package election

import (
	"cmp"
	"slices"
)

// Without the API server a speaker must find out by itself whether its peers are dead, or whether its own
// node is cut off. It is not cut off while it has a quorum: more than half of the members answer, itself
// included. A tie is broken by a witness, which is any other host of the LAN that answers ARP or NDP.
//
// A peer that stays silent while the speaker has a quorum is lost, and no member until it answers again. So
// nodes may die one after the other, down to the last one. A node that loses most peers at once has no quorum.

// Witness is the question whether another host of the LAN answers.
type Witness struct {
	// AskedAt is the start of the last question, and HeardAt that of the last question with an answer.
	AskedAt, HeardAt Instant
	Running          bool
}

// findQuorum finds when the speaker last had a quorum, and the lost peers.
func (d *decider) findQuorum() {
	if !d.mayHoldProvisionally() {
		return
	}
	heard := append(make([]Instant, 0, len(d.view.Peers)+1), d.now) // of each member, the last question that it answered
	var silent []string
	answering := 1
	for node, peer := range d.view.Peers {
		reach := d.view.Reach[node]
		answers := d.answers(reach)
		switch {
		case !answers && !d.wasAlive(peer):
			continue
		case !answers && d.view.Lost[node]:
			d.markLost(node)
			continue
		case !answers:
			silent = append(silent, node)
		case d.now < reach.doubtedFrom(d.timing):
			answering++
		}
		d.peerReturned = d.peerReturned || d.view.Lost[node]
		heard = append(heard, reach.SaidAt)
	}
	slices.SortFunc(heard, func(a, b Instant) int { return cmp.Compare(b, a) })
	members := len(heard)
	switch {
	case members == 1:
		d.quorumAt = d.view.Witness.HeardAt
	case members%2 == 0:
		d.quorumAt = max(heard[members/2], min(heard[members/2-1], d.view.Witness.HeardAt))
	default:
		d.quorumAt = heard[members/2]
	}
	d.tied = 2*answering == members || members == 1 && len(d.out.Lost) > 0
	for _, node := range silent {
		if d.quorumAt >= d.view.Reach[node].silentFrom(d.timing) {
			d.markLost(node)
		}
	}
}

func (d *decider) markLost(node string) {
	if d.out.Lost == nil {
		d.out.Lost = map[string]bool{}
	}
	d.out.Lost[node] = true
}

// wasAlive reports whether a peer lived at the speaker's last renewal, as far as the Leases tell.
func (d *decider) wasAlive(peer Peer) bool {
	return peer.stands() && d.view.RenewedAt < d.heartbeatExpiry(peer)
}

// quorumEnds returns how long the last quorum lets the node serve: as long as a late renewal would.
func (d *decider) quorumEnds() Instant {
	if d.quorumAt == 0 {
		return 0
	}
	return d.quorumAt.Add(d.timing.TTake * 9 / 10)
}

// keepQuorum asks the peers and the witness, as long as the node's VIPs or its next takeover depend on them.
func (d *decider) keepQuorum() {
	if len(d.out.Provisional) == 0 && !d.out.LacksAPI {
		return
	}
	// due reports whether a question from some time ago must be repeated.
	due := func(asked Instant) bool {
		d.wakeAt(asked.Add(d.timing.AskEvery))
		return asked < d.quorumWanted || d.now >= asked.Add(d.timing.AskEvery)
	}
	if due(d.view.AskedAt) {
		d.out.AskPeers = true
		d.wakeAt(d.now.Add(d.timing.AskEvery))
	}
	if d.tied && !d.view.Witness.Running && due(d.view.Witness.AskedAt) {
		d.out.Witness = d.witnessVIPs()
	}
	if d.quorumAt < d.quorumWanted && d.now < d.quorumWanted.Add(d.timing.AskEvery) {
		d.wakeAt(d.now.Add(d.timing.RevokeDelay / 2)) // a prompt answer wakes nobody
	}
}

// witnessVIPs returns some VIPs on whose LAN to look for a witness.
func (d *decider) witnessVIPs() (vips []string) {
	for _, vip := range d.view.VIPs {
		_, concerned := d.out.Provisional[vip.Name]
		if len(vips) < searchMost && (concerned || len(d.out.Provisional) == 0 && d.isHolder(vip.Name)) {
			vips = append(vips, vip.Name)
		}
	}
	return vips
}

// Witnessed handles the result of Step.Witness: whether another host of the LAN answered.
func (s *State) Witnessed(answered bool) {
	witness := &s.view.Witness
	witness.Running, s.signals.Decide = false, true
	if answered {
		witness.HeardAt = witness.AskedAt
	}
}
