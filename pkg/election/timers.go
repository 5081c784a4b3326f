package election

import "time"

// isPast reports whether an instant has come.
func (d *decider) isPast(at Instant) bool { return d.now >= at }

// isWithin reports whether something has happened, and less than some time ago.
func (d *decider) isWithin(span time.Duration, at Instant) bool {
	return at > 0 && d.now < at.Add(span)
}

// wakeAt schedules the next decision for an instant at which the result may change, unless an earlier one is
// scheduled.
func (d *decider) wakeAt(at Instant) {
	if at > d.now && at < d.out.Wake {
		d.out.Wake = at
	}
}

// setTimers sets the timers for the answers that change without an event, and on which several rules depend. A rule with a
// deadline of its own sets that timer itself.
func (d *decider) setTimers() {
	d.wakeAt(d.view.RevokedAt.Add(suspectSelfFor))   // findUnreachable
	d.wakeAt(d.view.ResumedAt.Add(d.timing.HoldFor)) // awaitsProvisionalHolder
	d.wakeAt(d.peers.aloneSince.Add(contactTimeout)) // receivesNothing
	for node := range d.holders {
		d.wakeAt(d.lastSignOf(node).Add(d.timing.TTake)) // holderOf
		d.wakeAt(d.view.Liveness[node].suspectedFrom(d.timing))
	}
	for _, vip := range d.view.VIPs {
		d.wakeAt(mayProbeFrom(vip))
		d.wakeAt(d.ownMoveFrom(vip))
	}
	for vip, asked := range d.view.HandedOver {
		d.wakeAt(d.view.handOverEnds(d.timing, vip, asked)) // isHandedOver
	}
	for _, at := range d.view.OffLinkAt {
		d.wakeAt(at.Add(offLinkHoldDown)) // withoutOffLink
	}
	for node, liveness := range d.view.Liveness {
		if d.isPast(liveness.unansweredFor(overdueAfter)) {
			d.wakeAt(liveness.suspectedFrom(d.timing))
			d.wakeAt(liveness.silentFrom(d.timing))
			d.wakeAt(d.lateFrom(node))
			d.wakeAt(liveness.RefusedAt.Add(refusalsWithin))
		}
	}
}
