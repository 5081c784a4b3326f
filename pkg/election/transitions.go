package election

import (
	"cmp"
	"slices"
	"time"
)

// transition takes the state of one VIP from one decision to the next. This file has the rules of the Lease, and
// transitions_by_link.go those for a VIP about which the Lease does not decide. transitions_test.go has a row for
// each guard, which says what clients lose without it.
type transition struct {
	*decider
	VIPState
	vip   *VIP
	lease HolderLease
}

// enter changes the phase. other is VIPState.Other, and the log prints the reason.
func (t *transition) enter(phase Phase, other, reason string) {
	if t.Phase == phase && t.Other == other {
		return
	}
	t.out.Changes = append(t.out.Changes, PhaseChange{VIP: t.vip.Name, From: t.Phase, To: phase, Other: other, Reason: reason})
	t.VIPState = VIPState{Phase: phase, Since: t.now, Other: other, Holder: t.lease.Holder, Rank: t.Rank, Probe: t.Probe}
	t.wakeAt(t.now.Add(time.Millisecond)) // for the rules of the new phase
}

// advance asks the Lease first. If the Lease does not decide, the link does.
func (t *transition) advance() {
	if t.Phase.serves() && t.now >= t.view.PermitUntil {
		t.expire()
	}
	if t.Phase == Vacant || t.Phase == Elsewhere {
		t.endNeedlessWait()
	}
	if reason := t.whyCannotServe(); reason != "" {
		t.enter(Standby, "", reason)
		return
	}
	if reason := t.whyPassedOn(); reason != "" {
		t.leave(reason)
		return
	}
	// A VIP that has a successor already must not be kept for the return of the carrier (TestAHolderWithoutACarrier).
	if t.vip.NoCarrier && t.Phase != Leaving {
		t.awaitCarrier()
		return
	}
	if t.hasConfirmedLease() && !t.awaitsProvisionalHolder() {
		t.followLease()
		return
	}
	t.followLink()
}

// leave serves on while neighbours may still use this node. After a lost carrier they know only the successor, and an
// answer of this node would draw some of them back (TestAHolderWithoutACarrier).
func (t *transition) leave(reason string) {
	if reason == reasonLease && t.hasNoClients() {
		t.enter(Standby, "", reason)
	} else {
		t.enter(Leaving, "", reason)
	}
}

// expire handles a VIP after the process stood still. Another node may have it by now, and the kernel has removed it unless
// it is long-lived.
func (t *transition) expire() {
	const reason = "the speaker could not confirm in time that it still holds the VIP"
	switch {
	case t.Phase == Leaving || t.Holder != t.lease.Holder:
		t.enter(Standby, "", reason)
	case t.isLongLived():
		t.enter(Doubting, "", reason)
	default:
		t.vacate(t.view.Self.Node, reason)
	}
}

// isLongLived reports whether the VIP shall outlast a stall of the speaker. A short lifetime only makes room for a successor.
func (t *transition) isLongLived() bool { return t.vip.OnlyCandidate && t.view.Policy == Hold }

// endNeedlessWait stops looking after a VIP that the node does not serve.
func (t *transition) endNeedlessWait() {
	// The new holder needs a moment to bind. A standby that went on probing would find the VIP free, and bind it, too
	// (TestWhenTheLeaseMovesAVIP).
	if t.Holder != t.lease.Holder {
		t.enter(Standby, "", "the Lease has a new holder")
	} else if t.mustLeave(*t.vip) {
		t.enter(Standby, "", t.leaveReason())
	}
}

func (t *transition) followLease() {
	if t.peers.aloneSince > 0 {
		t.requestWitness(Uplink, 0)
		if t.lacksWitness(Uplink) {
			t.keepContact()
		}
	}
	if t.receivesNothing() {
		t.enter(Doubting, "", reasonNoContact)
	} else {
		t.enter(Announcing, "", reasonLease)
	}
}

// hasConfirmedLease reports whether the Lease names the speaker, and a recent renewal shows that this is still so.
//
// A renewal counts for 3 s, but the peers take over within a second of a lost carrier. If the carrier returns in
// between, the watch has not brought that news yet. Gratuitous ARP would then take the clients from the successor, and
// break their connections a second time. So only a renewal from after the return counts
// (script night-carrier-returns-in-outage).
func (t *transition) hasConfirmedLease() bool {
	return t.hasLease() && t.hasFreshRenewal() && t.view.RenewedAt >= t.vip.CarrierAt
}

// hasLease reports whether the Lease names the speaker, and no unanswered write may have changed that.
func (t *transition) hasLease() bool {
	return t.isNamed() && !t.isGivenUp(*t.vip) && !t.isHandedOver(*t.vip)
}

func (t *transition) isNamed() bool { return t.view.Registered && t.lease.Holder == t.view.Self }

// whyCannotServe returns why the node lets go at once, with or without a successor, or "".
func (t *transition) whyCannotServe() string {
	switch {
	case !t.view.Settled:
		return "the speaker has not joined the election"
	case t.vip.LinkDown:
		return "this node has no usable interface for the VIP"
	case t.vip.NoCarrier && !t.awaitsCarrier(*t.vip):
		return reasonNoCarrier
	case len(t.vip.Candidates) == 0 && !t.vip.NoCarrier:
		// A restart of the switch also leaves no candidate, but all return together (script night-data-carrier-bounces).
		return cmp.Or(t.vip.LeaveReason, "no node is eligible to hold the VIP")
	case t.view.Stopping && t.view.writesFail():
		// No Lease can name a successor, and a standby takes over only when this kernel stops answering (TestWhenANodeLetsGo).
		return "the speaker is stopping, and cannot hand the VIP over without the API server"
	}
	if !t.hasFreshRenewal() {
		if t.view.Policy != Hold && t.Phase.serves() {
			return "this speaker could not renew its heartbeat Lease, and --on-api-outage is Release"
		}
		return ""
	}
	// A node that hears nobody cannot know that there is no successor.
	lacksSuccessor := !t.moving[t.vip.Name] && !t.out.HearsNobody
	if t.isNamed() && t.mustLeave(*t.vip) && lacksSuccessor {
		return t.leaveReason()
	}
	return ""
}

// leaveReason says why the node may not keep the VIP.
func (t *transition) leaveReason() string {
	if t.view.Stopping {
		return "the speaker is stopping"
	}
	if t.mustMove(*t.vip) {
		return cmp.Or(t.vip.MoveReason, "a user requested the move")
	}
	return cmp.Or(t.vip.LeaveReason, "this node cannot announce the VIP")
}

// whyPassedOn returns why the Leases give the VIP from this node to another, or "".
func (t *transition) whyPassedOn() string {
	if t.moving[t.vip.Name] {
		// Leaving ends the gratuitous ARP. During an outage no successor would send any in its place, so a cordoned holder
		// goes on as before until it can write (TestWhenTheLeaseMovesAVIP).
		if t.hasFreshRenewal() || (t.Phase.serves() && t.renewalsTimeOut()) {
			return t.leaveReason()
		}
		return ""
	}
	if !t.Phase.serves() || t.Phase == Leaving || t.isNamed() {
		return ""
	}
	holder := t.lease.Holder
	namesPeer := holder.Node != "" && holder.Node != t.view.Self.Node
	switch {
	case namesPeer && holder != t.Holder:
		return reasonLease
	case t.view.Policy != Hold:
		return "the Lease does not assign the VIP to this speaker, and --on-api-outage is Release"
	case !t.hasFreshRenewal(): // without the API server only the link ends a provisional hold
		return ""
	case t.stillRenews(holder.Node):
		// This node took over because it heard nobody, but the holder lives. So this node is the isolated one.
		return "the node that the VIP's Lease names as holder is still renewing its heartbeat"
	case t.mustLeave(*t.vip):
		return t.leaveReason()
	}
	return ""
}

// awaitsProvisionalHolder gives the node that took over during an outage the time to write the Lease. So the VIP moves
// only once. A node that is no candidate, has handed the VIP over, or exchanges no liveness messages with this one is about
// to let go, and is no reason to wait.
func (t *transition) awaitsProvisionalHolder() bool {
	if t.Phase != Elsewhere || !slices.Contains(t.vip.Candidates, t.Other) || t.isSuspect(t.Other) {
		return false
	}
	hasHandedOver := t.Other == t.lease.Author.Node && t.Since < t.lease.Seen.Add(t.timing.HandOverMax)
	if hasHandedOver && !t.lease.Outdated {
		return false
	}
	return t.view.writesFail() || !t.isPast(t.view.ResumedAt.Add(t.timing.HoldFor))
}

// mayClaimLease reports whether the node may take the Lease from a living holder. A dead holder is revoked instead.
// A holder that was never heard with this Lease may serve the other half of a split link. That holder keeps the
// Lease, or the halves would take the Lease from each other for ever.
func (t *transition) mayClaimLease() bool {
	node, held := t.holderOf(t.vip.Name)
	if !held || !t.hasFreshRenewal() {
		return false
	}
	// The node in a restored Lease has long given the VIP up, whether or not it answers
	// (TestWhenAProvisionalHolderClaimsTheLease).
	if t.lease.Outdated {
		return true
	}
	if !t.peerAnswers(node) {
		return false
	}
	wasHeard := t.view.Watches[NodeLink{node, t.vip.Link}].HeardAt > t.lease.Seen
	return !t.vip.SeparateLink || wasHeard || t.view.Infos[node].Lacks(t.vip.Name)
}

func (t *transition) claimLease() {
	reason := "node " + t.lease.Holder.Node + " did not answer ARP or NDP for it"
	if t.lease.Outdated {
		reason = "etcd was restored from a backup that was taken before the VIP moved"
	}
	t.out.Acquire = append(t.out.Acquire, Move{VIP: t.vip.Name, To: t.view.Self, Reason: reason})
}
