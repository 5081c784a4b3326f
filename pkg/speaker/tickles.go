package speaker

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// handoverLasts is the time from the successor's first gratuitous ARP to its third, which ends a handover.
	handoverLasts = 2200 * time.Millisecond
	// withdrawalLasts is how long a node has a VIP after it has withdrawn the route: see package routing.
	withdrawalLasts = time.Second
	// Some fabrics pass no gratuitous ARP. After unheardFor the node asks the election for a successor instead, and
	// repeats that for askFor.
	unheardFor, askEvery, askFor = 1500 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second
	// heardFor is how long a gratuitous ARP counts. It may precede the reconcile that learns of the handover.
	heardFor = time.Second
)

// tickles tells package tickle from the table when VIPs move. A nil value does nothing.
type tickles struct {
	tickler *tickle.Tickler
	servers servers
	permit  func() time.Duration
	notify  func()

	mu        sync.Mutex
	leaving   map[netip.Addr]*departure
	heard     map[netip.Addr]time.Time // the last gratuitous ARP of another node
	withdrawn bool                     // the speaker ends, and the table is out of date
}

// departure is a VIP that the node still has, while its clients change to another node.
type departure struct {
	since  time.Time
	routed bool
	// diverted and told say that the tickler has had the calls of Diverted and Moved.
	diverted, told bool
}

func newTickles(config Config, serving servers, permit func() time.Duration, notify func()) *tickles {
	if config.Kernel.Tickles == nil {
		return nil
	}
	t := &tickles{servers: serving, permit: permit, notify: notify, heard: map[netip.Addr]time.Time{}}
	t.tickler = tickle.New(tickle.Config{
		Kernel: config.Kernel.Tickles, Served: t.served, IsLeaving: t.isLeaving, ServedElsewhere: serving.isServedElsewhere,
		Notify: notify, Count: func(connections int) { config.Metrics.tickled.Add(float64(connections)) },
	})
	return t
}

// start works until stop is called. That is after the speaker's other parts, because a stopping speaker has clients, too.
func (t *tickles) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var work sync.WaitGroup
	if t != nil {
		work.Go(func() { t.tickler.Run(ctx) })
	}
	return func() {
		cancel()
		work.Wait()
	}
}

func (r *row) hasAddress() bool { return r.bound != "" || r.routed }

func (t *tickles) served(vip netip.Addr) *model.VIP {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.servers.table.find(viprequest.VIPName(vip)); r.hasAddress() && !t.withdrawn {
		return r.planned().State
	}
	return nil
}

// isLeaving asks for the permit, because the kernel removes the VIPs of a speaker that stands still.
func (t *tickles) isLeaving(vip netip.Addr) bool {
	permitted := t.permit() > 0
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.leaving[vip]
	return d != nil && (d.routed || permitted)
}

// heardAnnouncement handles a gratuitous ARP or a neighbor advertisement for a VIP of this node.
func (t *tickles) heardAnnouncement(vip netip.Addr) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.heard[vip] = time.Now()
	if d := t.leaving[vip]; d != nil && !d.told {
		t.notify()
	}
}

// beforeApply follows the handovers, and returns the state for the kernel: see tickle.Tickler.KeepUntilListed.
func (t *tickles) beforeApply(state model.NodeState, replanIn func(time.Duration)) model.NodeState {
	if t == nil {
		return state
	}
	t.followDepartures(time.Now(), replanIn)
	vips, again := t.tickler.KeepUntilListed(state.VIPs)
	replanIn(again)
	state.VIPs = vips
	return state
}

// followDepartures passes on each leaving VIP once, when its time has come.
func (t *tickles) followDepartures(now time.Time, replanIn func(time.Duration)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.heard, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > heardFor })
	leaving := map[netip.Addr]*departure{}
	for was, r := range t.servers.table.all() {
		d := t.departureOf(was, r, now)
		if d == nil {
			continue
		}
		leaving[r.addr] = d
		if d.told {
			continue
		}
		until := t.endOf(d, r, now)
		if !d.diverted && (d.routed || !until.IsZero()) {
			d.diverted = true
			t.tickler.Diverted(r.planned().State)
		}
		switch {
		case !until.IsZero():
			d.told = true
			t.tickler.Moved(tickle.Move{VIP: r.planned().State, Since: d.since, Until: until})
		case d.routed:
			replanIn(tickle.SlowReplies - now.Sub(d.since))
		case now.Sub(d.since) < askFor:
			replanIn(askEvery)
		}
	}
	t.leaving = leaving
}

// departureOf returns the known or a new departure of a VIP, or nil.
func (t *tickles) departureOf(was, r *row, now time.Time) *departure {
	known := t.leaving[r.addr]
	onLAN := r.leaving && was.bound != ""
	mayLoseRouters := known != nil || was.candidacy != r.candidacy || was.route != r.route
	byBGP := was.routed && r.route.Served && mayLoseRouters && r.route.IsOutranked(r.candidacy)
	switch {
	case !onLAN && !byBGP:
		return nil
	case known != nil:
		return known
	case onLAN || !was.route.IsOutranked(was.candidacy):
		return &departure{since: now, routed: !onLAN}
	}
	return nil
}

// endOf returns until when a VIP stays at least. The time is zero while it is too early for tickles.
func (t *tickles) endOf(d *departure, r *row, now time.Time) time.Time {
	heardAt, heard := t.heard[r.addr]
	switch {
	case d.routed && (r.route.IsEnding() || now.Sub(d.since) >= tickle.SlowReplies): // a cordoned node keeps the VIP
		return now.Add(withdrawalLasts)
	case d.routed:
	case heard:
		return heardAt.Add(handoverLasts)
	case now.Sub(d.since) >= unheardFor && t.servers.isServedElsewhere(r.addr):
		return now.Add(handoverLasts)
	}
	return time.Time{}
}

// afterApply passes on the VIPs that have left the node.
func (t *tickles) afterApply(changed changes) {
	if t == nil {
		return
	}
	var released model.VIPs
	for _, c := range changed {
		if c.was.hasAddress() && !c.now.hasAddress() && c.now != noRow {
			released = append(released, c.was.planned().State)
		}
	}
	t.tickler.Released(released...)
}

// beginWithdrawal tells the clients of all VIPs by BGP, whose routes a stopping speaker is about to withdraw.
func (t *tickles) beginWithdrawal() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.servers.table.published() {
		d := t.leaving[r.addr]
		if !r.routed || d != nil && d.told {
			continue
		}
		t.leaving[r.addr] = &departure{routed: true, diverted: true, told: true}
		if d == nil || !d.diverted {
			t.tickler.Diverted(r.planned().State)
		}
		t.tickler.Moved(tickle.Move{VIP: r.planned().State, Since: time.Now(), Until: time.Now().Add(withdrawalLasts)})
	}
}

// endWithdrawal must precede the removal of a stopping speaker's last VIPs.
func (t *tickles) endWithdrawal() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.withdrawn = true
	clear(t.leaving)
	for _, r := range t.servers.table.published() {
		if r.hasAddress() {
			t.tickler.Released(r.planned().State)
		}
	}
}
