package election

import (
	"slices"
	"time"
)

// This file detects and resolves split brain: two nodes announce one VIP. The file also handles the results of ARP and
// NDP probes for VIPs that a node may hold provisionally.

// Answers are the MAC addresses of the hosts that answer ARP or NDP probes for VIPs, by VIP. An address is empty if
// the node could not probe.
type Answers map[string]string

// peerWithMAC returns the peer that has a MAC address, or "".
func (s *State) peerWithMAC(mac string) string {
	for node, info := range s.peerInfos {
		for _, item := range info.Interfaces {
			if item.MAC == mac && mac != "" {
				return node
			}
		}
	}
	return ""
}

// answersFor reports whether any answer may come from the kernel of a silent node. An answer of a peer that never
// had the VIP does not: that peer is a successor.
func (s *State) answersFor(silent string, answers Answers) bool {
	for vip, mac := range answers {
		node := s.peerWithMAC(mac)
		if node == "" || node == silent || slices.Contains(s.leaseHolders(vip), node) {
			return true
		}
	}
	return false
}

// Probed handles the result of Step.Probe.
func (s *State) Probed(now Instant, vips []string, answers Answers) {
	s.signals.Decide = true
	for _, vip := range vips {
		p, known := s.view.Provisional[vip]
		if !known || p.ProbeAt != never || p.servedBy(s.view.Self.Node) {
			continue // the state has changed meanwhile
		}
		mac, answered := answers[vip]
		node := s.peerWithMAC(mac)
		switch {
		case !answered && p.Vacant:
			p.FreeAt = now
		case !answered && !p.Missed:
			// The node may have died just now. Its silence then starts the takeover, which is the faster way.
			p.ProbeAt = now.Add(s.timing.RenewEvery)
		case !answered:
			p.Node = ""
		case node == "":
			p.ProbeAt = now.Add(s.timing.RenewEvery)
		default:
			// A node may stop serving without falling silent, so the probe is repeated.
			p.Node = node
			p.Vacant = false
			p.ProbeAt = now.Add(s.timing.HoldFor * time.Duration(max(p.Rank, 1)))
			s.forgetSearch(node)
		}
		p.Missed = !answered
		s.view.Provisional[vip] = p
	}
}

// probeForSplitBrain probes for the VIPs that no recent renewal confirms, when a lost peer answers again. The peer
// may have them, too, and its next announcement is up to 30 s away.
func (d *decider) probeForSplitBrain() {
	if !d.peerReturned {
		return
	}
	if d.hasFreshRenewal() {
		d.out.Probe = append(d.out.Probe, d.out.HeldProvisionally...)
		return
	}
	d.out.Probe = append(d.out.Probe, d.out.Hold...)
}

// resolveSplitBrain resolves a split brain: another host announces a VIP that the node holds without a recent renewal.
// One of the two hosts must stop, and both hosts must choose the same one. The host that stops is:
//
//  1. the holder in the Lease, because the other node has taken over;
//  2. the node that lacks the API server while the other has it;
//  3. of two provisional holders, the later in the VIP's order of nodes;
//  4. this node, if the other host goes on all the same.
func (s *State) resolveSplitBrain(now Instant, vip, mac string) {
	self := s.view.Self
	holder := s.view.Leases[vip].Holder
	other := s.peerWithMAC(mac)
	p, known := s.view.Provisional[vip]
	confirmed := now < s.view.RenewedAt.Add(s.timing.TSelf)
	if !s.view.Registered || holder == self && confirmed || holder != self && !p.servedBy(self.Node) {
		return
	}
	if holder == self {
		s.recordConflict(now, vip)
	} else {
		if now >= p.ConflictAt.Add(s.timing.TSelf) {
			p.ConflictFrom = now
		}
		p.ConflictAt = now
		s.view.Provisional[vip] = p
		liveness := s.view.Liveness[other]
		otherHasAPI := !confirmed && liveness.HasAPI && now < liveness.ProbeSentAt.Add(s.timing.TSelf)
		outranks := other != "" && other != holder.Node && rankedNodes(vip, []string{self.Node, other})[0] == other
		if !otherHasAPI && !outranks && now < p.ConflictFrom.Add(2*s.timing.TSelf) {
			return
		}
		s.recordHandedOver(now, vip)
		s.logger.Info("Releasing provisional VIP, another host announces it", "vip", vip, "host", mac, "peer", other)
	}
	if s.view.Policy != Hold || s.view.Liveness == nil || other == "" && !known {
		return
	}
	if s.view.Provisional == nil {
		s.view.Provisional = map[string]Provisional{}
	}
	// If both have yielded, the probe finds the VIP vacant.
	again := now.Add(s.timing.HandOverMax + s.timing.RenewEvery)
	s.view.Provisional[vip] = Provisional{Holder: holder, Node: other, ProbeAt: again}
	s.signals.Decide = true
}

// recordConflict records an address conflict, so that the holder in the Lease releases the VIP: see View.Conflicts.
func (s *State) recordConflict(now Instant, vip string) {
	if _, known := s.view.Conflicts[vip]; known {
		return
	}
	if _, serves := slices.BinarySearch(s.status.Hold, vip); !serves {
		s.view.Conflicts[vip] = now.Add(-s.timing.HandOverMin) // no neighbour needs the node meanwhile
		return
	}
	s.view.Conflicts[vip] = now
	s.signals.Decide = true
	s.logger.Info("Releasing VIP, another host announces it and the API server is away", "vip", vip)
}

// setProvisional stores the provisional state of a decision.
func (s *State) setProvisional(now Instant, decision Decision) {
	self := s.view.Self.Node
	var taken []string
	for vip, p := range decision.Provisional {
		if p.servedBy(self) && !s.view.Provisional[vip].servedBy(self) {
			taken = append(taken, vip)
			delete(s.view.Conflicts, vip)
			delete(s.view.HandedOver, vip)
		}
	}
	if len(taken) > 0 {
		s.logger.Info("Taking VIPs provisionally: nobody answers for them, and no Lease has decided",
			"vips", len(taken), "first", slices.Min(taken))
	}
	for vip, p := range s.view.Provisional {
		_, goesOn := decision.Provisional[vip]
		if holder := s.view.Leases[vip].Holder.Node; p.servedBy(self) && !goesOn && holder != self {
			s.recordHandedOver(now, vip)
		}
	}
	s.view.Provisional = decision.Provisional
	s.view.ProvisionalUntil = decision.ProvisionalUntil
	s.view.Lost = decision.Lost
	if len(decision.Witness) > 0 {
		s.view.Witness.ProbedAt = now
		s.view.Witness.Running = true
	}
	s.recordLeftOut(now, decision.LeftOut)
}

// recordLeftOut records since when the API server answers a peer, and not this speaker. A peer does not report the
// API server during a slow request, which takes TSelf at most. So a pause shorter than TSelf does not reset LeftOutAt.
func (s *State) recordLeftOut(now Instant, leftOut bool) {
	renewed := s.view.LeftOutAt <= s.view.RenewedAt.Add(s.view.RenewalTook)
	switch {
	case leftOut:
		s.leftOutUntil = now.Add(s.timing.TSelf)
		if renewed {
			s.view.LeftOutAt = s.leftOutSince(now)
		}
	case renewed || now >= s.leftOutUntil:
		s.view.LeftOutAt = 0
	}
}

// leftOutSince returns the start of a loss of the API server that the speaker notices now. A standby renews rarely and
// notices late, so it counts from when a holder would have noticed. Its watch shows a holder's renewal every second.
func (s *State) leftOutSince(now Instant) Instant {
	if len(s.status.Hold) > 0 {
		return now
	}
	heard := max(s.view.ReachedAt, s.view.AnsweredAt)
	for _, peer := range s.view.Peers {
		heard = max(heard, peer.VersionSeen)
	}
	return min(now, heard.Add(s.timing.RenewEvery+s.timing.ProbeEvery))
}
