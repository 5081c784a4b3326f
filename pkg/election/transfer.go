package election

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election/leasefmt"
)

// This file handles transfers (planned moves), during which the VIP is always served. The node that holds the VIP
// writes the name of another eligible, live node into the VIP's Lease. The old holder then keeps serving the VIP,
// without gratuitous ARP, until the ARP and NDP caches of all neighbours point to the new holder.

// shouldMoveToRequestedNode reports whether this node should now move a VIP to the node VIP.MoveTo. A user or the
// speaker itself must have requested the move, and the target node must be able to take the VIP.
func (d *decider) shouldMoveToRequestedNode(vip VIP) bool {
	to := vip.MoveTo
	if to == "" || to == d.view.Self.Node || !slices.Contains(vip.Candidates, to) {
		return false
	}
	if vip.MoveReason != "" && !d.mayMoveVIPForDeadBackends(vip) {
		return false
	}
	return d.nodesWithRunningSpeaker[to] && !d.peerReachability.unreachableNodes[to] && d.view.Peers[to].Epoch != ""
}

// awaitsOwnCandidacy reports whether a VIP has just been transferred to this node, which does not yet see itself as a
// candidate. The old holder may have learned of a new pod first. If this node passed the VIP on or gave it up, the next
// holder would not know which node has the open connections.
func (d *decider) awaitsOwnCandidacy(vip VIP) bool {
	if d.view.Stopping || vip.LinkDown || vip.NoCarrier {
		return false
	}
	if d.thisNodeIsCandidate(vip) || d.view.States[vip.Name].Phase.servesTraffic() {
		return false
	}

	lease := d.view.Leases[vip.Name]
	giver := lease.GivenBy
	if lease.Holder != lease.StoredHolder { // one write has transferred many VIPs
		giver = lease.StoredHolder.Node
	}
	return giver != d.view.Self.Node && d.view.Peers[giver].Epoch != "" && d.happenedWithin(candidacyLag, lease.SeenAt)
}

// renewalsAreStoredButUnacknowledged reports whether all of these are true:
//
//   - The API server stores this node's Lease renewals.
//   - The responses to those renewals have timed out for longer than LeaseDuration.
//   - Some peer can write to the API server normally.
//
// A transfer normally needs a recently acknowledged renewal. This situation is an exception, because the peers see the
// renewals and so never take over this node's VIPs by themselves.
//
// With the policy Release the transfer is required, because that policy forbids serving VIPs without acknowledged
// renewals.
func (d *decider) renewalsAreStoredButUnacknowledged() bool {
	lost := d.view.RenewalResponseLostAt
	return lost > d.view.RenewedAt.Add(d.timing.LeaseDuration) && d.now < lost.Add(d.timing.LeaseDuration) && d.anyPeerCanWriteToAPI()
}

// requestTransfer requests the transfer of one of this node's VIPs to the best other candidate. All other candidates
// may be restarting, or unreachable on the VIP's link. In that case this node keeps serving the VIP and waits for them,
// unless its own speaker is stopping.
func (d *decider) requestTransfer(vip VIP, vipPlacement *vipPlacer) {
	others := vip.withoutCandidate(d.view.Self.Node)
	cause := vip.LeaveReason
	switch {
	case d.shouldMoveToRequestedNode(vip):
		others.Candidates = []string{vip.MoveTo}
		cause = cmp.Or(vip.MoveReason, "a move was requested to "+vip.MoveTo)
	case d.view.Stopping:
		cause = "its speaker stopped"
	case vip.NoCarrier:
		others = d.withoutNodesJoinedSinceCarrierLoss(others)
		cause = "its interface " + vip.Link + " had no carrier"
	case d.thisNodeIsCandidate(vip):
		cause = "the API server responded too slowly to its speaker"
	}

	order := vipPlacement.assignVIPToNode(d.withoutNodesUnreachableOnLink(others))
	if len(order) == 0 {
		restarts := func(node string) bool { return d.decision.Alive[node] }
		d.vipsToTransfer[vip.Name] = !d.view.Stopping && !d.thisNodeIsCandidate(vip) && slices.ContainsFunc(others.Candidates, restarts)
		return
	}

	d.vipsToTransfer[vip.Name] = true
	if (d.heartbeatRenewedWithinDeadline() || d.renewalsAreStoredButUnacknowledged()) && !d.holderSeemsCutOff(order[0]) {
		reason := fmt.Sprintf("node %s handed it over: %s", d.view.Self.Node, cause)
		to := d.view.Peers[order[0]].Identity
		d.decision.Transfer = append(d.decision.Transfer, leasefmt.Move{VIP: vip.Name, To: to, Reason: reason})
	}
}

// holderSeemsCutOff reports whether a node that holds VIPs neither answers keepalives nor renews its heartbeat Lease.
// No VIP is transferred to such a node, because the node would not see the change of the VIP's Lease.
func (d *decider) holderSeemsCutOff(node string) bool {
	return d.newestLeaseTimeByHolder[node] > 0 && d.peerMissedHalfOfReplyTimeout(node) && d.isPast(d.peerHeartbeatOverdueAt(node))
}

// isTransferInProgress reports whether this node has started to transfer a VIP and still serves it. A transfer starts
// as soon as the Lease write is sent, because the write may succeed even if no response arrives.
func (d *decider) isTransferInProgress(vip VIP) bool {
	asked, ok := d.view.TransferStartByVIP[vip.Name]
	if !ok || d.thisSpeakerHoldsVIP(vip.Name) {
		return ok
	}
	return !d.isPast(d.view.transferDeadline(d.timing, vip.Name, asked))
}

// transferDeadline returns the latest time at which this node stops serving a VIP that it has transferred. `startedAt`
// is the start of the transfer.
//
// The deadline leaves time for the new holder's second gratuitous ARP, because a neighbour may have ignored the first.
// Tested by TestATransferWaitsForASecondAnnouncementOnly.
func (v *View) transferDeadline(timing Timing, vip string, startedAt Instant) Instant {
	ends := max(startedAt, v.LastAnnouncementBySuccessor[v.Leases[vip].Holder]).Add(timing.TransferMax)
	return max(ends, v.FirstAnnouncementByVIP[vip].Add(announcementRepeatTime))
}

// pruneFinishedTransfers forgets the VIPs that the node transferred or gave up, and no longer serves.
func (s *State) pruneFinishedTransfers(now Instant) {
	view := &s.view
	maps.DeleteFunc(view.GivenUpLeaseVersionByVIP, func(vip, version string) bool {
		return view.Leases[vip].Version != version
	})
	maps.DeleteFunc(view.TransferStartByVIP, func(vip string, asked Instant) bool {
		return view.Leases[vip].Holder != view.Self && now > view.transferDeadline(s.timing, vip, asked)
	})
	maps.DeleteFunc(view.FirstAnnouncementByVIP, func(vip string, _ Instant) bool {
		_, serves := view.TransferStartByVIP[vip]
		return !serves
	})
	maps.DeleteFunc(view.LastAnnouncementBySuccessor, func(_ leasefmt.Identity, heard Instant) bool {
		return now > heard.Add(s.timing.TransferMax)
	})
}

// HeardAnnouncement handles an announcement of a VIP (a gratuitous ARP or neighbor advertisement) from the given MAC
// address.
//
// If this node is transferring the VIP, an announcement by the new holder can end the transfer. This node waits for
// TransferMin after the first announcement, and stops serving the VIP when the next one arrives.
//
// It stops right after an announcement because all neighbours send to the new holder at that moment. Between two
// announcements, an ARP or NDP reply from this node may point a neighbour back to this node. Stopping then would lose
// that neighbour's packets until the next announcement.
func (s *State) HeardAnnouncement(now Instant, vip, mac string) {
	successor := s.view.Leases[vip].Holder
	s.suspectTakeoverBy(now, s.nodeByMAC[mac], vip)
	s.recordOtherNodeAnnouncingVIP(now, vip, s.nodeByMAC[mac])
	if state := s.view.States[vip]; state.Phase == Leaving && !state.HeardNewHolder {
		state.HeardNewHolder = true
		s.view.States[vip] = state
	}
	if _, transferred := s.view.TransferStartByVIP[vip]; !transferred || successor == s.view.Self {
		return
	}

	// A new holder needs time to announce many VIPs one by one. So each of its announcements extends the time for which
	// this node keeps serving the other VIPs that it transferred to that holder.
	//
	// A transfer of at most MaxSingleTransfers VIPs gets no extension, because that would only prolong the time for
	// which two nodes have a VIP.
	//
	// Tested by TestTransferredVIPIsServedUntilTheSuccessorAnnounces and old-holder-returns-to-a-quiet-successor.
	if len(s.view.TransferStartByVIP) > s.timing.MaxSingleTransfers || s.view.LastAnnouncementBySuccessor[successor] > 0 {
		s.view.LastAnnouncementBySuccessor[successor] = now
	}

	if first, heard := s.view.FirstAnnouncementByVIP[vip]; !heard {
		s.view.FirstAnnouncementByVIP[vip] = now
	} else if now >= first.Add(s.timing.TransferMin) {
		delete(s.view.TransferStartByVIP, vip)
		s.pendingSignals.NeedsDecision = true
	}
}

// Move names the old and the new holder of a VIP. It is a transfer unless IsFailover is true.
type Move struct {
	From, To   string
	IsFailover bool
}

// recentTransfer is how long LastTransfer reports a transfer. A node that binds the VIP later has had it in between.
const recentTransfer = 10 * time.Second

// LastTransfer returns the old and the new holder of a VIP if the old holder has just transferred the VIP. Both are empty
// if the VIP has failed over, or has not moved since this speaker started.
func (s *State) LastTransfer(now Instant, vip string) (from, to string) {
	lease := s.view.Leases[vip]
	from, to = s.giverOf(vip, lease), lease.Holder.Node
	// A speaker that transfers many VIPs in one write goes on with a new epoch, and a speaker that was marked as failed has none.
	isPlanned := s.view.Peers[from].Epoch != ""
	if from == s.view.Self.Node {
		_, isPlanned = s.view.TransferStartByVIP[vip]
	}
	isPlanned = isPlanned && !s.wasTakenFromFailedHolder(vip, lease)
	hasMoved := to != "" && to != from
	if !isPlanned || !s.isRecentChange(now, lease) || !hasMoved {
		return "", ""
	}
	return from, to
}

// LastFailover returns the old and the new holder of a VIP, also if the Leases do not record the move. One of them is this node,
// and the caller must know that this node has just got or lost the VIP. Both are empty if the other node is unknown, or if
// the speaker of the old holder has exited.
func (s *State) LastFailover(now Instant, vip string) (from, to string) {
	self, lease := s.view.Self.Node, s.view.Leases[vip]
	switch phase := s.view.States[vip].Phase; {
	case phase == Vacant:
	case !phase.sendsGratuitousARP():
		from, to = self, s.ActingHolder(now, vip).Node
	case lease.Holder.Node != self: // this node is a provisional holder
		from, to = lease.Holder.Node, self
	case s.isRecentChange(now, lease):
		from, to = s.giverOf(vip, lease), self
		if from == self { // this node has taken the Lease itself
			from = lease.ReplacedNode
		}
	}

	isKnown := from != "" && to != "" && from != to
	if !isKnown || s.view.Liveness[from].PortUnreachable {
		return "", ""
	}
	return from, to
}

// wasTakenFromFailedHolder reports whether a VIP has its holder because a peer marked the previous one as failed. The old and
// the new holder read this from the same heartbeat, so they agree, also after the failed speaker has rejoined the election.
func (s *State) wasTakenFromFailedHolder(vip string, lease HolderLease) bool {
	replaced := s.newHoldersByOldHolder.ReplacedHoldersOfVIP(vip, lease.stored())
	if len(replaced) == 0 {
		return false
	}
	old := replaced[len(replaced)-1]
	heartbeat := s.lastParsedHeartbeatByNode[old.Node]
	if heartbeat == nil || heartbeat.Annotations[leasefmt.AnnotationRevokedEpoch] != old.Epoch {
		return false
	}
	return heartbeat.Annotations[leasefmt.AnnotationRevokedBy] != old.Node // a transfer of many VIPs ends an epoch too
}

func (s *State) isRecentChange(now Instant, lease HolderLease) bool {
	return lease.SeenAt > s.firstDecisionAt && now < lease.SeenAt.Add(recentTransfer)
}

// giverOf returns the node from which the holder of a VIP has got it. That is the holder itself if it has taken the VIP.
func (s *State) giverOf(vip string, lease HolderLease) string {
	if replaced := s.newHoldersByOldHolder.ReplacedHoldersOfVIP(vip, lease.stored()); len(replaced) > 0 {
		return replaced[len(replaced)-1].Node
	}
	return lease.GivenBy
}

// giverAfterUpdate returns HolderLease.GivenBy for a new version of a Lease. If a VIP returns to a node that is still
// transferring it, that node writes the Lease again at once. Its regular update comes only after leaseSyncDelay.
func (s *State) giverAfterUpdate(now Instant, vip string, last, seen HolderLease) string {
	if seen.Holder == last.Holder && now < last.SeenAt.Add(leaseSyncDelay) {
		return s.giverOf(vip, last)
	}
	return seen.Author.Node
}

// signalNewHolderOfOwnVIP notifies the speaker when a VIP of this node gets another holder, because LastTransfer changes then.
func (s *State) signalNewHolderOfOwnVIP(before, now leasefmt.Identity) {
	if self := s.view.Self.Node; before.Node == self && now.Node != self {
		s.pendingSignals.StatusChanged = true
	}
}
