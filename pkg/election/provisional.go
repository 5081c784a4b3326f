package election

import (
	"cmp"
	"maps"
	"slices"
)

// The API server often dies together with a holder. Then a successor takes the VIP provisionally. The successor
// binds the VIP first, and writes the Lease when the API server answers. The rules are those of package leaseless:
//
//   - Take. A VIP is vacant if its node is gone from the LAN. The candidates probe for it one after the other, in
//     the order in which a revocation would name them. A candidate with a quorum takes the VIP if nobody answers.
//     Otherwise the MAC address of the answer tells which node to watch from then on.
//   - Keep. The node keeps the VIP while it has a quorum, also if the holder in the Lease returns.
//   - Yield. Of two nodes that announce the VIP one stops: see State.resolveSplitBrain.
//
// All of this ends when the Lease names the node, or another living node.

// Provisional is the state of a VIP that its holder in the Lease does not serve.
type Provisional struct {
	// Holder is the holder in the Lease. Node is the last node known to serve the VIP, if any.
	Holder Identity
	Node   string
	// Vacant says that Node does not serve the VIP any more. Since is when the VIP became vacant, or when this
	// node took it.
	Vacant bool
	Since  Instant
	// Rank is this node's place in the order of successors.
	Rank int
	// ProbeAt is when to probe next; never while a probe runs. ProbedAt is the start of the last probe, and FreeAt
	// its end if nobody answered.
	ProbeAt, ProbedAt, FreeAt Instant
	// Missed says that Node left the last probe unanswered.
	Missed bool
	// ConflictFrom and ConflictAt are the first and the last of a series of announcements by other hosts, while this
	// node serves the VIP (split brain).
	ConflictFrom, ConflictAt Instant
}

// servedBy reports whether a node serves the VIP.
func (p Provisional) servedBy(node string) bool { return p.Node == node && !p.Vacant }

// mayHoldProvisionally reports whether the speaker's settings allow VIPs without a Lease.
func (d *decider) mayHoldProvisionally() bool {
	return d.view.Policy == Hold && d.view.Registered && d.view.Liveness != nil
}

// nodeOf returns the node that serves a VIP or served it last.
func (d *decider) nodeOf(vip string) string {
	if p, known := d.view.Provisional[vip]; known {
		return p.Node
	}
	return d.view.Leases[vip].Holder.Node
}

// watchSuspects finds the further peers to watch: provisional holders, and silent holders of VIPs that this node
// may hold. Only three nodes watch a holder at all times, and any candidate may be its successor.
func (d *decider) watchSuspects() {
	if !d.mayHoldProvisionally() {
		return
	}
	suspected := func(node string) bool {
		at := d.view.Liveness[node].suspectedFrom(d.timing)
		d.wakeAt(at)
		return d.now >= at
	}
	if len(d.view.Provisional) == 0 && !slices.ContainsFunc(slices.Collect(maps.Keys(d.holders)), suspected) {
		return
	}
	d.suspects = map[string]bool{}
	for _, vip := range d.view.VIPs {
		node := d.nodeOf(vip.Name)
		if d.suspects[node] || !d.view.Peers[node].isUnrevoked() {
			continue
		}
		if (node != d.view.Leases[vip.Name].Holder.Node || suspected(node)) && d.isCandidate(vip) {
			d.suspects[node] = true
		}
	}
}

// isGone reports whether a peer is silent, and nobody answers for its VIPs.
func (d *decider) isGone(node string) bool {
	silent := d.view.Liveness[node].silentFrom(d.timing)
	d.wakeAt(silent)
	return d.now >= silent && d.hasAnswered(d.view.Peers[node]) && d.goneFrom(node) != never && !d.keepsVIPsByLease(node)
}

// keepsVIPsByLease reports whether a silent peer keeps its VIPs by the Leases. Such a peer still renews its heartbeat,
// and this speaker reaches too few peers for a revocation. The peer must have renewed twice, because the watch may
// deliver one old renewal late.
func (d *decider) keepsVIPsByLease(node string) bool {
	peer := d.view.Peers[node]
	late := peer.VersionSeen.Add(d.timing.LateAfter)
	renews := peer.isUnrevoked() && peer.PreviousSeen > d.view.Liveness[node].silentFrom(d.timing) &&
		peer.VersionSeen.Sub(peer.PreviousSeen) > d.timing.RenewEvery/2
	if d.majority || !renews || d.now >= late {
		return false
	}
	d.wakeAt(late)
	return true
}

// provisionalPermit returns until when the node may serve VIPs without a Lease. A speaker that lacks the API server
// while a peer has it misses what the Leases decide, so its permit ends before the permit from its last renewal could.
func (d *decider) provisionalPermit() Instant {
	if d.view.LeftOutAt > 0 {
		return min(d.quorumEnds(), d.view.LeftOutAt.Add(d.timing.HoldFor-d.timing.TSelf))
	}
	return d.quorumEnds()
}

// followProvisional brings the provisional state of each VIP up to date.
func (d *decider) followProvisional() {
	if !d.mayHoldProvisionally() {
		return
	}
	d.gone = map[string]bool{}
	for node := range d.suspects {
		if d.isGone(node) {
			d.gone[node] = true
		}
	}
	_, holds := d.holders[d.view.Self.Node]
	if len(d.view.Provisional) == 0 && len(d.gone) == 0 && (!holds || d.hasPermit()) {
		return
	}
	d.out.Provisional = map[string]Provisional{}
	var vacated []VIP
	for _, vip := range d.view.VIPs {
		p, applies := d.provisionalOf(vip)
		if !applies {
			continue
		}
		if !p.Vacant && d.isUnserved(p) {
			p = Provisional{Holder: p.Holder, Node: p.Node, Vacant: true, Since: d.now}
			vacated = append(vacated, vip)
		}
		d.out.Provisional[vip.Name] = p
	}
	d.rankSuccessors(vacated)
	for _, vip := range d.view.VIPs {
		if p, known := d.out.Provisional[vip.Name]; known {
			d.out.Provisional[vip.Name] = d.advanceProvisional(vip.Name, p)
		}
	}
}

// provisionalOf returns the state of a VIP, and false if the Lease alone decides.
func (d *decider) provisionalOf(vip VIP) (Provisional, bool) {
	holder, self := d.view.Leases[vip.Name].Holder, d.view.Self
	p, known := d.view.Provisional[vip.Name]
	if !known {
		// A successor may learn of its succession while its own renewals get no answer.
		lapsed := holder == self && !d.hasPermit() && !d.isGivenUp(vip)
		p = Provisional{Holder: holder, Node: holder.Node, ProbeAt: never}
		return p, (lapsed || d.gone[holder.Node]) && d.isCandidate(vip)
	}
	moved := holder != p.Holder && holder.Node != "" && holder.Node != self.Node && !d.gone[holder.Node]
	p.Holder = holder
	if p.Vacant && d.peerAnswers(d.view.Liveness[p.Node]) {
		p.Vacant = false
		p.ProbeAt = d.now.Add(d.timing.TSelf)
		p.FreeAt = 0
	}
	switch {
	case moved, !d.isCandidate(vip), d.keepsVIPsByLease(holder.Node):
		return p, false
	case holder != self:
		return p, holder.Node == self.Node || !p.servedBy(holder.Node)
	case p.Vacant || p.Node == self.Node:
		return p, !d.hasFreshRenewal()
	}
	// After an outage the provisional holder gets the time to lose one request, and to write the Lease.
	waited := d.view.ResumedAt.Add(2 * d.timing.TSelf)
	d.wakeAt(waited)
	// A slow renewal may succeed after a later request has failed. The outage then ends with the next renewal.
	resumed := d.hasFreshRenewal() && d.view.FailedAt <= d.view.RenewedAt
	return p, !resumed || d.now < waited
}

// isUnserved reports whether the last known node of a VIP does not serve it any more.
func (d *decider) isUnserved(p Provisional) bool {
	if p.Node == d.view.Self.Node {
		return d.now >= d.view.ProvisionalUntil || p.Since == 0
	}
	return d.gone[p.Node] || p.Node == ""
}

// rankSuccessors finds this node's place among the successors of VIPs that have just become vacant. The order is
// that of a revocation, so that the VIPs stay where they are when the Leases follow.
func (d *decider) rankSuccessors(vacated []VIP) {
	if len(vacated) == 0 {
		return
	}
	self := d.view.Self.Node
	living := maps.Clone(d.working)
	maps.DeleteFunc(living, func(node string, _ bool) bool {
		return d.now >= d.view.Liveness[node].silentFrom(d.timing)
	})
	living[self] = true
	place := newPlacement(d.view.VIPs, living, nil)
	for _, vip := range d.view.VIPs {
		if node := d.nodeOf(vip.Name); living[node] {
			place.add(node)
		}
	}
	for _, vip := range vacated {
		p := d.out.Provisional[vip.Name]
		if p.Node != self {
			p.Rank = slices.Index(place.assign(vip), self)
		}
		if p.Node == "" { // only probes were unanswered, and no node has been silent yet
			p.Rank++
		}
		// The third and all later successors probe together at first, only to learn who has the VIP.
		p.ProbeAt = d.successorTurn(p.Since, min(p.Rank, 2))
		d.out.Provisional[vip.Name] = p
	}
}

// successorTurn returns when a successor of some rank may probe for a vacant VIP and take it. Usually the revocation
// arrives before the first successor has ended its probe.
func (d *decider) successorTurn(vacant Instant, rank int) Instant {
	return vacant.Add(d.timing.RevokeDelay) + Instant(rank)*Instant(d.timing.RankDelay)
}

// advanceProvisional probes for a VIP, takes it, or keeps it.
func (d *decider) advanceProvisional(vip string, p Provisional) Provisional {
	until := d.provisionalPermit()
	switch {
	case p.servedBy(d.view.Self.Node):
	case d.view.Stopping:
		return p
	case d.mayTake(p) && d.now < until:
		p = Provisional{Holder: p.Holder, Node: d.view.Self.Node, Since: d.now, ProbeAt: never}
	default:
		return d.probeIfDue(vip, p)
	}
	d.out.ProvisionalUntil = max(until, d.view.ProvisionalUntil)
	d.wakeAt(d.out.ProvisionalUntil)
	return p
}

// mayTake reports whether nobody answered for a vacant VIP a moment ago, in this node's turn. The quorum must be
// newer than the start of the probe: otherwise the node may have been cut off meanwhile.
func (d *decider) mayTake(p Provisional) bool {
	return p.Vacant && p.FreeAt > 0 && d.now < p.FreeAt.Add(d.timing.Silence) &&
		p.ProbedAt >= d.successorTurn(p.Since, p.Rank) && d.quorumAt >= p.ProbedAt
}

// probeIfDue starts the next probe for a VIP when it is due.
func (d *decider) probeIfDue(vip string, p Provisional) Provisional {
	if p.Vacant {
		d.quorumWanted = max(d.quorumWanted, p.Since, p.ProbedAt)
	}
	if p.FreeAt > 0 {
		p.ProbeAt = max(p.FreeAt.Add(d.timing.Silence), d.successorTurn(p.Since, p.Rank))
	}
	d.wakeAt(p.ProbeAt)
	fresh := max(p.Since, d.now.Add(-2*d.timing.ProbeEvery))
	if d.now < p.ProbeAt || d.quorumAt < fresh || d.now >= d.provisionalPermit() {
		return p
	}
	d.out.Probe = append(d.out.Probe, vip)
	d.quorumWanted = d.now
	p.ProbeAt = never
	p.ProbedAt = d.now
	p.FreeAt = 0
	return p
}

// holdsProvisionally reports whether the node serves a VIP without a permit from the Leases.
func (d *decider) holdsProvisionally(vip string) bool {
	return d.out.Provisional[vip].servedBy(d.view.Self.Node) && d.now < d.out.ProvisionalUntil
}

// endsProvisional reports whether the node has served a VIP provisionally until now, and the Lease names another
// node. The node then serves as after a handover.
func (d *decider) endsProvisional(vip string) bool {
	_, goesOn := d.out.Provisional[vip]
	self := d.view.Self.Node
	return !goesOn && d.view.Provisional[vip].servedBy(self) && d.view.Leases[vip].Holder.Node != self
}

// provisionalHolders returns the living nodes that serve VIPs provisionally, by VIP.
func (d *decider) provisionalHolders() map[string]string {
	nodes := map[string]string{}
	for vip, p := range d.out.Provisional {
		if !p.Vacant && (p.Node == d.view.Self.Node || d.peerAnswers(d.view.Liveness[p.Node])) {
			nodes[vip] = p.Node
		}
	}
	return nodes
}

// recordProvisional writes the holder Leases of provisional VIPs whose old holder has returned. A holder that stays
// dead is revoked instead, with this node as successor.
func (d *decider) recordProvisional() {
	if !d.hasFreshRenewal() || len(d.out.Provisional) == 0 {
		return
	}
	for _, vip := range d.view.VIPs {
		if !d.holdsProvisionally(vip.Name) {
			continue
		}
		node, held := d.holderOf(vip.Name)
		if held && d.peerAnswers(d.view.Liveness[node]) {
			reason := "node " + node + " was gone from the LAN while the API server did not answer"
			d.out.Acquire = append(d.out.Acquire, Move{VIP: vip.Name, To: d.view.Self, Reason: reason})
		}
	}
}

// peersToWatch returns the peers whose silence the node should notice at once, sorted.
func (d *decider) peersToWatch() []string {
	all := slices.AppendSeq(slices.Clone(d.watchedHolders), maps.Keys(d.suspects))
	slices.SortFunc(all, cmp.Compare)
	return slices.Compact(all)
}
