package election

import (
	"slices"
	"time"
)

// Decide derives the next actions of a speaker from its view, without state or effects.
func Decide(now Instant, timing Timing, view View) Decision {
	d := decider{now: now, timing: timing, view: view, wake: now.Add(timing.IdleRenewEvery)}
	d.holders = newestLeases(view.Leases)
	d.findLiving()
	d.findQuorum()
	d.watchHolders()
	d.watchSuspects()
	d.out.WatchPeers = d.peersToWatch()
	d.searchSilentHolders()
	d.classifyPeers()
	d.findPermit()
	d.followProvisional()
	d.refreshQuorum()
	d.revokeDeadHolders()
	d.placeVIPs()
	d.listHeld()
	d.probeForSplitBrain()
	d.pickHolderToRecord()
	d.recordProvisional()
	d.giveUpVIPs()
	d.scheduleRenewal()
	d.out.Alive = d.alive
	d.out.CutOff = !d.majority
	d.out.Wake = d.wake
	return d.out
}

type decider struct {
	now             Instant
	timing          Timing
	view            View
	holders         map[string]Instant  // when the newest holder Lease of each holder was seen
	majority        bool                // of the peers that ever answered, most still do
	heardAt         Instant             // the last answer of an unsuspected peer; never without several peers
	alive           map[string]bool     // nodes whose speakers live, including this one
	working         map[string]bool     // living speakers without those that restart
	unreachable     map[string]bool     // nodes that should get no VIP: see findUnreachable
	nearNodes       map[string][]string // by holder: the candidates of its first VIP
	moving          map[string]bool     // VIPs of the node that another node should have
	holderDied      bool                // a peer that holds VIPs is dead
	renewalsTooSlow bool                // the result of renewalsTimeOut
	out             Decision
	wake            Instant

	watchedHolders []string        // the holders that this node would revoke first
	suspects       map[string]bool // see watchSuspects
	gone           map[string]bool // the suspects that are gone from the LAN: see isGone
	quorumAt       Instant         // when the speaker last had a quorum; 0: never
	quorumWanted   Instant         // a takeover waits for a quorum of this time or later
	peerReturned   bool            // a lost peer answers again
	tied           bool            // the quorum depends on a witness
}

// wakeAt schedules the next decision for an instant at which the result may change, unless an earlier one is
// scheduled.
func (d *decider) wakeAt(at Instant) {
	if at > d.now && at < d.wake {
		d.wake = at
	}
}

// newestLeases returns when the newest holder Lease of each holder was seen, by node.
func newestLeases(leases map[string]HolderLease) map[string]Instant {
	newest := map[string]Instant{}
	for _, lease := range leases {
		if node := lease.Holder.Node; node != "" {
			newest[node] = max(newest[node], lease.Seen)
		}
	}
	return newest
}

// findPermit finds the end of the node's permit to announce its VIPs: TSelf after the start of its last renewal, or
// later by the policy Hold.
func (d *decider) findPermit() {
	if !d.view.Registered {
		return
	}
	own := d.view.RenewedAt.Add(d.timing.TSelf)
	d.out.PermitUntil = max(own, d.view.PermitUntil, d.extendPermit())
	d.out.Unconfirmed = d.out.PermitUntil > own
	d.wakeAt(own)
	d.wakeAt(d.out.PermitUntil)
	d.scheduleLivenessProbes()
}

// hasPermit reports whether the node may announce its VIPs now.
func (d *decider) hasPermit() bool { return d.view.Registered && d.now < d.out.PermitUntil }

// hasFreshRenewal reports whether the node's own last renewal is recent enough to give the permit now. The policy Hold
// may have extended the permit as well: with a slow API server every renewal is late.
func (d *decider) hasFreshRenewal() bool {
	return d.view.Registered && d.now < d.view.RenewedAt.Add(d.timing.TSelf)
}

// listHeld lists the VIPs to hold.
func (d *decider) listHeld() {
	if !d.hasPermit() && d.out.ProvisionalUntil == 0 {
		return
	}
	for _, vip := range d.view.VIPs {
		if d.holdsProvisionally(vip.Name) {
			d.out.Hold = append(d.out.Hold, vip.Name)
			d.out.HeldProvisionally = append(d.out.HeldProvisionally, vip.Name)
		} else if d.hasPermit() {
			d.listHeldByLease(vip)
		}
	}
}

// listHeldByLease lists a VIP if the node holds it by its Lease, or hands it over.
func (d *decider) listHeldByLease(vip VIP) {
	p, elsewhere := d.out.Provisional[vip.Name]
	heard, conflict := d.view.Conflicts[vip.Name]
	if conflict {
		ends := heard.Add(d.timing.HandOverMin)
		d.wakeAt(ends)
		if d.now >= ends || p.Vacant {
			return
		}
	}
	leaving := d.isHandedOver(vip) || d.endsProvisional(vip.Name) || d.moving[vip.Name] && d.hasFreshRenewal() ||
		conflict && d.isHolder(vip.Name)
	if leaving || d.isHolder(vip.Name) && !elsewhere && !d.isGivenUp(vip) && d.keepsVIP(vip) {
		d.out.Hold = append(d.out.Hold, vip.Name)
	}
	if leaving {
		d.out.Leaving = append(d.out.Leaving, vip.Name)
	}
}

// keepsVIP reports whether the holder of a VIP keeps the VIP: the node may hold the VIP, or another
// node is about to get the VIP.
func (d *decider) keepsVIP(vip VIP) bool {
	return !d.mustLeave(vip) || d.moving[vip.Name]
}

// isHolder reports whether the node holds a VIP under its present epoch.
func (d *decider) isHolder(vip string) bool {
	holder := d.view.Leases[vip].Holder
	return holder.Epoch != "" && holder == d.view.Self
}

// isGivenUp reports whether the node gave a VIP up in the present version of the holder Lease.
func (d *decider) isGivenUp(vip VIP) bool {
	version, asked := d.view.GivenUp[vip.Name]
	return asked && version == d.view.Leases[vip.Name].Version
}

// mustLeave reports whether the node may not hold a VIP any more: it is no candidate, or its
// speaker stops.
func (d *decider) mustLeave(vip VIP) bool {
	return d.view.Stopping || !d.isCandidate(vip)
}

// isCandidate reports whether the node may hold a VIP.
func (d *decider) isCandidate(vip VIP) bool { return slices.Contains(vip.Candidates, d.view.Self.Node) }

// renewEvery returns the time between renewals. A node renews as often as a holder while it still serves VIPs that it
// handed over, and once more afterwards. Otherwise the speaker would be displayed as dead between the expiry of its
// short holder's heartbeat and its first renewal as an idle speaker.
func (d *decider) renewEvery() time.Duration {
	_, holds := d.holders[d.view.Self.Node]
	if holds || len(d.view.HandedOver) > 0 || d.view.RenewedAsHolder {
		return d.timing.RenewEvery
	}
	return d.timing.IdleRenewEvery
}

// scheduleRenewal decides when to renew: often while the node holds VIPs or is about to get VIPs,
// otherwise rarely.
func (d *decider) scheduleRenewal() {
	every := d.renewEvery()
	unsettled := !d.view.Registered || d.view.FailedAt > d.view.RenewedAt
	if unsettled || len(d.out.Acquire) > 0 || d.holderDied || len(d.out.Provisional) > 0 {
		every = d.timing.RenewEvery
	}
	if d.peerHasAPI() && d.out.Unconfirmed && d.view.lacksAPI(d.now, d.timing, d.renewEvery()) {
		// The API server answers others, so the connection of the renewal may be dead. But this node may
		// also be slow, and an abort costs a new connection. So each attempt gets as much time as the
		// attempts before, and twice the time of the last successful renewal.
		every = d.timing.ProbeEvery
		spent := d.view.AttemptedAt.Sub(d.view.RenewedAt) - d.timing.RenewEvery
		abort := d.view.AttemptedAt.Add(max(every, spent, 2*d.view.RenewalTook))
		d.out.AbortRenewal = d.now >= abort
		d.wakeAt(abort)
	}
	at := d.view.AttemptedAt.Add(every)
	d.out.Renew = d.now >= at || len(d.out.HandOverAtOnce) > 0
	d.wakeAt(at)
}
