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

// Witness is the state of the ARP or NDP probe that asks whether any other host of the LAN answers.
type Witness struct {
	// ProbedAt is the start of the last probe, and HeardAt that of the last probe with an answer.
	ProbedAt, HeardAt Instant
	Running           bool
}

// findQuorum finds when the speaker last had a quorum, and the lost peers.
func (d *decider) findQuorum() {
	if !d.mayHoldProvisionally() {
		return
	}
	// heard has, for each member, when the last probe that it answered was sent.
	heard := make([]Instant, 0, len(d.view.Peers)+1)
	heard = append(heard, d.now)
	var silent []string
	answering := 1
	for node, peer := range d.view.Peers {
		liveness := d.view.Liveness[node]
		answers := d.peerAnswers(liveness)
		switch {
		case !answers && !d.wasAlive(peer):
			continue
		case !answers && d.view.Lost[node]:
			d.markLost(node)
			continue
		case !answers:
			silent = append(silent, node)
		case d.now < liveness.suspectedFrom(d.timing):
			answering++
		}
		d.peerReturned = d.peerReturned || d.view.Lost[node]
		heard = append(heard, liveness.ProbeSentAt)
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
		if d.quorumAt >= d.view.Liveness[node].silentFrom(d.timing) {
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
	return peer.isUnrevoked() && d.view.RenewedAt < d.heartbeatExpiry(peer)
}

// quorumEnds returns how long the last quorum lets the node serve: as long as a late renewal would.
func (d *decider) quorumEnds() Instant {
	if d.quorumAt == 0 {
		return 0
	}
	return d.quorumAt.Add(d.timing.TTake * 9 / 10)
}

// refreshQuorum repeats the probes of the peers and of the witness, as long as the node's VIPs or its next takeover
// depend on them.
func (d *decider) refreshQuorum() {
	if len(d.out.Provisional) == 0 && !d.out.LacksAPI {
		return
	}
	// due reports whether a probe from some time ago must be repeated.
	due := func(asked Instant) bool {
		d.wakeAt(asked.Add(d.timing.ProbeEvery))
		return asked < d.quorumWanted || d.now >= asked.Add(d.timing.ProbeEvery)
	}
	if due(d.view.PeersProbedAt) {
		d.out.ProbePeers = true
		d.wakeAt(d.now.Add(d.timing.ProbeEvery))
	}
	if d.tied && !d.view.Witness.Running && due(d.view.Witness.ProbedAt) {
		d.out.Witness = d.witnessVIPs()
	}
	if d.quorumAt < d.quorumWanted && d.now < d.quorumWanted.Add(d.timing.ProbeEvery) {
		d.wakeAt(d.now.Add(d.timing.RevokeDelay / 2)) // a timely reply triggers no decision
	}
}

// witnessVIPs returns some VIPs on whose LAN to look for a witness.
func (d *decider) witnessVIPs() (vips []string) {
	for _, vip := range d.view.VIPs {
		_, concerned := d.out.Provisional[vip.Name]
		if len(vips) < maxSearchVIPs && (concerned || len(d.out.Provisional) == 0 && d.isHolder(vip.Name)) {
			vips = append(vips, vip.Name)
		}
	}
	return vips
}

// Witnessed handles the result of Step.Witness: whether another host of the LAN answered.
func (s *State) Witnessed(answered bool) {
	witness := &s.view.Witness
	witness.Running = false
	s.signals.Decide = true
	if answered {
		witness.HeardAt = witness.ProbedAt
	}
}
