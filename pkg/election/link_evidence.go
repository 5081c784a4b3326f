package election

import (
	"cmp"
	"slices"
)

// This file has what a node learns on the link of a VIP: who answers for the VIP, and whether anybody answers at all.
// Silence proves nothing to a node that is cut off itself. So silence counts only while a peer or a witness answers. A
// witness is any other host of the link, such as the gateway.

// Answers are the MAC addresses of the hosts that answer ARP or NDP probes for VIPs, by VIP. An address is empty if
// the node could not probe.
type Answers map[string]string

// Probe is the last ARP or NDP probe for a VIP or a witness.
type Probe struct {
	StartedAt, EndedAt Instant
	Running, Answered  bool
	// By is the node that answered, if it is known.
	By string
	// HeardAt is the start of the last probe that a witness answered.
	HeardAt Instant
}

// Uplink stands for the interfaces with a default gateway, in the place of a link's name.
const Uplink = ""

// rival returns the other node that has just announced the VIP or answered for it. A holder defends its VIP against
// strangers. But while the Leases work without this speaker, an unknown host may be a new node.
func (t *transition) rival() (node string, heard bool) {
	node, heard = t.view.Rivals[t.vip.Name]
	return node, heard && (node != "" || t.peerHasAPI())
}

// hasProbed reports whether the VIP's last probe has ended, and began at some time or later. If not, it starts one then.
func (t *transition) hasProbed(from Instant) bool {
	if !t.Probe.Running && t.Probe.StartedAt < from && t.isPast(from) {
		t.Probe = Probe{StartedAt: t.now, Running: true}
		t.out.Probe = append(t.out.Probe, t.vip.Name)
	}
	return !t.Probe.Running && t.Probe.StartedAt >= from
}

// isFree reports whether nobody answered for the VIP a moment ago, although the node was not cut off.
func (t *transition) isFree(from Instant) bool {
	if t.isPast(t.Probe.EndedAt.Add(t.timing.Silence)) {
		from = max(from, t.Probe.EndedAt.Add(t.timing.Silence))
	}
	probed := t.hasProbed(from)
	return t.hearsSince(t.Probe.StartedAt) && probed && !t.Probe.Answered
}

// needsWitness reports whether the peers' answers say nothing about the VIP's link: they take another network, on
// which the missing node answers, too. A node that has found the link silent needs a witness in any case.
func (t *transition) needsWitness() bool {
	return t.vip.SeparateLink && (t.peerAnswers(cmp.Or(t.Other, t.lease.Holder.Node)) || t.view.foundSilent(t.vip.Link))
}

// lastHeard returns when the node was last known not to be cut off from the VIP's link.
func (t *transition) lastHeard() Instant {
	if t.needsWitness() {
		return t.view.Witnesses[t.vip.Link].HeardAt
	}
	return max(t.peers.probedAt, t.view.Witnesses[t.vip.Link].HeardAt)
}

// hearsSince reports whether anybody has answered a probe of some time or later. If not, it asks.
func (t *transition) hearsSince(from Instant) bool {
	if t.lastHeard() >= from {
		return true
	}
	if t.needsWitness() || t.peers.answering == 0 {
		t.askWitness(t.vip.Link, from)
	}
	t.askPeers(from)
	return false
}

// hearsLately reports whether anybody has answered within TSelf. It asks early enough for some lost probes.
func (t *transition) hearsLately() bool {
	return t.hearsSince(t.now.Add(-t.timing.RenewEvery)) || t.lastHeard() >= t.now.Add(-t.timing.TSelf)
}

// isDeaf reports whether the node has heard no peer and no witness for TSelf. Renewals do not prove a working link, because
// the API server may run on this very node. The gratuitous ARP of a deaf node would take the clients from the successor.
func (t *transition) isDeaf() bool {
	return t.peers.aloneSince > 0 && t.lacksWitness(Uplink) && !t.hearsLately() && t.isPast(t.peers.aloneSince.Add(t.timing.TSelf))
}

// awaitsWitness reports whether a witness has had no time to answer. None is needed until a silent peer returns.
func (t *transition) awaitsWitness() bool {
	last := t.view.Witnesses[t.vip.Link]
	return t.needsWitness() && (last.Running || last.StartedAt < t.now.Add(-t.timing.TSelf))
}

// isDue reports whether to repeat a probe, because it is older than some time or than ProbeEvery.
func (d *decider) isDue(last, from Instant) bool {
	d.wakeAt(d.now.Add(d.timing.ProbeEvery))
	return last < from || d.isPast(last.Add(d.timing.ProbeEvery))
}

func (d *decider) askPeers(from Instant) {
	d.out.ProbePeers = d.isDue(d.view.PeersProbedAt, from) || d.out.ProbePeers
	if d.now < from.Add(d.timing.ProbeEvery) {
		d.wakeAt(d.now.Add(d.timing.RevokeDelay / 2)) // a timely reply triggers no decision
	}
}

func (d *decider) askWitness(link string, from Instant) {
	if last := d.view.Witnesses[link]; !last.Running && d.isDue(last.StartedAt, from) && !slices.Contains(d.out.Witness, link) {
		d.out.Witness = append(d.out.Witness, link)
	}
}

// lacksWitness keeps asking for a witness, and reports whether none has answered lately.
func (d *decider) lacksWitness(link string) bool {
	d.askWitness(link, 0)
	return d.view.Witnesses[link].HeardAt < d.now.Add(-d.timing.LateAfter)
}

// Witnessed handles the result for a link of Step.Witness.
func (s *State) Witnessed(link string, answered bool) {
	witness := s.view.Witnesses[link]
	witness.Running = false
	if answered {
		witness.HeardAt = witness.StartedAt
	}
	s.view.Witnesses[link] = witness
	s.signals.Decide = true
}

// Probed handles the result of Step.Probe.
func (s *State) Probed(now Instant, vips []string, answers Answers) {
	s.signals.Decide = true
	for _, vip := range vips {
		state := s.view.States[vip]
		if !state.Probe.Running {
			continue
		}
		mac, answered := answers[vip]
		node := s.nodeWithMAC[mac]
		state.Probe = Probe{StartedAt: state.Probe.StartedAt, EndedAt: now, Answered: answered, By: node}
		if s.view.hasEnded(now, s.timing, node) { // its kernel does not count, but may hide the answer of its successor
			state.Probe.Answered = state.Phase == Elsewhere || state.Phase == Yielding
			state.Probe.By = state.Other
		}
		s.view.States[vip] = state
		if mac != "" {
			s.heardRival(now, vip, node)
		}
	}
}

// heardRival records that another host has a VIP. The kernel of an ended speaker is no rival: it lets go by itself.
func (s *State) heardRival(now Instant, vip, node string) {
	phase := s.view.States[vip].Phase
	confirmed := phase == Announcing && s.view.Leases[vip].Holder == s.view.Self && now < s.view.RenewedAt.Add(s.timing.TSelf)
	if phase == Standby || phase == Leaving || confirmed || s.view.hasEnded(now, s.timing, node) {
		return
	}
	s.view.Rivals[vip] = node
	s.signals.Decide = true
	s.forgetSearch(node)
	if i, known := slices.BinarySearchFunc(s.view.VIPs, vip, func(v VIP, name string) int { return cmp.Compare(v.Name, name) }); known {
		s.heardOnLink(now, NodeLink{node, s.view.VIPs[i].Link})
	}
}
