package speaker

import (
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

const (
	// handoverDuration is the time from the first to the third gratuitous ARP of a VIP's new holder. The third one ends
	// a planned handover.
	handoverDuration = 2 * layer2.BurstInterval
	// A node that gives up a VIP waits for the gratuitous ARP of the new holder, but some network fabrics do not
	// forward it. So after newHolderARPTimeout, the node asks the election whether another node serves the VIP. It asks
	// again every newHolderPollInterval, until newHolderPollTimeout has passed.
	newHolderARPTimeout, newHolderPollInterval, newHolderPollTimeout = 1500 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second
)

// outgoingMove describes a VIP that is still on this node while its clients are moving to another node. It is the zero value
// for all other VIPs.
type outgoingMove struct {
	startedAt time.Time
	// byBGP is true if routers are switching to another node, and false for a handover in Layer 2 mode.
	byBGP bool
	// These fields are true once Tickler.Diverted and Tickler.Moved have been called for this move, so that each is
	// called only once. The tickler prompts the idle TCP clients of a moved VIP to reconnect.
	ticklerKnowsTrafficDiverted, ticklerKnowsVIPMoved bool
}

func (d outgoingMove) inProgress() bool { return !d.startedAt.IsZero() }

// outgoingMoveOf returns the move of a VIP away from this node, whether it is already in progress or starts now. It
// returns the zero value if the VIP is not moving. The parameter was is the VIP's row as of the previous reconcile.
func outgoingMoveOf(was, r *vipRow, now time.Time) outgoingMove {
	known := r.outgoingMove.inProgress()
	onLAN := r.leaving && was.boundInterface != ""
	mayLoseRouters := known || was.candidacy != r.candidacy || was.route != r.route
	byBGP := was.routedByBGP && r.route.Served && mayLoseRouters && r.route.IsOutranked(r.candidacy)
	switch {
	case !onLAN && !byBGP:
		return outgoingMove{}
	case known:
		return r.outgoingMove
	case onLAN || !was.route.IsOutranked(was.candidacy):
		return outgoingMove{startedAt: now, byBGP: !onLAN}
	}
	return outgoingMove{}
}

// expectedRemovalTime returns when this node expects to remove a VIP that is moving to another node. It returns the
// zero time while it is too early to make clients reconnect. The parameter heardAt is when the new holder's gratuitous
// ARP arrived, or zero.
//
// The result is an estimate. A node that yields a VIP to another node, instead of handing it over, removes the VIP
// after election.Timing.HandOverMin and one probe. That is slightly sooner than handoverDuration.
func (r *vipRow) expectedRemovalTime(now, heardAt time.Time, locator vipLocator) time.Time {
	d := r.outgoingMove
	switch {
	// With BGP, clients may reconnect once the route is withdrawn. But a cordoned node only makes its route less
	// preferred, and may never withdraw it. So also stop waiting after tickle.SlowReplies, when pending replies have
	// had time to leave.
	case d.byBGP && (r.route.IsEnding() || now.Sub(d.startedAt) >= tickle.SlowReplies):
		return now.Add(routing.WithdrawGrace)
	case d.byBGP:
	case !heardAt.IsZero():
		return heardAt.Add(handoverDuration)
	case now.Sub(d.startedAt) >= newHolderARPTimeout && locator.isServedElsewhere(r.addr):
		return now.Add(handoverDuration)
	}
	return time.Time{}
}

// recheckAfter returns the time after which the result of expectedRemovalTime may change without any event, or 0.
func (d outgoingMove) recheckAfter(now time.Time) time.Duration {
	switch waited := now.Sub(d.startedAt); {
	case d.byBGP:
		return tickle.SlowReplies - waited
	case waited < newHolderPollTimeout:
		return newHolderPollInterval
	}
	return 0
}

// publishOutgoingMoves lets other goroutines see which VIPs are moving away from this node. The goroutine that sends
// tickle ACKs (TCP segments that prompt idle clients to reconnect) must stop before the VIP is removed from the kernel.
// It cannot wait for the commit of the table, which happens after the kernel has changed.
func (t *vipTable) publishOutgoingMoves() {
	moves := map[netip.Addr]outgoingMove{}
	for _, r := range t.rowPairs() {
		if r.outgoingMove.inProgress() {
			moves[r.addr] = r.outgoingMove
		}
	}
	t.outgoingMoves.Store(&moves)
}

// publishedOutgoingMove returns the move of a VIP, or the zero value. Any goroutine may call it.
func (t *vipTable) publishedOutgoingMove(vip netip.Addr) outgoingMove {
	if moves := t.outgoingMoves.Load(); moves != nil {
		return (*moves)[vip]
	}
	return outgoingMove{}
}
