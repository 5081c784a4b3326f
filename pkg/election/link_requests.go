package election

import "slices"

// These statements request the packets whose answers link_evidence.go reads. Each does nothing if the answer is known or
// under way, so a rule may repeat it in every decision.

// requestProbe starts a probe for the VIP at some time, unless one has begun since.
func (t *transition) requestProbe(from Instant) {
	if t.Probe.Running || t.Probe.StartedAt >= from {
		return
	}
	t.wakeAt(from)
	if t.isPast(from) {
		t.Probe = Probe{StartedAt: t.now, Running: true}
		t.out.Probe = append(t.out.Probe, t.vip.Name)
	}
}

// requestFreeCheck requests what isFreeSince reads.
func (t *transition) requestFreeCheck(from Instant) {
	t.wakeAt(t.Probe.EndedAt.Add(probeLasts))
	t.requestProbe(t.freshFrom(from))
	t.requestContact(t.Probe.StartedAt)
}

// requestContact requests what hearsSince reads.
func (t *transition) requestContact(from Instant) {
	if t.hearsSince(from) {
		return
	}
	if t.needsWitness() || t.peers.answering == 0 {
		t.requestWitness(t.vip.Link, from)
	}
	t.requestKeepalives(from)
}

// keepContact requests what hearsLately reads, early enough for some lost packets.
func (t *transition) keepContact() { t.requestContact(t.now.Add(-contactEvery)) }

// requestKeepalives sends keepalives to all peers from some time on, and again every ProbeEvery.
func (d *decider) requestKeepalives(from Instant) {
	d.wakeForRepetition(d.view.PeersProbedAt)
	if d.isDue(d.view.PeersProbedAt, from) {
		d.out.ProbePeers = true
	}
	if d.now < from.Add(d.timing.ProbeEvery) {
		d.wakeAt(d.now.Add(replyTime))
	}
}

// requestWitness probes for any other host on a link from some time on. It repeats that every contactEvery, and after
// ProbeEvery if nobody has answered.
func (d *decider) requestWitness(link string, from Instant) {
	last := d.view.Witnesses[link]
	if last.Running {
		return
	}
	if last.HeardAt >= from && d.isWithin(contactEvery, last.HeardAt) {
		d.wakeAt(last.HeardAt.Add(contactEvery))
		return
	}
	d.wakeForRepetition(last.StartedAt)
	if d.isDue(last.StartedAt, from) && !slices.Contains(d.out.Witness, link) {
		d.out.Witness = append(d.out.Witness, link)
	}
}

// isDue reports whether to repeat a request, because it is older than some time or than ProbeEvery.
func (d *decider) isDue(last, from Instant) bool {
	return last < from || d.isPast(last.Add(d.timing.ProbeEvery))
}

// wakeForRepetition sets the timer for the repetition of the last request, or of one that begins now.
func (d *decider) wakeForRepetition(last Instant) {
	d.wakeAt(last.Add(d.timing.ProbeEvery))
	d.wakeAt(d.now.Add(d.timing.ProbeEvery))
}
