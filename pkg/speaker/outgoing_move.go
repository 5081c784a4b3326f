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
	// Some fabrics pass no gratuitous ARP. After successorARPTimeout the node asks the election for a successor instead, and
	// repeats that for successorPollTimeout.
	successorARPTimeout, successorPollInterval, successorPollTimeout = 1500 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second
)

// outgoingMove is the column of a VIP that the node still has, while its clients change to another node. It is zero for
// all other VIPs.
type outgoingMove struct {
	startedAt time.Time
	// byBGP says that routers change the node. Otherwise the VIP is handed over on the LAN.
	byBGP bool
	// notifiedDiverted and notifiedMoved say that the tickler has had the calls of Diverted and Moved.
	notifiedDiverted, notifiedMoved bool
}

func (d outgoingMove) inProgress() bool { return !d.startedAt.IsZero() }

// outgoingMoveOf returns the known or a new departure of a row, or none.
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

// keptOnNodeUntil returns until when a departing VIP stays at least. The time is zero while it is too early for resets.
// heardAt is the successor's gratuitous ARP, or zero.
func (r *vipRow) keptOnNodeUntil(now, heardAt time.Time, locator vipLocator) time.Time {
	d := r.outgoingMove
	switch {
	case d.byBGP && (r.route.IsEnding() || now.Sub(d.startedAt) >= tickle.SlowReplies): // a cordoned node keeps the VIP
		return now.Add(routing.WithdrawGrace)
	case d.byBGP:
	case !heardAt.IsZero():
		return heardAt.Add(handoverDuration)
	case now.Sub(d.startedAt) >= successorARPTimeout && locator.isServedElsewhere(r.addr):
		return now.Add(handoverDuration)
	}
	return time.Time{}
}

// recheckAfter returns when keptOnNodeUntil may have another answer without an event, or 0.
func (d outgoingMove) recheckAfter(now time.Time) time.Duration {
	switch waited := now.Sub(d.startedAt); {
	case d.byBGP:
		return tickle.SlowReplies - waited
	case waited < successorPollTimeout:
		return successorPollInterval
	}
	return 0
}

// publishOutgoingMoves shows the column to other goroutines before the commit. The commit follows the kernel, and tickles
// must end before the kernel loses their VIP.
func (t *vipTable) publishOutgoingMoves() {
	departures := map[netip.Addr]outgoingMove{}
	for _, r := range t.rowPairs() {
		if r.outgoingMove.inProgress() {
			departures[r.addr] = r.outgoingMove
		}
	}
	t.outgoingMoves.Store(&departures)
}

// publishedOutgoingMove returns the departure of a VIP, or none. Any goroutine may call it.
func (t *vipTable) publishedOutgoingMove(vip netip.Addr) outgoingMove {
	if departures := t.outgoingMoves.Load(); departures != nil {
		return (*departures)[vip]
	}
	return outgoingMove{}
}
