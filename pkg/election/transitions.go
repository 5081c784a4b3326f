package election

import (
	"cmp"
	"slices"
	"time"
)

// transition takes the state of one VIP from one decision to the next.
type transition struct {
	*decider
	VIPState
	vip   *VIP
	lease HolderLease
}

func (t *transition) enter(phase Phase, other string) {
	if t.Phase != phase || t.Other != other {
		t.VIPState = VIPState{Phase: phase, Since: t.now, Other: other, Holder: t.lease.Holder, Rank: t.Rank, Probe: t.Probe}
		t.wakeAt(t.now.Add(time.Millisecond)) // for the rules of the new phase
	}
}

// advance asks the Lease first. If the Lease does not decide, the link does.
func (t *transition) advance() {
	if t.Phase.serves() && t.now >= t.view.PermitUntil {
		t.expire()
	}
	if !t.Phase.serves() && t.Phase != Standby && (t.Holder != t.lease.Holder || t.mustLeave(*t.vip)) {
		t.enter(Standby, "")
	}
	switch {
	case t.cannotServe():
		t.enter(Standby, "")
	case t.isPassedOn():
		t.enter(Leaving, "")
	case t.hasLease() && t.hasFreshRenewal() && !t.awaitsProvisionalHolder():
		t.followLease()
	default:
		t.followLink()
	}
}

func (t *transition) followLease() {
	if t.isDeaf() {
		t.enter(Doubting, "")
	} else {
		t.enter(Announcing, "")
	}
}

// expire handles a VIP that the kernel has removed, because the process stood still. Another node may have it by now.
func (t *transition) expire() {
	if t.Phase == Leaving || t.Holder != t.lease.Holder {
		t.enter(Standby, "")
	} else {
		t.vacate(t.view.Self.Node)
	}
}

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

// hasLease reports whether the Lease names the speaker, and no unanswered write may have changed that.
func (t *transition) hasLease() bool {
	return t.isNamed() && !t.isGivenUp(*t.vip) && !t.isHandedOver(*t.vip)
}

func (t *transition) isNamed() bool { return t.view.Registered && t.lease.Holder == t.view.Self }

// cannotServe reports whether the node lets go at once, with or without a successor.
func (t *transition) cannotServe() bool {
	switch {
	case !t.view.Settled, t.vip.LinkDown, len(t.vip.Candidates) == 0, t.view.Stopping && t.view.writesFail():
		return true
	case !t.hasFreshRenewal():
		return t.view.Policy != Hold && t.Phase.serves()
	}
	return t.isNamed() && t.mustLeave(*t.vip) && !t.moving[t.vip.Name] && !t.out.HearsNobody
}

// isPassedOn reports whether the Leases give the VIP from this node to another.
func (t *transition) isPassedOn() bool {
	holder := t.lease.Holder
	switch {
	case t.moving[t.vip.Name]:
		return t.hasFreshRenewal() || t.Phase.serves() && t.renewalsTimeOut()
	case !t.Phase.serves() || t.Phase == Leaving || t.isNamed():
		return false
	}
	moved := holder != t.Holder && holder.Node != "" && holder.Node != t.view.Self.Node
	return moved || t.view.Policy != Hold || t.hasFreshRenewal() && (t.stillRenews(holder.Node) || t.mustLeave(*t.vip))
}

// awaitsProvisionalHolder gives the node that took over during an outage the time to write the Lease. So the VIP moves
// only once. A node that is no candidate, has handed the VIP over, or exchanges no liveness messages with this one is about
// to let go, and is no reason to wait.
func (t *transition) awaitsProvisionalHolder() bool {
	if t.Phase != Elsewhere || !slices.Contains(t.vip.Candidates, t.Other) || t.isSuspect(t.Other) {
		return false
	}
	if t.Other == t.lease.Author.Node && t.Since < t.lease.Seen.Add(t.timing.HandOverMax) {
		return false
	}
	return t.view.writesFail() || !t.isPast(t.view.ResumedAt.Add(t.timing.HoldFor))
}

// fromStandby notices that the holder in the Lease does not serve the VIP.
func (t *transition) fromStandby() {
	node := t.lease.Holder.Node
	unserved := node == t.view.Self.Node
	if t.view.writesFail() && t.lease.Seen > 0 { // also a Lease that was deleted, which a full etcd permits
		_, held := t.holderOf(t.vip.Name)
		unserved = unserved || !held
	}
	if (unserved || t.isGone(node)) && !t.mustLeave(*t.vip) {
		t.vacate(node)
	}
}

// isGone reports whether a node is gone altogether, or from the link of the VIP.
func (t *transition) isGone(node string) bool {
	return t.gone[node] || t.vip.SeparateLink && t.isOffLink(NodeLink{node, t.vip.Link})
}

func (t *transition) vacate(last string) {
	t.enter(Vacant, last)
	t.Rank = t.successorRank(*t.vip, last)
	t.hearsSince(t.now)
}

// fromVacant takes the VIP if nobody answers for it in this node's turn. Usually a revocation comes first.
func (t *transition) fromVacant() {
	if rival, heard := t.rival(); heard {
		t.enter(Elsewhere, rival)
		return
	}
	if (t.view.ReturnedAt > t.Since && t.peerAnswers(t.Other) || t.stillRenews(t.Other)) && !t.isGone(t.Other) {
		t.enter(Elsewhere, t.Other)
		return
	}
	if !t.hearsSince(t.Since) || !t.hearsLately() {
		t.TurnsFrom = 0
		if t.view.Policy == Hold && t.Other == t.view.Self.Node && t.isPast(t.Since.Add(t.timing.RenewEvery)) {
			t.enter(Doubting, "") // the link may have no witness
		}
		return
	}
	t.TurnsFrom = cmp.Or(t.TurnsFrom, t.lastHeard())
	turn := func(rank int) Instant {
		return t.TurnsFrom.Add(t.timing.RevokeDelay + time.Duration(rank)*t.timing.RankDelay)
	}
	switch {
	case !t.hasProbed(turn(min(t.Rank, 2))): // later successors also probe early, to learn whom to watch
	case t.Probe.Answered:
		t.enter(Elsewhere, t.Probe.By)
	case !t.isFree(turn(t.Rank)):
	case t.view.Policy == Hold:
		t.enter(Announcing, "")
	case t.isGone(t.Other) && t.mayClaimLease():
		t.claimLease()
	}
}

// fromElsewhere watches the host that serves the VIP. It may stop without falling silent, so the node repeats its
// probe, with growing pauses.
func (t *transition) fromElsewhere() {
	pause := min(max(t.Probe.EndedAt.Sub(t.Since), t.timing.RenewEvery), t.timing.HoldFor) * time.Duration(max(t.Rank, 1))
	probed := t.Probe.StartedAt > t.Since && !t.Probe.Running
	switch {
	case t.Other != "" && t.Other == t.lease.Holder.Node && !t.view.writesFail():
		t.enter(Standby, "")
	case t.isGone(t.Other), probed && !t.Probe.Answered && !t.isSuspect(t.Other):
		t.vacate(t.Other)
	case probed && t.Probe.Answered && t.Probe.By != t.Other:
		t.enter(Elsewhere, t.Probe.By)
	default:
		t.hasProbed(max(t.Since, t.Probe.EndedAt).Add(pause))
	}
}

// fromAnnouncing keeps a VIP that no recent renewal confirms.
func (t *transition) fromAnnouncing() {
	switch rival, heard := t.rival(); {
	case heard && t.isWeakerThan(rival):
		t.enter(Yielding, rival)
	case heard:
		t.enter(Defending, rival)
	case t.view.RevokedAt > t.Since, !t.hearsLately() && !t.awaitsWitness():
		t.enter(Doubting, "")
	case t.mayClaimLease():
		if t.isFree(max(t.view.ResumedAt, t.view.ReturnedAt)) {
			t.claimLease()
		}
	case t.view.ReturnedAt > max(t.Since, t.view.RenewedAt):
		t.hasProbed(t.view.ReturnedAt) // the peer may have the VIP, too, and its next announcement is up to 30 s away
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
	return t.hasAPI(rival) && !t.hasFreshRenewal() || t.isOutrankedBy(rival)
}

func (t *transition) isOutrankedBy(rival string) bool {
	return rankedNodes(t.vip.Name, []string{t.view.Self.Node, rival})[0] == rival
}

// fromDefending yields after all if the other node does not. It may know a newer Lease.
func (t *transition) fromDefending() {
	probed := t.hasProbed(t.Since.Add(2 * t.timing.TSelf))
	switch {
	case t.isWeakerThan(t.Other), probed && t.Probe.Answered:
		t.enter(Yielding, t.Other)
	case probed:
		t.enter(Announcing, "")
	}
}

// fromDoubting finds out whether another node has taken over, as soon as the node hears anybody.
func (t *transition) fromDoubting() {
	if rival, heard := t.rival(); heard {
		t.enter(Yielding, rival)
	} else if t.hearsSince(t.Since) && t.hearsLately() && t.isFree(t.Since) {
		t.enter(Announcing, "")
	}
}

// fromYielding lets go when the neighbours know the other node, and only while that node answers. Both nodes may
// yield, so one of them waits longer.
func (t *transition) fromYielding() {
	ends := t.Since.Add(t.timing.HandOverMin)
	if !t.hasAPI(t.Other) && !t.isOutrankedBy(t.Other) {
		ends = ends.Add(t.timing.HandOverMin)
	}
	probed := t.Probe.StartedAt > t.Since && !t.Probe.Running
	switch {
	case probed && !t.Probe.Answered:
		t.enter(Doubting, "")
	case probed && t.Probe.StartedAt >= ends:
		t.enter(Elsewhere, t.Probe.By)
	default:
		t.hasProbed(min(ends, max(t.Since, t.Probe.StartedAt).Add(t.timing.WatchEvery)))
	}
}

// fromLeaving ends a handover. If the write got no answer, or the successor is gone, the link decides.
func (t *transition) fromLeaving() {
	switch {
	case t.isNamed():
		if t.view.writesFail() && t.isPast(max(t.Since, t.view.HandedOver[t.vip.Name]).Add(t.timing.HandOverMax)) {
			t.enter(Doubting, "")
		}
	case !t.isHandedOver(*t.vip):
		t.enter(Standby, "")
	case t.view.Policy == Hold && t.isGone(t.lease.Holder.Node) && !t.mustLeave(*t.vip) && t.hearsSince(t.Since):
		t.enter(Doubting, "")
	}
}

// mayClaimLease reports whether the node may take the Lease from a living holder. A dead holder is revoked instead.
// A holder that was never heard with this Lease may serve the other half of a split link. That holder keeps the
// Lease, or the halves would take the Lease from each other for ever.
func (t *transition) mayClaimLease() bool {
	node, held := t.holderOf(t.vip.Name)
	if !held || !t.hasFreshRenewal() || !t.peerAnswers(node) {
		return false
	}
	return !t.vip.SeparateLink || t.view.Watches[NodeLink{node, t.vip.Link}].HeardAt > t.lease.Seen ||
		t.view.Infos[node].Lacks(t.vip.Name)
}

func (t *transition) claimLease() {
	reason := "node " + t.lease.Holder.Node + " did not answer ARP or NDP for it"
	t.out.Acquire = append(t.out.Acquire, Move{VIP: t.vip.Name, To: t.view.Self, Reason: reason})
}
