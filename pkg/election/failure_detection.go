package election

import (
	"fmt"
	"slices"
	"time"
)

// This file says when a peer is dead, so that other nodes take its VIPs. Whether its pods still get connections is
// another question, which Peer.Dead in package speaker/peers answers.
//
//	keepalive replies   UDP port   ARP or NDP for its VIPs   the peer is dead
//	arrive                                                   when its heartbeat expires: livesUntil
//	none                closed                               after refusedFor, because the process has ended: endedFrom
//	none                drops      no answer                 after Timing.Silence, because the node is gone: vanishedFrom
//	none                drops      an answer                 when its heartbeat expires
//	none from any peer                                       when its heartbeat expires, but see hearsNobody
//
// In the second row, the kernel of the holder serves the VIPs meanwhile. In the fourth row, too: the process is frozen
// or lacks CPU time. Soon the kernel removes the VIPs of a frozen process, and the third row applies. In the last row,
// this node is cut off. A silent peer without VIPs stays alive until its heartbeat expires, but counts as unreachable.
//
// A dead peer is revoked, which needs the API server. Without a revocation a standby takes the VIPs of a peer that
// servesNothing, or that isOffLink. search_test.go and failure_detection_test.go have a row for each guard.

// findLiving finds the living speakers.
func (d *decider) findLiving() {
	d.out.Alive = make(map[string]bool, len(d.view.Peers)+1)
	d.working = make(map[string]bool, len(d.view.Peers)+1)
	d.out.CutOff = !d.peers.majority
	if !d.view.Stopping {
		d.out.Alive[d.view.Self.Node] = true
		d.working[d.view.Self.Node] = true
	}
	for node, peer := range d.view.Peers {
		if !peer.isUnrevoked() {
			continue
		}
		death, _ := d.deadFrom(peer)
		if d.isPast(death) {
			continue
		}
		d.out.Alive[node] = true
		if peer.Grace == 0 {
			d.working[node] = true
		}
		d.wakeAt(death)
		// Only a third node's reply is missing for the verdict, and a timely reply causes no decision. Without this timer the
		// failover would wait for the next renewal (TestWhenASilentHolderIsDead).
		awaitsOthers := d.peers.majority && d.goneFrom(node) != never && !d.hearsOthersSinceMissing(node)
		if awaitsOthers {
			d.wakeAt(d.now.Add(replyTime))
		}
	}
}

// deadFrom returns the time from which a peer counts as dead, and the cause.
func (d *decider) deadFrom(peer Peer) (Instant, causeOfDeath) {
	expiry := d.livesUntil(peer)
	if _, holds := d.holders[peer.Node]; !holds || !d.view.hasAnswered(peer) {
		return expiry, heartbeatExpired
	}
	at, cause := d.endedFrom(peer), speakerEnded
	if at == never {
		at, cause = d.vanishedFrom(peer.Node), goneFromLAN
	}
	if at < expiry {
		return at, cause
	}
	return expiry, heartbeatExpired
}

// endedFrom returns when a holder is dead because its node refuses keepalives. A restarting speaker has said that it
// would end.
func (d *decider) endedFrom(peer Peer) Instant {
	liveness := d.view.Liveness[peer.Node]
	if !liveness.Refused || peer.Grace > 0 || liveness.UnansweredAt == 0 {
		return never
	}
	return max(liveness.UnansweredAt, d.connectedAt()).Add(refusedFor)
}

// vanishedFrom returns when a holder is dead because neither its speaker nor its VIPs answer.
func (d *decider) vanishedFrom(node string) Instant {
	if !d.hearsOthersSinceMissing(node) {
		return never // it may be this node's cable
	}
	at := max(d.view.Liveness[node].silentFrom(d.timing), d.goneFrom(node))
	if !d.peers.majority { // this node may be on the wrong side of a partition, so the heartbeat must agree
		return max(at, d.lateFrom(node))
	}
	return at
}

// hearsOthersSinceMissing reports whether another peer has answered since the reply of a holder was overdue.
func (d *decider) hearsOthersSinceMissing(node string) bool {
	return d.peers.heardAt >= d.missedFrom(d.view.Liveness[node])
}

// goneFrom returns when nobody had answered for the VIPs of a silent peer for long enough.
func (d *decider) goneFrom(node string) Instant {
	search, liveness := d.view.Searches[node], d.view.Liveness[node]
	// A search proves nothing if it is from an earlier silence, or from a time when this node was cut off itself. A
	// standby whose cable returns would otherwise revoke every holder (TestWhenASilentHolderIsDead).
	if search.FreeAt == 0 || search.FreeFrom < max(liveness.UnansweredAt, d.connectedAt()) {
		return never
	}
	// On a slow network the speaker searches up to three times. Once is enough if the heartbeat is late, too.
	searchedEnough := search.FreeAt.Sub(search.FreeFrom) >= min(2*liveness.Slowest, 2*d.timing.SearchEvery)
	if !searchedEnough && search.FreeAt < d.lateFrom(node) {
		return never
	}
	// During an upgrade each holder answers no keepalives for a while, so one unanswered search would move its VIPs and
	// break their connections. The switch may have dropped the probes, or this node may lack the link.
	if d.refusesOnLink(node) || d.unwitnessedLink(node) != "" {
		return never
	}
	return search.FreeAt
}

// refusesOnLink reports whether the kernel of a restarting holder shows its life on the link of a VIP. Then it is the
// switch that has dropped the probes.
func (d *decider) refusesOnLink(node string) bool {
	sharesLink := func(vip VIP) bool { return !vip.SeparateLink && d.standsByFor(node, vip) }
	isFresh := d.isWithin(refusalsWithin, d.view.Liveness[node].RefusedAt)
	return d.isBetweenSpeakers(node) && isFresh && slices.ContainsFunc(d.view.VIPs, sharesLink)
}

// unwitnessedLink returns a second link on which the VIPs of a restarting holder do not answer, if no witness has shown
// that this link works.
func (d *decider) unwitnessedLink(node string) string {
	if !d.isBetweenSpeakers(node) {
		return ""
	}
	for _, vip := range d.view.VIPs {
		isUnwitnessed := d.view.Witnesses[vip.Link].HeardAt < d.view.Searches[node].FreeFrom
		if vip.SeparateLink && isUnwitnessed && d.standsByFor(node, vip) {
			return vip.Link
		}
	}
	return ""
}

func (d *decider) standsByFor(node string, vip VIP) bool {
	return d.view.serverOf(vip.Name) == node && d.isCandidate(vip)
}

// isBetweenSpeakers reports whether a node's speaker restarts, and its kernel refuses keepalives meanwhile.
func (d *decider) isBetweenSpeakers(node string) bool {
	return d.view.Peers[node].Grace > 0 && d.view.Liveness[node].Refused
}

// servesNothing reports whether a standby may take the VIPs of a peer without a revocation.
func (d *decider) servesNothing(node string) bool {
	vanished := d.isSilent(node) && d.goneFrom(node) != never && !d.stillRenews(node)
	return vanished || d.view.hasEnded(d.now, d.timing, node)
}

// hasEnded reports whether a peer's speaker has ended unannounced, and no other has followed in time. Its node may be
// shutting down.
func (v *View) hasEnded(now Instant, timing Timing, node string) bool {
	peer, liveness := v.Peers[node], v.Liveness[node]
	if !liveness.Refused || peer.Grace > 0 || !v.hasAnswered(peer) {
		return false
	}
	// If the node still has VIPs after a restart's grace, it is a firewall that refuses the keepalives.
	isFirewall := now >= liveness.unansweredFor(timing.RestartGrace+timing.TTake)
	return liveness.RefusedAt >= liveness.unansweredFor(timing.EndedFor) && !isFirewall
}

// isOffLink reports whether a living holder is missing on a link. A switch that isolates all ports passes nothing between
// nodes, although each of them serves its clients (TestAHolderThatNeverAnsweredOnALinkKeepsItsVIPs). So unanswered probes count
// only after this node has heard a peer on the link. Any peer will do, because a holder whose port lacks the VLAN has never
// been heard (script switch-port-lacks-vlan).
func (d *decider) isOffLink(at NodeLink) bool {
	return d.view.Watches[at].Lost && d.view.ProbesPass[at.Link]
}

// lateFrom returns when the heartbeat of a holder is late.
func (d *decider) lateFrom(node string) Instant {
	return d.view.Peers[node].VersionSeen.Add(d.timing.LateAfter)
}

// livesUntil is heartbeatExpiry while writes work.
func (d *decider) livesUntil(peer Peer) Instant {
	expiry := d.heartbeatExpiry(peer)
	if d.view.Policy != Hold || !d.view.hasAnswered(peer) {
		return expiry
	}
	// In an outage no heartbeat changes, so only keepalives show which peers could take a VIP over.
	if d.view.writesFail() && d.view.RenewedAt < expiry {
		return max(expiry, d.view.Liveness[peer.Node].unansweredFor(d.timing.TTake))
	}
	// While this speaker's writes are slow, those of the peer may be, too.
	if d.peerAnswers(peer.Node) {
		return max(expiry, d.view.SlowAt.Add(d.timing.TTake))
	}
	return expiry
}

// heartbeatExpiry returns when a peer counts as dead if its heartbeat does not change. A peer
// starts to renew more often when it acquires its first VIP, so TTake counts from the acquisition.
// The speaker saw no renewals during an outage of the API server, so the time counts from the end
// of the outage at the earliest. After an outage a holder gets HoldFor.
func (d *decider) heartbeatExpiry(peer Peer) Instant {
	seen := max(peer.VersionSeen, d.view.ResumedAt)
	if peer.Grace > 0 {
		return seen.Add(peer.Grace)
	}
	acquired, holds := d.holders[peer.Node]
	if !holds {
		return seen.Add(d.timing.IdleExpiry)
	}
	expiry := max(seen, acquired).Add(d.timing.TTake)
	if d.view.ResumedAt > 0 {
		expiry = max(expiry, d.view.ResumedAt.Add(d.timing.HoldFor))
	}
	return expiry
}

// hasAnswered reports whether a peer has answered a liveness probe in its present epoch. Otherwise its silence means
// nothing, and only the heartbeat counts: the peer has an older release, a firewall drops the probes, or the next
// process of the node has just started.
func (v *View) hasAnswered(peer Peer) bool {
	heard := v.Liveness[peer.Node].HeardAt
	return heard > 0 && heard >= peer.EpochSeen
}

// isUnrevoked reports whether a peer has an unrevoked heartbeat.
func (p Peer) isUnrevoked() bool { return p.Epoch != "" && p.Version != "" }

type causeOfDeath int

const (
	heartbeatExpired causeOfDeath = iota
	speakerEnded
	goneFromLAN
)

// describe returns the reason for the revocation of a peer.
func (d *decider) describe(cause causeOfDeath, peer Peer) string {
	switch cause {
	case speakerEnded:
		return fmt.Sprintf("the speaker on node %s stopped", peer.Node)
	case goneFromLAN:
		return fmt.Sprintf("node %s stopped responding on the LAN", peer.Node)
	default:
		unchanged := d.livesUntil(peer).Sub(max(peer.VersionSeen, d.view.ResumedAt)).Round(time.Second)
		return fmt.Sprintf("node %s did not renew its heartbeat Lease for %v", peer.Node, unchanged)
	}
}
