package speaker

import (
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

const (
	// transferDuration is the time from the first to the third gratuitous ARP of a VIP's new holder. The third one ends
	// a transfer.
	transferDuration = 2 * layer2.BurstInterval
	// A node that gives up a VIP waits for the gratuitous ARP of the new holder, but some network fabrics do not
	// forward it. So after newHolderARPTimeout, the node asks the election whether another node serves the VIP. It asks
	// again every newHolderPollInterval, until newHolderPollTimeout has passed.
	newHolderARPTimeout, newHolderPollInterval, newHolderPollTimeout = 1500 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second
)

// outgoingMove describes the period in which a VIP is still on this node while its clients are moving to another
// node. The zero value means that the VIP is not moving.
type outgoingMove struct {
	startedAt time.Time
	// isBGPMove is true if routers are switching to another node, and false for a transfer in Layer 2 mode.
	isBGPMove bool
	// These fields ensure that Tickler.Diverted and Tickler.Moved are each called once for a move.
	reportedTrafficDiverted, reportedVIPMoved bool
	// tickled is tickle.Move.Tickled. It is nil until the move is reported.
	tickled *atomic.Bool
}

func (d outgoingMove) hasTickledClients() bool { return d.tickled != nil && d.tickled.Load() }

func (d outgoingMove) inProgress() bool { return !d.startedAt.IsZero() }

// delayUntilNextCheck returns the time after which the result of expectedUnbindTime may change without any
// event, or 0.
func (d outgoingMove) delayUntilNextCheck(now time.Time) time.Duration {
	switch waited := now.Sub(d.startedAt); {
	case d.isBGPMove:
		return tickle.SlowReplies - waited
	case waited < newHolderPollTimeout:
		return newHolderPollInterval
	}
	return 0
}

// detectOutgoingMove returns the move of a VIP away from this node, whether it is already in progress or starts
// now. It returns the zero value if the VIP is not moving. `previous` is the VIP's state after the previous reconcile.
func detectOutgoingMove(previous, current *vipStateRow, now time.Time) outgoingMove {
	known := current.move.outgoing.inProgress()
	onLAN := current.mayBeLeavingThisNode && previous.boundInterface != ""
	mayLoseRouters := known || previous.candidateNodes != current.candidateNodes || previous.bgpRoute != current.bgpRoute
	staysRouted := previous.kernelAcceptsBGPTraffic && current.bgpRoute.Served
	byBGP := staysRouted && mayLoseRouters && current.bgpRoute.IsOutranked(current.candidateNodes)

	switch {
	case !onLAN && !byBGP:
		return outgoingMove{}
	case known:
		return current.move.outgoing
	case onLAN || !previous.bgpRoute.IsOutranked(previous.candidateNodes):
		return outgoingMove{startedAt: now, isBGPMove: !onLAN}
	}
	return outgoingMove{}
}

// expectedUnbindTime returns when this node expects to remove a VIP that is moving to another node. It returns the zero time
// while it is too early for tickles. `newHolderARPAt` is when the gratuitous ARP of the other node arrived, or zero.
//
// In Layer 2 mode the estimate assumes a transfer, which takes transferDuration. If this node gives the VIP up
// because another node has it too, the removal comes slightly sooner: after election.Timing.TransferMin and one ARP or
// NDP probe.
func (r *vipStateRow) expectedUnbindTime(now, newHolderARPAt time.Time, locator vipLocator) time.Time {
	d := r.move.outgoing
	switch {
	// A cordoned node may never withdraw its route, because it only makes the route less preferred. So tickles also begin
	// once the backends have had time to send their pending replies.
	case d.isBGPMove && (r.bgpRoute.IsEnding() || now.Sub(d.startedAt) >= tickle.SlowReplies):
		return now.Add(routing.WithdrawGrace)
	case d.isBGPMove:
	case !newHolderARPAt.IsZero():
		return newHolderARPAt.Add(transferDuration)
	case now.Sub(d.startedAt) >= newHolderARPTimeout && locator.isServedByOtherNode(r.addr):
		return now.Add(transferDuration)
	}
	return time.Time{}
}

// storeSnapshotOfVIPMoves lets other goroutines see which VIPs are moving away from this node. Tickles must stop before a
// VIP is removed from the kernel, so the snapshot of `commit`, which runs afterwards, would come too late.
func (t *vipStateTable) storeSnapshotOfVIPMoves() {
	moves := map[netip.Addr]outgoingMove{}
	for _, r := range t.oldAndNewRows() {
		if r.move.outgoing.inProgress() {
			moves[r.addr] = r.move.outgoing
		}
	}
	t.snapshotOfMovesByVIP.Store(&moves)
}

// vipMoveFromSnapshot returns the move of a VIP to another node, as storeSnapshotOfVIPMoves last stored it. It returns
// the zero value if the VIP is not moving. Any goroutine may call it.
func (t *vipStateTable) vipMoveFromSnapshot(vip netip.Addr) outgoingMove {
	if moves := t.snapshotOfMovesByVIP.Load(); moves != nil {
		return (*moves)[vip]
	}
	return outgoingMove{}
}
