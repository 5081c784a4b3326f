package speaker

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/speaker/drain"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

// heardFor is how long a gratuitous ARP counts. It may precede the reconcile that learns of the handover.
const heardFor = time.Second

// tickles tells package tickle from the table when VIPs move. A nil value does nothing.
type tickles struct {
	tickler *tickle.Tickler
	servers servers
	permit  func() time.Duration
	notify  func()

	withdrawn atomic.Bool // the speaker ends, and the table is out of date

	mu    sync.Mutex
	heard map[netip.Addr]time.Time // the last gratuitous ARP of another node
}

func newTickles(config Config, serving servers, drains *drain.Tracker, permit func() time.Duration, notify func()) *tickles {
	if config.Kernel.Tickles == nil {
		return nil
	}
	t := &tickles{servers: serving, permit: permit, notify: notify, heard: map[netip.Addr]time.Time{}}
	t.tickler = tickle.New(tickle.Config{
		Kernel: config.Kernel.Tickles, Served: t.served, IsLeaving: t.isLeaving, ServedElsewhere: serving.isServedElsewhere,
		LongTerminating: drains.LongTerminating, LateReplies: datapath.FlushAfter, LongestHandover: election.DefaultTiming().HandOverMax,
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
	if r := t.servers.table.find(viprequest.VIPName(vip)); r.hasAddress() && !t.withdrawn.Load() {
		return r.planned().State
	}
	return nil
}

// isLeaving asks for the permit, because the kernel removes the VIPs of a speaker that stands still.
func (t *tickles) isLeaving(vip netip.Addr) bool {
	d := t.servers.table.publishedDeparture(vip)
	return d.hasBegun() && (d.routed || t.permit() > 0)
}

// heardAnnouncement handles a gratuitous ARP or a neighbor advertisement for a VIP of this node.
func (t *tickles) heardAnnouncement(vip netip.Addr) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.heard[vip] = time.Now()
	if d := t.servers.table.publishedDeparture(vip); d.hasBegun() && !d.told {
		t.notify()
	}
}

// beforeApply follows the handovers, and returns the state for the kernel: see tickle.Tickler.KeepUntilListed.
func (t *tickles) beforeApply(state model.NodeState, replanIn func(time.Duration)) model.NodeState {
	if t == nil {
		return state
	}
	t.fillDepartures(time.Now(), replanIn)
	vips, again := t.tickler.KeepUntilListed(state.VIPs)
	replanIn(again)
	state.VIPs = vips
	return state
}

// fillDepartures fills the column of departures, and passes on each one when its time has come.
func (t *tickles) fillDepartures(now time.Time, replanIn func(time.Duration)) {
	t.mu.Lock() // until the column is published, so that no gratuitous ARP goes unnoticed
	defer t.mu.Unlock()
	maps.DeleteFunc(t.heard, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > heardFor })
	for was, r := range t.servers.table.all() {
		r.departure = departureOf(was, r, now)
		if !r.departure.hasBegun() || r.departure.told {
			continue
		}
		if until := r.staysUntil(now, t.heard[r.addr], t.servers); !until.IsZero() {
			t.tell(r, until)
			continue
		}
		if r.departure.routed {
			t.divert(r)
		}
		replanIn(r.departure.askAgainIn(now))
	}
	t.servers.table.publishDepartures()
}

// divert tells the tickler once that the clients of a VIP reach another node.
func (t *tickles) divert(r *row) {
	if !r.departure.diverted {
		r.departure.diverted = true
		t.tickler.Diverted(r.planned().State)
	}
}

// tell passes on until when a VIP stays.
func (t *tickles) tell(r *row, until time.Time) {
	t.divert(r)
	r.departure.told = true
	t.tickler.Moved(tickle.Move{VIP: r.planned().State, Since: r.departure.since, Until: until})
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
	now := time.Now()
	for _, r := range t.servers.table.all() {
		if r.routed && !r.departure.told {
			r.departure.since, r.departure.routed = now, true
			t.tell(r, now.Add(routing.WithdrawGrace))
		}
	}
	t.servers.table.publishDepartures()
}

// endWithdrawal must precede the removal of a stopping speaker's last VIPs.
func (t *tickles) endWithdrawal() {
	if t == nil {
		return
	}
	t.withdrawn.Store(true)
	for _, r := range t.servers.table.all() {
		r.departure = departure{}
	}
	t.servers.table.publishDepartures()
	for _, r := range t.servers.table.published() {
		if r.hasAddress() {
			t.tickler.Released(r.planned().State)
		}
	}
}
