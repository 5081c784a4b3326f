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

// gratuitousARPMaxAge is how long a gratuitous ARP of another node is remembered. The packet can arrive before this
// speaker has learned that the VIP is moving to that node.
const gratuitousARPMaxAge = time.Second

// tickles tells the tickle.Tickler when a VIP or some of its connections leave this node. It is nil if tickles are off, and
// the methods that other types call then do nothing.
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

func newTickles(config Config, locator vipLocator, drains *drain.Tracker, remainingAnnounceTime func() time.Duration, notify func()) *tickles {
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

// start runs the Tickler until `stop` is called, even if the context ends, because a stopping speaker sends tickles while it
// withdraws its VIPs.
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

// beforeDatapathApply returns the state to write to the kernel. That is `state` plus the removed backends whose clients have
// not been listed yet.
func (t *tickles) beforeDatapathApply(state model.NodeState, requeueAfter func(time.Duration)) model.NodeState {
	if t == nil {
		return state
	}

	t.notifyOfOutgoingMoves(time.Now(), requeueAfter)
	for was, r := range t.vipLocator.vipStates.oldAndNewRows() {
		if r.bgpRoute.ReroutedUntil.After(was.bgpRoute.ReroutedUntil) {
			t.tickler.Rerouted(r.planOrEmpty().State, state.TunnelPeers)
		}
	}

	vips, again := t.tickler.KeepUntilListed(state.VIPs, state.Handovers)
	requeueAfter(again)
	state.VIPs = vips
	return state
}

// notifyOfOutgoingMoves tells the tickler about each VIP that is moving to another node, as soon as tickles may be sent.
func (t *tickles) notifyOfOutgoingMoves(now time.Time, requeueAfter func(time.Duration)) {
	// Hold the lock until storeSnapshotOfVIPMoves has run. Otherwise onGratuitousARP could miss a new move, and would
	// not request a reconcile.
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.lastGratuitousARPTimeByVIP, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > gratuitousARPMaxAge })

	for _, r := range t.vipLocator.vipStates.oldAndNewRows() {
		if !r.move.outgoing.inProgress() || r.move.outgoing.reportedVIPMoved {
			continue
		}

		if until := r.expectedUnbindTime(now, t.lastGratuitousARPTimeByVIP[r.addr], t.vipLocator); !until.IsZero() {
			t.notifyVIPMoved(r, until)
			continue
		}
		if r.move.outgoing.isBGPMove {
			t.notifyTrafficDiverted(r)
		}
		requeueAfter(r.move.outgoing.delayUntilNextCheck(now))
	}
	t.vipLocator.vipStates.storeSnapshotOfVIPMoves()
}

// notifyTrafficDiverted tells the tickler that client packets for a VIP now reach another node. It does
// so once for each move of the VIP.
func (t *tickles) notifyTrafficDiverted(r *vipStateRow) {
	if !r.move.outgoing.reportedTrafficDiverted {
		r.move.outgoing.reportedTrafficDiverted = true
		t.tickler.Diverted(r.planOrEmpty().State)
	}
}

// notifyVIPMoved tells the tickler that another node now serves a VIP. `expectedRemoval` is when this node expects to
// remove the VIP.
func (t *tickles) notifyVIPMoved(r *vipStateRow, expectedRemoval time.Time) {
	t.notifyTrafficDiverted(r)
	move := &r.move.outgoing
	move.reportedVIPMoved = true
	move.tickled = &atomic.Bool{}
	t.tickler.Moved(tickle.Move{VIP: r.planOrEmpty().State, Since: move.startedAt, Until: expectedRemoval, Tickled: move.tickled})
}

// afterDatapathApply tells the tickler about the VIPs that were just removed from this node.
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
		case c.before.boundInterface != "" && !c.before.move.outgoing.hasTickledClients():
			lost = append(lost, c.before.planOrEmpty().State)
		case c.before.isServedByThisNode():
			released = append(released, c.before.planOrEmpty().State)
		}
	}

	t.hasApplied = true
	t.tickler.Released(released...)
	t.tickler.Lost(lost...)
}

// beforeWithdrawingAllBGPRoutes reports all BGP VIPs as moved. A stopping speaker calls it before it withdraws their routes.
func (t *tickles) beforeWithdrawingAllBGPRoutes() {
	if t == nil {
		return
	}

	now := time.Now()
	for _, r := range t.vipLocator.vipStates.oldAndNewRows() {
		if r.kernelAcceptsBGPTraffic && !r.move.outgoing.reportedVIPMoved {
			r.move.outgoing.startedAt = now
			r.move.outgoing.isBGPMove = true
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
		r.move.outgoing = outgoingMove{}
	}
	t.vipLocator.vipStates.storeSnapshotOfVIPMoves()

	for _, r := range t.vipLocator.vipStates.lastCommittedRows() {
		if r.isServedByThisNode() && !kept[r.vip.Name] {
			t.tickler.Released(r.planOrEmpty().State)
		}
	}
}
