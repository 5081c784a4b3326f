package speaker

import (
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

const (
	// handoverLasts is the time from the successor's first gratuitous ARP to its third, which ends a handover.
	handoverLasts = 2 * layer2.BurstInterval
	// Some fabrics pass no gratuitous ARP. After unheardFor the node asks the election for a successor instead, and
	// repeats that for askFor.
	unheardFor, askEvery, askFor = 1500 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second
)

// departure is the column of a VIP that the node still has, while its clients change to another node. It is zero for
// all other VIPs.
type departure struct {
	since time.Time
	// routed says that routers change the node. Otherwise the VIP is handed over on the LAN.
	routed bool
	// diverted and told say that the tickler has had the calls of Diverted and Moved.
	diverted, told bool
}

func (d departure) hasBegun() bool { return !d.since.IsZero() }

// departureOf returns the known or a new departure of a row, or none.
func departureOf(was, r *row, now time.Time) departure {
	known := r.departure.hasBegun()
	onLAN := r.leaving && was.bound != ""
	mayLoseRouters := known || was.candidacy != r.candidacy || was.route != r.route
	byBGP := was.routed && r.route.Served && mayLoseRouters && r.route.IsOutranked(r.candidacy)
	switch {
	case !onLAN && !byBGP:
		return departure{}
	case known:
		return r.departure
	case onLAN || !was.route.IsOutranked(was.candidacy):
		return departure{since: now, routed: !onLAN}
	}
	return departure{}
}

// staysUntil returns until when a departing VIP stays at least. The time is zero while it is too early for resets.
// heardAt is the successor's gratuitous ARP, or zero.
func (r *row) staysUntil(now, heardAt time.Time, serving servers) time.Time {
	d := r.departure
	switch {
	case d.routed && (r.route.IsEnding() || now.Sub(d.since) >= tickle.SlowReplies): // a cordoned node keeps the VIP
		return now.Add(routing.WithdrawGrace)
	case d.routed:
	case !heardAt.IsZero():
		return heardAt.Add(handoverLasts)
	case now.Sub(d.since) >= unheardFor && serving.isServedElsewhere(r.addr):
		return now.Add(handoverLasts)
	}
	return time.Time{}
}

// askAgainIn returns when staysUntil may have another answer without an event, or 0.
func (d departure) askAgainIn(now time.Time) time.Duration {
	switch waited := now.Sub(d.since); {
	case d.routed:
		return tickle.SlowReplies - waited
	case waited < askFor:
		return askEvery
	}
	return 0
}

// publishDepartures shows the column to other goroutines before the commit. The commit follows the kernel, and tickles
// must end before the kernel loses their VIP.
func (t *table) publishDepartures() {
	departures := map[netip.Addr]departure{}
	for _, r := range t.all() {
		if r.departure.hasBegun() {
			departures[r.addr] = r.departure
		}
	}
	t.departures.Store(&departures)
}

// publishedDeparture returns the departure of a VIP, or none. Any goroutine may call it.
func (t *table) publishedDeparture(vip netip.Addr) departure {
	if departures := t.departures.Load(); departures != nil {
		return (*departures)[vip]
	}
	return departure{}
}
