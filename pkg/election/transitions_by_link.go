package election

import (
	"cmp"
	"time"
)

func (t *transition) followLink() {
	switch t.Phase {
	case Standby:
		t.fromStandby()
	case Vacant:
		t.fromVacant()
	case Elsewhere:
		t.fromElsewhere()
	case Announcing:
		t.fromAnnouncing()
	case Defending:
		t.fromDefending()
	case Doubting:
		t.fromDoubting()
	case Yielding:
		t.fromYielding()
	case Leaving:
		t.fromLeaving()
	}
}

// fromStandby notices that the holder in the Lease does not serve the VIP.
func (t *transition) fromStandby() {
	if reason := t.whyUnserved(); reason != "" && !t.mustLeave(*t.vip) {
		t.vacate(t.lease.Holder.Node, reason)
	}
}

func (t *transition) whyUnserved() string {
	node := t.lease.Holder.Node
	if node == t.view.Self.Node {
		return "the Lease assigns the VIP to this node, but this node has not renewed its heartbeat recently"
	}
	if t.isGone(node) {
		return reasonGone
	}
	// A full etcd permits deletions. So a holder that shuts down can delete its Lease, and nobody can write a new one. A
	// VIP that never had a Lease has no clients yet, and waits for the API server (TestWhenAStandbyTakesAVIP).
	if t.view.writesFail() && t.lease.Seen > 0 {
		if _, held := t.holderOf(t.vip.Name); !held {
			return "no node holds the VIP, and writes to the API server are failing"
		}
	}
	return ""
}

// isGone reports whether a node is gone altogether, or from the link of the VIP.
func (t *transition) isGone(node string) bool {
	return t.gone[node] || t.isOffLink(NodeLink{node, t.vip.Link})
}

func (t *transition) vacate(last, reason string) {
	t.enter(Vacant, last, reason)
	t.rankSuccessors(last)
	t.requestContact(t.now)
}

// fromVacant takes the VIP if nobody answers for it in this node's turn. Usually a revocation comes first.
func (t *transition) fromVacant() {
	if rival, heard := t.rival(); heard {
		t.enter(Elsewhere, rival, reasonAnswered)
		return
	}
	// A node that is back may need a moment to answer for the VIP, so the standby only watches it. But its keepalives and
	// renewals do not help clients while it is missing on the link of the VIP (TestWhenAStandbyTakesAVIP).
	answersAgain := t.view.ReturnedAt > t.Since && t.peerAnswers(t.Other)
	if (answersAgain || t.stillRenews(t.Other)) && !t.isGone(t.Other) {
		t.enter(Elsewhere, t.Other, "the node that last held the VIP is back")
		return
	}
	t.requestContact(t.Since)
	t.keepContact()
	if t.hasContact() {
		t.awaitTurn()
		return
	}
	t.TurnsFrom = 0
	// The link may have no witness at all, so a node takes its own VIP back without one.
	if t.view.Policy == Hold && t.Other == t.view.Self.Node {
		due := t.Since.Add(contactEvery)
		t.wakeAt(due)
		if t.isPast(due) {
			t.enter(Doubting, "", reasonNoContact)
		}
	}
}

// awaitTurn probes for a vacant VIP after the earlier successors had their turns.
func (t *transition) awaitTurn() {
	t.TurnsFrom = cmp.Or(t.TurnsFrom, t.lastHeard())
	turn := func(rank int) Instant {
		return t.TurnsFrom.Add(t.timing.RevokeDelay + time.Duration(rank)*t.timing.RankDelay)
	}
	early := turn(min(t.Rank, 2)) // later successors also probe early, to learn whom to watch
	t.requestProbe(early)
	if t.probeSince(early) == probePending {
		return
	}
	// A stranger has answered, or the probe could not be sent. Neither makes a rival, and the node must not go on probing
	// at the pace of a failover (TestWhenAStandbyTakesAVIP).
	if t.Probe.Answered {
		t.enter(Elsewhere, t.Probe.By, reasonAnswered)
		return
	}
	t.requestFreeCheck(turn(t.Rank))
	if !t.isFreeSince(turn(t.Rank)) {
		return
	}
	if t.view.Policy == Hold {
		t.enter(Announcing, "", reasonFree)
	} else if t.isGone(t.Other) && t.mayClaimLease() {
		t.claimLease()
	}
}

// fromElsewhere watches the host that serves the VIP. It may stop without falling silent, so the node repeats its
// probe, with growing pauses.
func (t *transition) fromElsewhere() {
	isLeaseHolder := t.Other != "" && t.Other == t.lease.Holder.Node
	switch probe := t.probeOfPhase(); {
	case isLeaseHolder && !t.view.writesFail():
		// While writes work, the Lease tells when that holder lets go. In an outage only probes do
		// (TestAStandbyFollowsAProvisionalHolder).
		t.enter(Standby, "", "the node that the VIP's Lease names as holder is announcing the VIP")
	case t.isGone(t.Other):
		t.vacate(t.Other, reasonGone)
	case probe == probeUnanswered && !t.isSuspect(t.Other): // a search decides about a suspect
		t.vacate(t.Other, reasonFree)
	case probe == probeAnswered && t.Probe.By != t.Other:
		t.enter(Elsewhere, t.Probe.By, reasonAnswered)
	default:
		pause := min(max(t.Probe.EndedAt.Sub(t.Since), minProbePause), maxProbePause) * time.Duration(max(t.Rank, 1))
		t.requestProbe(max(t.Since, t.Probe.EndedAt).Add(pause))
	}
}

// fromAnnouncing keeps a VIP that no recent renewal confirms.
func (t *transition) fromAnnouncing() {
	if rival, heard := t.rival(); heard {
		t.meetRival(rival)
		return
	}
	// After a revocation any candidate may acquire the VIP, and gratuitous ARP would take the clients from it. The address
	// stays, because there may be no other candidate (TestWhenAHolderSendsNoGratuitousARP).
	if t.view.RevokedAt > t.Since {
		t.enter(Doubting, "", "another speaker marked this speaker as failed")
		return
	}
	t.keepContact()
	switch {
	case !t.hearsLately() && !t.awaitsWitness():
		t.enter(Doubting, "", reasonNoContact)
	case t.mayClaimLease():
		from := max(t.view.ResumedAt, t.view.ReturnedAt)
		t.requestFreeCheck(from)
		if t.isFreeSince(from) {
			t.claimLease()
		}
	case t.view.ReturnedAt > max(t.Since, t.view.RenewedAt):
		t.requestProbe(t.view.ReturnedAt) // the peer may have the VIP, too, and its next announcement is up to 30 s away
	}
	t.searchSuccessor()
}

func (t *transition) meetRival(rival string) {
	if t.isWeakerThan(rival) {
		t.enter(Yielding, rival, reasonBetterClaim)
	} else {
		t.enter(Defending, rival, "another node also has the VIP, but this node takes precedence")
	}
}

// isWeakerThan says which of two nodes in a split brain yields. It is the first of these:
//
//  1. the holder in the Lease, if it has no recent renewal, because the other node has taken over. This does not apply
//     if the other node is revoked and lacks the API server, because that node is the previous holder;
//  2. the node that faces a holder with the API server, or that alone lacks the API server;
//  3. of two provisional holders, the later in the VIP's order of nodes.
func (t *transition) isWeakerThan(rival string) bool {
	switch t.lease.Holder.Node {
	case t.view.Self.Node:
		peer, known := t.view.Peers[rival]
		return !known || peer.isUnrevoked() || t.hasAPI(rival)
	case rival:
		return t.hasAPI(rival)
	}
	aloneLacksAPI := t.hasAPI(rival) && !t.hasFreshRenewal()
	return aloneLacksAPI || t.isOutrankedBy(rival)
}

func (t *transition) isOutrankedBy(rival string) bool {
	return rankedNodes(t.vip.Name, []string{t.view.Self.Node, rival})[0] == rival
}

// fromDefending yields after all if the other node does not. It may know a newer Lease.
func (t *transition) fromDefending() {
	ends := t.Since.Add(defendFor)
	t.requestProbe(ends)
	switch probe := t.probeSince(ends); {
	case t.isWeakerThan(t.Other):
		t.enter(Yielding, t.Other, reasonBetterClaim)
	case probe == probeAnswered:
		t.enter(Yielding, t.Other, "another node also has the VIP and is not releasing it")
	case probe == probeUnanswered:
		t.enter(Announcing, "", reasonFree)
	}
}

// fromDoubting finds out whether another node has taken over, as soon as the node hears anybody.
func (t *transition) fromDoubting() {
	if rival, heard := t.rival(); heard {
		t.enter(Yielding, rival, reasonAnswered)
		return
	}
	t.requestContact(t.Since)
	t.keepContact()
	if !t.hasContact() {
		return
	}
	from := max(t.Since, t.vip.CarrierAt)
	t.requestFreeCheck(from)
	if t.isFreeSince(from) {
		t.enter(Announcing, "", reasonFree)
	}
}

// fromYielding lets go when the neighbours know the other node, and only while that node answers. Both nodes may
// yield, so one of them waits longer.
func (t *transition) fromYielding() {
	ends := t.Since.Add(t.timing.HandOverMin)
	if !t.hasAPI(t.Other) && !t.isOutrankedBy(t.Other) {
		ends = ends.Add(t.timing.HandOverMin)
	}
	switch probe := t.probeOfPhase(); {
	case probe == probeUnanswered:
		t.enter(Doubting, "", "the other node stopped answering ARP or NDP for the VIP")
	case probe == probeAnswered && t.Probe.StartedAt >= ends:
		t.enter(Elsewhere, t.Probe.By, reasonAnswered)
	default:
		t.requestProbe(min(ends, max(t.Since, t.Probe.StartedAt).Add(t.timing.WatchEvery)))
	}
}

// fromLeaving ends a handover. If the write got no answer, or the successor is gone, the link decides.
func (t *transition) fromLeaving() {
	if t.isNamed() {
		due := max(t.Since, t.view.HandedOver[t.vip.Name]).Add(t.timing.HandOverMax)
		t.wakeAt(due)
		// The API server has failed in the middle of the handover. The write may or may not have arrived, so the node asks the
		// link. Otherwise nobody would announce the VIP until the outage ends (TestHowAHandoverEnds).
		if t.view.writesFail() && t.isPast(due) {
			t.enter(Doubting, "", "the move of the VIP to another node could not be recorded in the API server")
		}
		return
	}
	if !t.isHandedOver(*t.vip) {
		t.enter(Standby, "", "the handover is complete")
		return
	}
	// If the successor dies during the handover, this node still has the VIP and its connections, and keeps them.
	mayStay := t.view.Policy == Hold && !t.mustLeave(*t.vip)
	if !mayStay || !t.isGone(t.lease.Holder.Node) {
		return
	}
	t.requestContact(t.Since)
	if t.hearsSince(t.Since) {
		t.enter(Doubting, "", "the node that should take over is not responding")
	}
}
