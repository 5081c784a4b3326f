package election

import (
	"fmt"
	"maps"
	"slices"
)

// A planned move leaves no gap. The holder writes another living candidate into the holder Lease. It then serves the
// VIP, without sending gratuitous ARP, until the ARP and NDP caches of all neighbours have the successor.

// mustMove reports whether a user has asked to move a VIP of the node to another node, and the other node can have the
// VIP.
func (d *decider) mustMove(vip VIP) bool {
	to := vip.MoveTo
	return to != "" && to != d.view.Self.Node && slices.Contains(vip.Candidates, to) &&
		d.working[to] && !d.unreachable[to] && d.view.Peers[to].Epoch != ""
}

// renewalsTimeOut reports whether the node has lost its permit, and no peer will take its VIPs: its renewals reach the
// API server, so its heartbeat lives, but the responses come too late.
func (d *decider) renewalsTimeOut() bool {
	lost := d.view.LostAt
	return !d.hasPermit() && lost > d.view.RenewedAt.Add(d.timing.TTake) &&
		d.now < lost.Add(d.timing.TTake) && d.peerHasAPI()
}

// handOver hands a VIP of the node over to the next candidate, if there is one.
func (d *decider) handOver(vip VIP, place *placement) {
	others := vip
	cause := vip.LeaveReason
	others.Candidates = slices.DeleteFunc(slices.Clone(vip.Candidates), func(node string) bool {
		return node == d.view.Self.Node
	})
	switch {
	case d.mustMove(vip):
		others.Candidates = []string{vip.MoveTo}
		cause = "it was to move to " + vip.MoveTo
	case d.view.Stopping:
		cause = "its speaker ended"
	case d.renewalsTooSlow:
		cause = "the API server answers its speaker too slowly"
	}
	order := place.assign(others)
	if len(order) == 0 {
		return
	}
	d.moving[vip.Name] = true
	if d.hasFreshRenewal() || d.renewalsTooSlow {
		reason := fmt.Sprintf("node %s handed it over: %s", d.view.Self.Node, cause)
		to := d.view.Peers[order[0]].Identity
		d.out.HandOver = append(d.out.HandOver, Move{VIP: vip.Name, To: to, Reason: reason})
	}
}

// isHandedOver reports whether the node handed a VIP over and still serves the VIP. The successor
// may hold the VIP as soon as the node has sent the request, with or without an answer.
func (d *decider) isHandedOver(vip VIP) bool {
	asked, ok := d.view.HandedOver[vip.Name]
	if !ok || d.isHolder(vip.Name) {
		return ok
	}
	ends := d.view.handOverEnds(d.timing, vip.Name, asked)
	d.wakeAt(ends)
	return d.now < ends
}

// handOverEnds returns when the node stops serving a VIP after a handover, if the node does not
// hear the successor announce the VIP.
func (v *View) handOverEnds(timing Timing, vip string, asked Instant) Instant {
	return max(asked, v.SuccessorHeard[v.Leases[vip].Holder]).Add(timing.HandOverMax)
}

// forgetHandedOver forgets the VIPs that the node handed over or gave up, and no longer serves.
func (s *State) forgetHandedOver(now Instant) {
	view := &s.view
	maps.DeleteFunc(view.GivenUp, func(vip, version string) bool {
		return view.Leases[vip].Version != version
	})
	maps.DeleteFunc(view.HandedOver, func(vip string, asked Instant) bool {
		return view.Leases[vip].Holder != view.Self && now > view.handOverEnds(s.timing, vip, asked)
	})
	maps.DeleteFunc(s.successorHeard, func(vip string, _ Instant) bool {
		_, serves := view.HandedOver[vip]
		return !serves
	})
	maps.DeleteFunc(view.SuccessorHeard, func(_ Identity, heard Instant) bool {
		return now > heard.Add(s.timing.HandOverMax)
	})
}

// HeardAnnouncement handles a gratuitous ARP or neighbor advertisement for a VIP from the host with a MAC address.
//
// If the permit of the node does not come from its own renewal, the other host may be the next holder: see
// resolveSplitBrain.
//
// After a handover, the node ignores announcements for HandOverMin after the first announcement,
// and stops serving the VIP at the next announcement. By then all neighbours know the successor.
// Between two announcements a neighbour may ask the node again. If the node stopped then, the
// neighbour would get no answer until the next announcement.
func (s *State) HeardAnnouncement(now Instant, vip, mac string) {
	successor := s.view.Leases[vip].Holder
	s.resolveSplitBrain(now, vip, mac)
	if _, handedOver := s.view.HandedOver[vip]; !handedOver || successor == s.view.Self {
		return
	}
	s.view.SuccessorHeard[successor] = now
	if first, heard := s.successorHeard[vip]; !heard {
		s.successorHeard[vip] = now
	} else if now >= first.Add(s.timing.HandOverMin) {
		delete(s.view.HandedOver, vip)
		s.signals.Decide = true
	}
}
