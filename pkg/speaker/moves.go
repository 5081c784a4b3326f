package speaker

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/handover"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/election/leasefmt"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/speaker/drain"
)

// moves looks after the connections of VIPs that move to or from this node. After a planned move or a short failure, the
// old holder finishes them (package handover). Otherwise their clients are prompted to reconnect (package tickle).
type moves struct {
	*shared
	view     *view
	datapath *datapath.Datapath

	handovers *handover.Tracker
	tickles   *tickles
	reboot    rebootState
	// arrivedVIPs and failedHolders are the fields Arriving and FailedHolders of plan.Snapshot.
	arrivedVIPs   map[string]bool
	failedHolders map[string]plan.FailedHolder
	// isStopping is true once a stopping speaker transfers its VIPs.
	isStopping bool
}

func newMoves(s *shared, v *view, path *datapath.Datapath, drains *drain.Tracker) *moves {
	m := &moves{shared: s, view: v, datapath: path}
	m.tickles = newTickles(s.config, s.newLocator(), drains, s.timeLeftToAnnounceVIPs, s.notify)
	m.handovers = m.newHandoverTracker()
	if m.tickles != nil {
		path.Arrived = m.tickles.tickler.Arrived
		m.tickles.tickler.Keeps = m.handovers.Keeps
	}
	return m
}

func (m *moves) newHandoverTracker() *handover.Tracker {
	config := handover.Config{
		Kernel: m.config.Kernel.Handover, Notify: m.notify, Ended: m.reportHandoverReset,
		ReachesHolder: func(vip netip.Addr) bool { return m.config.Elector.ActingHolder(viprequest.VIPName(vip)).Reachable },
		Prompt:        func(string, []model.Connection) {}, Lost: func(...*model.VIP) {}, Remind: func(...*model.VIP) {},
		HeardWithin: m.newLocator().HeardWithin, CheckBackend: m.config.ProbeBackend,
	}
	if config.CheckBackend == nil {
		config.CheckBackend = healthcheck.Once
	}
	if m.tickles != nil {
		config.Prompt = m.tickles.tickler.Prompt
		config.Lost = m.tickles.tickler.Lost
		config.Remind = m.tickles.tickler.Remind
	}
	return handover.New(config)
}

// loadHandovers continues the handovers of the node's previous speaker.
func (m *moves) loadHandovers(ctx context.Context) {
	if m.config.Kernel.Handover == nil {
		return
	}
	if err := m.handovers.Load(); err != nil {
		klog.FromContext(ctx).Error(err, "Connections from before a planned move are reset")
	}
}

// start does not start the tickles, which outlive the other goroutines (tickles.start).
func (m *moves) start(ctx context.Context, work *sync.WaitGroup) {
	runEach(ctx, work, m.handovers.Run)
}

// planHandovers starts the handovers of the VIPs that are moving, and adds all handovers to the desired state.
func (m *moves) planHandovers(ctx context.Context, p *pass) {
	if m.config.Kernel.Handover == nil || m.config.LastMoves == nil {
		return
	}

	state := &p.result.State
	speakers := p.status.Peers // the functions below must not keep the whole pass alive
	nodeByAddress := sync.OnceValue(func() map[netip.Addr]string { return nodesByAddress(speakers) })
	view := handover.View{
		VIPs: state.VIPs, Bindings: state.Bindings, LacksAPI: p.status.LacksAPI, IsCordoned: m.isCordoned() || m.isExcluded(),
		Holder: func(vip netip.Addr) string { return m.config.Elector.ActingHolder(viprequest.VIPName(vip)).Node },
		Peer: model.Memoize(func(addr netip.Addr) handover.Peer {
			return handoverPeer(speakers.Find(nodeByAddress()[addr]), addr)
		}),
	}
	m.addMovingVIPs(&view, speakers)

	if obstacle := m.handoverObstacle(); obstacle != nil && len(view.Arrivals)+len(view.Departures) > 0 {
		if len(view.Arrivals) > 0 {
			klog.FromContext(ctx).Error(obstacle, "The open connections of VIPs that move to this node are reset")
		}
		view.Arrivals, view.Departures = nil, nil
	}
	state.Handovers = m.handovers.Update(view)
}

// handoverObstacle returns why this node cannot take part in handovers, or nil.
func (m *moves) handoverObstacle() error {
	if m.view.hostFacts.lacksHandoverScheduler.Load() {
		return handoverSchedulerMissing.Err()
	}
	return m.datapath.HandoverObstacle()
}

// addMovingVIPs adds the VIPs that are leaving this node or have just arrived to a view.
func (m *moves) addMovingVIPs(view *handover.View, peers election.PeerStatuses) {
	view.Leaving = map[netip.Addr]bool{}
	for was, r := range m.table.oldAndNewRows() {
		if r.mayBeLeavingThisNode {
			view.Leaving[r.addr] = true
		}

		holders := r.move.holders
		switch {
		case r.vip.Spec.ByBGP():
		case r.isDeparting() && holders.From == m.config.Node && !m.isStopping:
			m.addDeparture(view, r, peers.Find(holders.To))
		case vipStateChange{was, r}.settles() && holders.To == m.config.Node:
			m.addArrival(view, r, peers.Find(holders.From))
		}
	}
}

// addDeparture adds a VIP that moves to a peer. A transfer counts as a failover if the VIP has already left this node.
func (m *moves) addDeparture(view *handover.View, r *vipStateRow, peer election.PeerStatus) {
	if addr, found := m.handoverAddress(peer, r.addr, r.move.link); found && hasCarrier(peer.Info(), addr) {
		isFailover := r.move.holders.IsFailover || !r.heldByThisNode
		view.Departures = append(view.Departures, handover.Move{VIP: r.addr, Peer: addr, IsFailover: isFailover})
	}
}

// addArrival adds a VIP that has come from a peer. A transfer counts as a failover if that node has no carrier.
func (m *moves) addArrival(view *handover.View, r *vipStateRow, peer election.PeerStatus) {
	if addr, found := m.handoverAddress(peer, r.addr, r.planOrEmpty().Interface()); found {
		isFailover := r.move.holders.IsFailover || !hasCarrier(peer.LiveInfo(), addr)
		view.Arrivals = append(view.Arrivals, handover.Move{VIP: r.addr, Peer: addr, IsFailover: isFailover, Absence: r.move.absence})
	}
}

// handoverAddress returns the address that the other node of a handover has on the VIP's link, if that node can take part.
func (m *moves) handoverAddress(peer election.PeerStatus, vip netip.Addr, linkName string) (_ netip.Addr, found bool) {
	info, links := peer.Info(), m.view.network.interfaces
	link := slices.IndexFunc(links, func(i model.Interface) bool { return i.Name == linkName })
	if isStopping := len(info.StoppingMACs) > 0; link < 0 || isStopping || !info.FinishesConnections() {
		return netip.Addr{}, false
	}

	for _, addr := range info.Addresses {
		if addr.Is4() == vip.Is4() && addr.IsGlobalUnicast() && isOnLink(links[link], addr) {
			return addr, true
		}
	}
	return netip.Addr{}, false
}

// beforeApply returns the state to write to the kernel.
func (m *moves) beforeApply(p *pass) model.NodeState {
	state := p.result.State
	state.VIPs = m.handovers.WithoutUnreachableBackends(state.VIPs)
	return m.tickles.beforeDatapathApply(state, p.requeueAfter)
}

// afterApply tells the handovers that the kernel has their state, or that another program had changed their rules.
func (m *moves) afterApply(p *pass) {
	m.handovers.Applied()
	if p.outcome.Repairs[datapath.LayerNFTables].Count > 0 {
		m.handovers.Interrupted()
	}
}

// update prompts the clients of the VIPs that this node no longer serves, and counts the VIPs that depend on it.
func (m *moves) update(p *pass) {
	m.tickles.afterDatapathApply(p.changed)
	m.countRebootBlockers(p)
}

func (m *moves) fillSnapshot(snapshot *plan.Snapshot) {
	snapshot.Arriving = m.arrivedVIPs
	snapshot.FailedHolders = m.failedHolders
	snapshot.Finishing = m.finishingVIPNames()
}

func (m *moves) refreshHeartbeat(info *leasefmt.Info) {
	info.Handovers = m.handovers.Report()
	info.Handovers.Off = m.config.Kernel.Handover == nil || m.handoverObstacle() != nil
	info.RebootBlockers = m.reboot.published(info)
}

// finishingVIPNames returns the names of the VIPs whose connections this node finishes, or nil.
func (m *moves) finishingVIPNames() (names map[string]bool) {
	if keeping := m.handovers.State().Keeping; len(keeping) > 0 {
		names = model.SetOf(model.Map(keeping, func(kept model.Keeping) string { return viprequest.VIPName(kept.VIP) }))
	}
	return names
}

func (m *moves) reportHandoverReset(reset handover.Reset) {
	if r := m.table.findCommittedRow(viprequest.VIPName(reset.VIP)); r != noRow {
		m.config.Recorder.Event(r.vip, corev1.EventTypeWarning, v1alpha1.VIPReasonHandoverEnded, fmt.Sprintf(
			"node %s reset %s from before the move from node %s, because %s",
			m.config.Node, countConnections(reset.Connections), cmp.Or(reset.OldHolder, m.config.Node), reset.Cause))
	}
}

func isOnLink(link model.Interface, addr netip.Addr) bool {
	return slices.ContainsFunc(link.Prefixes, func(network netip.Prefix) bool { return network.Contains(addr) })
}

// hasCarrier reports whether a heartbeat lists an interface for an address of its node. It lists only those with a carrier.
func hasCarrier(info *leasefmt.Info, addr netip.Addr) bool {
	return slices.ContainsFunc(info.Interfaces, func(link model.Interface) bool { return isOnLink(link, addr) })
}

func handoverPeer(peer election.PeerStatus, addr netip.Addr) handover.Peer {
	info := peer.LiveInfo()
	return handover.Peer{Node: peer.Node, Alive: peer.Alive, Failed: peer.LostVIPs, Report: info.Handovers, OnLink: hasCarrier(info, addr)}
}

func nodesByAddress(peers election.PeerStatuses) map[netip.Addr]string {
	nodes := map[netip.Addr]string{}
	for _, peer := range peers {
		for _, addr := range peer.Info().Addresses {
			if peer.Alive || nodes[addr] == "" { // a new node may have the address of a removed one
				nodes[addr] = peer.Node
			}
		}
	}
	return nodes
}

func countConnections(count int) string {
	if count == 1 {
		return "1 connection"
	}
	return fmt.Sprintf("%d connections", count)
}
