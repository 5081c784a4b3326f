package speaker

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/speaker/drain"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

// gratuitousARPMaxAge is how long a gratuitous ARP of another node is remembered. The packet can arrive before this
// speaker has learned that the VIP is moving to that node.
const gratuitousARPMaxAge = time.Second

// tickles prompts the idle TCP clients of a VIP to reconnect when the VIP moves to another node. It
// detects the moves, and tickle.Tickler sends the TCP ACK segments that prompt the clients. The notifier is nil if this
// feature is off, and the methods that other types call then do nothing.
type tickles struct {
	tickler                *tickle.Tickler
	vipLocator             vipLocator
	timeLeftToAnnounceVIPs func() time.Duration
	requestReconcile       func()

	// allVIPsWithdrawn is true once a stopping speaker removes its VIPs, so that the VIP table no longer matches the
	// kernel.
	allVIPsWithdrawn atomic.Bool
	// hasApplied is true after the first call of afterDatapathApply.
	hasApplied bool

	mu sync.Mutex
	// lastGratuitousARPTimeByVIP has the time at which another node last sent a gratuitous ARP for each VIP.
	lastGratuitousARPTimeByVIP map[netip.Addr]time.Time
}

func newTickles(
	config Config, locator vipLocator, drains *drain.Tracker, remainingAnnounceTime func() time.Duration, notify func(),
) *tickles {
	if config.Kernel.Tickles == nil {
		return nil
	}

	t := &tickles{
		vipLocator: locator, timeLeftToAnnounceVIPs: remainingAnnounceTime, requestReconcile: notify,
		lastGratuitousARPTimeByVIP: map[netip.Addr]time.Time{},
	}
	t.tickler = tickle.New(tickle.Config{
		Kernel: config.Kernel.Tickles, Served: t.kernelConfigOfServedVIP, Planned: t.kernelConfigOfVIP, IsLeaving: t.areClientsMovingToOtherNode,
		ServedElsewhere: locator.isServedByOtherNode, ReachesHolder: locator.reachesHolder, HolderLacksVIP: locator.holderLacksVIP,
		Link: t.interfaceOfVIP, ProbeLink: config.ProbeLink,
		LongTerminating: drains.LongTerminating, LateReplies: datapath.FlushAfter, LongestTransfer: election.DefaultTiming().TransferMax,
		Notify: notify, Count: func(connections int) { config.Metrics.connectionsPromptedToReconnect.Add(float64(connections)) },
	})
	return t
}

// start starts the goroutine that prompts idle TCP clients to reconnect. The goroutine runs until `stop` is called,
// even if the context ends. The speaker calls `stop` last, because clients must also be prompted while it withdraws its
// VIPs.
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

func (t *tickles) interfaceOfVIP(vip netip.Addr) string {
	return t.vipLocator.vipStates.findCommittedRow(viprequest.VIPName(vip)).planOrEmpty().Interface()
}

func (t *tickles) kernelConfigOfVIP(vip netip.Addr) *model.VIP {
	return t.vipLocator.vipStates.findCommittedRow(viprequest.VIPName(vip)).planOrEmpty().State
}

func (t *tickles) kernelConfigOfServedVIP(vip netip.Addr) *model.VIP {
	if r := t.vipLocator.vipStates.findCommittedRow(viprequest.VIPName(vip)); r.isServedByThisNode() && !t.allVIPsWithdrawn.Load() {
		return r.planOrEmpty().State
	}
	return nil
}

// areClientsMovingToOtherNode reports whether the clients of the given VIP are moving to another node while this node
// still has the VIP.
//
// In Layer 2 mode, the result is false once this node's permission to announce VIPs has expired. The election grants
// that permission for a few seconds at a time. When it expires, the kernel removes the VIP by itself, even if the
// reconcile loop hangs.
func (t *tickles) areClientsMovingToOtherNode(vip netip.Addr) bool {
	d := t.vipLocator.vipStates.vipMoveFromSnapshot(vip)
	return d.inProgress() && (d.isBGPMove || t.timeLeftToAnnounceVIPs() > 0)
}

// onGratuitousARP handles a gratuitous ARP or a neighbor advertisement for a VIP of this node.
func (t *tickles) onGratuitousARP(vip netip.Addr) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastGratuitousARPTimeByVIP[vip] = time.Now()
	if d := t.vipLocator.vipStates.vipMoveFromSnapshot(vip); d.inProgress() && !d.reportedVIPMoved {
		t.requestReconcile()
	}
}

// beforeDatapathApply records which VIPs are moving to other nodes, and returns the state to write to the kernel.
//
// The result is `state` plus the removed backends whose connections have not been read from the kernel yet. These
// backends stay for now, because the speaker must know their connections to prompt the clients to reconnect.
func (t *tickles) beforeDatapathApply(state model.NodeState, requeueAfter func(time.Duration)) model.NodeState {
	if t == nil {
		return state
	}
	t.trackVIPMovesToOtherNodes(time.Now(), requeueAfter)
	vips, again := t.tickler.KeepUntilListed(state.VIPs, state.Handovers)
	requeueAfter(again)
	state.VIPs = vips
	return state
}

// trackVIPMovesToOtherNodes records for each VIP whether it is moving to another node. As soon as the VIP's idle TCP
// clients may be prompted to reconnect, it tells the tickler about the move.
func (t *tickles) trackVIPMovesToOtherNodes(now time.Time, requeueAfter func(time.Duration)) {
	// Hold the lock until storeSnapshotOfVIPMoves has run. Otherwise onGratuitousARP could miss a new move, and would
	// not request a reconcile.
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.lastGratuitousARPTimeByVIP, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > gratuitousARPMaxAge })

	for was, r := range t.vipLocator.vipStates.oldAndNewRows() {
		r.moveToOtherNode = detectVIPMoveToOtherNode(was, r, now)
		if !r.moveToOtherNode.inProgress() || r.moveToOtherNode.reportedVIPMoved {
			continue
		}

		if until := r.expectedUnbindTime(now, t.lastGratuitousARPTimeByVIP[r.addr], t.vipLocator); !until.IsZero() {
			t.notifyVIPMoved(r, until)
			continue
		}
		if r.moveToOtherNode.isBGPMove {
			t.notifyTrafficDiverted(r)
		}
		requeueAfter(r.moveToOtherNode.delayUntilNextCheck(now))
	}
	t.vipLocator.vipStates.storeSnapshotOfVIPMoves()
}

// notifyTrafficDiverted tells the tickler that client packets for a VIP now reach another node. It does
// so once for each move of the VIP.
func (t *tickles) notifyTrafficDiverted(r *vipStateRow) {
	if !r.moveToOtherNode.reportedTrafficDiverted {
		r.moveToOtherNode.reportedTrafficDiverted = true
		t.tickler.Diverted(r.planOrEmpty().State)
	}
}

// notifyVIPMoved tells the tickler that another node now serves a VIP, so that the VIP's idle TCP clients can be
// prompted to reconnect. `expectedRemoval` is when this node expects to remove the VIP.
func (t *tickles) notifyVIPMoved(r *vipStateRow, expectedRemoval time.Time) {
	t.notifyTrafficDiverted(r)
	move := &r.moveToOtherNode
	move.reportedVIPMoved = true
	move.tickled = &atomic.Bool{}
	t.tickler.Moved(tickle.Move{VIP: r.planOrEmpty().State, Since: move.startedAt, Until: expectedRemoval, Tickled: move.tickled})
}

// afterDatapathApply tells the tickler, which prompts idle TCP clients to reconnect, about the VIPs that were
// just removed from this node.
func (t *tickles) afterDatapathApply(changed vipStateChanges) {
	if t == nil {
		return
	}

	var released, lost model.VIPs
	for _, c := range changed {
		switch {
		case c.after == noRow || c.after.isServedByThisNode():
		case !t.hasApplied && t.tickler.Keeps(c.after.addr): // the connections continue
		case !t.hasApplied && !c.after.vip.Spec.ByBGP(): // the previous speaker may have had any VIP
			lost = append(lost, c.after.planOrEmpty().State)
		case c.before.boundInterface != "" && !c.before.moveToOtherNode.hasTickledClients():
			lost = append(lost, c.before.planOrEmpty().State)
		case c.before.isServedByThisNode():
			released = append(released, c.before.planOrEmpty().State)
		}
	}

	t.hasApplied = true
	t.tickler.Released(released...)
	t.tickler.Lost(lost...)
}

// beforeWithdrawingAllBGPRoutes starts to prompt the idle TCP clients of all BGP VIPs to reconnect. A stopping speaker
// calls it before it withdraws the routes of these VIPs.
func (t *tickles) beforeWithdrawingAllBGPRoutes() {
	if t == nil {
		return
	}
	now := time.Now()
	for _, r := range t.vipLocator.vipStates.oldAndNewRows() {
		if r.kernelAcceptsBGPTraffic && !r.moveToOtherNode.reportedVIPMoved {
			r.moveToOtherNode.startedAt = now
			r.moveToOtherNode.isBGPMove = true
			t.notifyVIPMoved(r, now.Add(routing.WithdrawGrace))
		}
	}
	t.vipLocator.vipStates.storeSnapshotOfVIPMoves()
}

// beforeRemovingVIPs marks the moves of all VIPs to other nodes as finished. A stopping speaker must call it before it
// removes its VIPs from the kernel. `kept` has the names of the VIPs that stay there.
func (t *tickles) beforeRemovingVIPs(kept map[string]bool) {
	if t == nil {
		return
	}
	t.allVIPsWithdrawn.Store(true)
	for _, r := range t.vipLocator.vipStates.oldAndNewRows() {
		r.moveToOtherNode = vipMoveToOtherNode{}
	}
	t.vipLocator.vipStates.storeSnapshotOfVIPMoves()
	for _, r := range t.vipLocator.vipStates.lastCommittedRows() {
		if r.isServedByThisNode() && !kept[r.vip.Name] {
			t.tickler.Released(r.planOrEmpty().State)
		}
	}
}

const (
	// transferDuration is the time from the first to the third gratuitous ARP of a VIP's new holder. The third one ends
	// a transfer.
	transferDuration = 2 * layer2.BurstInterval
	// A node that gives up a VIP waits for the gratuitous ARP of the new holder, but some network fabrics do not
	// forward it. So after newHolderARPTimeout, the node asks the election whether another node serves the VIP. It asks
	// again every newHolderPollInterval, until newHolderPollTimeout has passed.
	newHolderARPTimeout, newHolderPollInterval, newHolderPollTimeout = 1500 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second
)

// vipMoveToOtherNode describes the period in which a VIP is still on this node while its clients are moving to another
// node. The zero value means that the VIP is not moving.
type vipMoveToOtherNode struct {
	startedAt time.Time
	// isBGPMove is true if routers are switching to another node, and false for a transfer in Layer 2 mode.
	isBGPMove bool
	// These fields are true once the methods Diverted and Moved of tickle.Tickler have been called for this move. They
	// ensure that each method is called only once. The Tickler prompts the idle TCP clients of a moved VIP to
	// reconnect.
	reportedTrafficDiverted, reportedVIPMoved bool
	// tickled is tickle.Move.Tickled. It is nil until the move is reported.
	tickled *atomic.Bool
}

func (d vipMoveToOtherNode) hasTickledClients() bool { return d.tickled != nil && d.tickled.Load() }

func (d vipMoveToOtherNode) inProgress() bool { return !d.startedAt.IsZero() }

// detectVIPMoveToOtherNode returns the move of a VIP away from this node, whether it is already in progress or starts
// now. It returns the zero value if the VIP is not moving. `previous` is the VIP's state after the previous reconcile.
func detectVIPMoveToOtherNode(previous, current *vipStateRow, now time.Time) vipMoveToOtherNode {
	known := current.moveToOtherNode.inProgress()
	onLAN := current.mayBeLeavingThisNode && previous.boundInterface != ""
	mayLoseRouters := known || previous.candidateNodes != current.candidateNodes || previous.bgpRoute != current.bgpRoute
	staysRouted := previous.kernelAcceptsBGPTraffic && current.bgpRoute.Served
	byBGP := staysRouted && mayLoseRouters && current.bgpRoute.IsOutranked(current.candidateNodes)

	switch {
	case !onLAN && !byBGP:
		return vipMoveToOtherNode{}
	case known:
		return current.moveToOtherNode
	case onLAN || !previous.bgpRoute.IsOutranked(previous.candidateNodes):
		return vipMoveToOtherNode{startedAt: now, isBGPMove: !onLAN}
	}
	return vipMoveToOtherNode{}
}

// expectedUnbindTime returns when this node expects to remove this VIP, which is moving to another node.
// `newHolderARPAt` is when the gratuitous ARP of the other node arrived, or zero.
//
// The caller uses the result to prompt the VIP's idle TCP clients to reconnect. The result is the zero time while it is
// too early for that.
//
// In Layer 2 mode the estimate assumes a transfer, which takes transferDuration. If this node gives the VIP up
// because another node has it too, the removal comes slightly sooner: after election.Timing.TransferMin and one ARP or
// NDP probe.
func (r *vipStateRow) expectedUnbindTime(now, newHolderARPAt time.Time, locator vipLocator) time.Time {
	d := r.moveToOtherNode
	switch {
	// With BGP, clients may be prompted to reconnect as soon as this node has withdrawn its route. A cordoned node may
	// never withdraw the route, because it only makes the route less preferred. So clients may also be prompted after
	// tickle.SlowReplies, which gives the backends time to send their pending replies.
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

// delayUntilNextCheck returns the time after which the result of expectedUnbindTime may change without any
// event, or 0.
func (d vipMoveToOtherNode) delayUntilNextCheck(now time.Time) time.Duration {
	switch waited := now.Sub(d.startedAt); {
	case d.isBGPMove:
		return tickle.SlowReplies - waited
	case waited < newHolderPollTimeout:
		return newHolderPollInterval
	}
	return 0
}

// storeSnapshotOfVIPMoves lets other goroutines see which VIPs are moving away from this node. The goroutine that
// prompts idle TCP clients to reconnect needs this, because it must stop before a VIP is removed from the kernel. The
// snapshot that `commit` stores would come too late, because `commit` runs after the kernel has changed.
func (t *vipStateTable) storeSnapshotOfVIPMoves() {
	moves := map[netip.Addr]vipMoveToOtherNode{}
	for _, r := range t.oldAndNewRows() {
		if r.moveToOtherNode.inProgress() {
			moves[r.addr] = r.moveToOtherNode
		}
	}
	t.snapshotOfMovesByVIP.Store(&moves)
}

// vipMoveFromSnapshot returns the move of a VIP to another node, as storeSnapshotOfVIPMoves last stored it. It returns
// the zero value if the VIP is not moving. Any goroutine may call it.
func (t *vipStateTable) vipMoveFromSnapshot(vip netip.Addr) vipMoveToOtherNode {
	if moves := t.snapshotOfMovesByVIP.Load(); moves != nil {
		return (*moves)[vip]
	}
	return vipMoveToOtherNode{}
}
