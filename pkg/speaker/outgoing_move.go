package speaker

import (
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

const (
	// handoverDuration is the time from the successor's first gratuitous ARP to its third, which ends a handover.
	handoverDuration = 2 * layer2.BurstInterval
	// Some network fabrics do not forward gratuitous ARP. If the node has not heard its successor within newHolderARPTimeout,
	// it asks the election instead, every newHolderPollInterval until newHolderPollTimeout has passed.
	newHolderARPTimeout, newHolderPollInterval, newHolderPollTimeout = 1500 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second
)

// outgoingMove describes a VIP that is still on this node while its clients are moving to another node. It is the zero value
// for all other VIPs.
type outgoingMove struct {
	startedAt time.Time
	// byBGP is true if routers are switching to another node, and false for a handover in Layer 2 mode.
	byBGP bool
	// ticklerKnowsTrafficDiverted and ticklerKnowsVIPMoved record that Tickler.Diverted and Tickler.Moved have been called.
	ticklerKnowsTrafficDiverted, ticklerKnowsVIPMoved bool
}

func (d outgoingMove) inProgress() bool { return !d.startedAt.IsZero() }

// outgoingMoveOf returns the move of a row that is in progress or starts now, or the zero value.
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

// expectedRemovalTime returns the time until which a moving VIP is certain to stay on this node. It returns the zero time while it
// is too early to make clients reconnect. heardAt is the time of the successor's gratuitous ARP, or zero.
func (r *vipRow) expectedRemovalTime(now, heardAt time.Time, locator vipLocator) time.Time {
	d := r.outgoingMove
	switch {
	// A cordoned node only gets a worse rank, so its route may never end. It waits for tickle.SlowReplies instead.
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

// publishOutgoingMoves makes the moves visible to other goroutines before the table is committed. The commit comes after the
// kernel has changed, which is too late: tickles must stop before their VIP is removed.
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
