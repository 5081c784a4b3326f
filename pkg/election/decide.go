package election

import (
	"slices"
	"time"
)

// Decide derives the next actions of a speaker from its view, without state or effects.
func Decide(now Instant, timing Timing, view View) Decision {
	d := decider{now: now, timing: timing, view: view, holders: newestLeases(view.Leases)}
	d.out.Wake = now.Add(timing.IdleRenewEvery)
	d.out.WatchProbes = map[NodeLink]string{}

	// Who lives?
	d.peers = d.countPeers()
	d.findLiving()
	d.watchPeers()
	d.watchLinks()

	// What shall the Leases say?
	d.revokeDeadHolders()
	d.placeVIPs()

	// What does this node serve, and for how long?
	d.advanceVIPs()
	d.findPermit()
	d.scheduleRenewal()
	d.setTimers()
	return d.out
}

// decider has the input and the output of a decision, and what its first steps have found for the later ones.
// A method with a result only reads. Probes, writes and timers are requested by methods without one.
type decider struct {
	now    Instant
	timing Timing
	view   View
	out    Decision

	holders    map[string]Instant // when the newest holder Lease of each holder was seen
	peers      census
	working    map[string]bool     // living speakers without those that restart
	gone       map[string]bool     // the holders that serve nothing any more: see servesNothing
	nearNodes  map[string][]string // by holder: the candidates of its first VIP
	moving     map[string]bool     // VIPs of the node that another node should have
	holderDied bool                // a peer that holds VIPs is dead
	vacancies  *placement          // see rankSuccessors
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

// holdsAnyLease reports whether a node is the holder of any VIP.
func (v *View) holdsAnyLease(node string) bool {
	for _, lease := range v.Leases {
		if lease.Holder.Node == node {
			return true
		}
	}
	return false
}

// findPermit finds how long the kernel may keep the VIPs if the speaker stops now: until TSelf after the start of the
// last renewal. By the policy Hold a speaker without renewals prolongs the permit itself.
func (d *decider) findPermit() {
	if d.view.Registered {
		d.out.PermitUntil = d.view.RenewedAt.Add(d.timing.TSelf)
		d.wakeAt(d.out.PermitUntil)
	}
	if d.view.Policy != Hold {
		return
	}
	d.out.PermitUntil = max(d.out.PermitUntil, d.view.PermitUntil)
	d.out.LacksAPI = d.view.Settled && d.lacksAPI()
	d.wakeAt(d.renewalLateFrom())
	if d.out.LacksAPI {
		d.requestKeepalives(0)
	}
	if len(d.out.Hold) > 0 && (d.out.LacksAPI || !d.hasFreshRenewal()) {
		d.out.PermitUntil = d.now.Add(d.timing.TTake)
		d.wakeAt(d.now.Add(d.timing.ProbeEvery))
	}
}

// hasFreshRenewal reports whether the last renewal is so recent that no peer has found the heartbeat expired.
func (d *decider) hasFreshRenewal() bool {
	return d.view.Registered && d.now < d.view.RenewedAt.Add(d.timing.TSelf)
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
	return d.view.Stopping || (!d.isCandidate(vip) && !d.awaitsCarrier(vip))
}

// isCandidate reports whether the node may hold a VIP.
func (d *decider) isCandidate(vip VIP) bool { return slices.Contains(vip.Candidates, d.view.Self.Node) }

// renewEvery returns the time between renewals. A node renews as often as a holder while it still serves VIPs that it
// handed over, and once more afterwards. Otherwise the speaker would be displayed as dead between the expiry of its
// short holder's heartbeat and its first renewal as an idle speaker.
func (d *decider) renewEvery() time.Duration {
	_, holds := d.holders[d.view.Self.Node]
	if holds || len(d.view.HandedOver)+len(d.out.States) > 0 || d.view.RenewedAsHolder {
		return d.timing.RenewEvery
	}
	return d.timing.IdleRenewEvery
}

// scheduleRenewal decides when to renew: often while the node holds VIPs or is about to get VIPs,
// otherwise rarely.
func (d *decider) scheduleRenewal() {
	every := d.renewEvery()
	unsettled := !d.view.Registered || d.view.writesFail()
	if unsettled || len(d.out.Acquire) > 0 || d.holderDied {
		every = d.timing.RenewEvery
	}
	if d.out.LacksAPI && len(d.out.Hold) > 0 && d.peerHasAPI() {
		// The API server answers others, so the connection of the renewal may be dead. But this node may
		// also be slow, and an abort costs a new connection. So each attempt gets as much time as the
		// attempts before, and twice the time of the last successful renewal.
		every = d.timing.ProbeEvery
		spent := d.view.AttemptedAt.Sub(d.view.RenewedAt) - d.timing.RenewEvery
		abort := d.view.AttemptedAt.Add(max(every, spent, 2*d.view.RenewalTook))
		d.out.AbortRenewal = d.isPast(abort)
		d.wakeAt(abort)
	}
	due := d.view.AttemptedAt.Add(every)
	d.wakeAt(due)
	d.out.Renew = d.isPast(due) || len(d.out.HandOverAtOnce) > 0
}
