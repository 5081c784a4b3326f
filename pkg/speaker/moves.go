package speaker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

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
	tickles   *clientReconnectNotifier
	reboot    rebootState
	// arrivedVIPs has the names of the VIPs whose connections have recently moved here from another node.
	arrivedVIPs map[string]bool
	// failedHolders is plan.Snapshot.FailedHolders.
	failedHolders map[string]plan.FailedHolder
	// departures has the VIPs that are leaving this node, or have just left it, until their new holder is known.
	departures map[netip.Addr]departure
	// isStopping is true once a stopping speaker transfers its VIPs.
	isStopping bool
}

// departure says on which interface a VIP was last bound, and when.
type departure struct {
	link string
	at   time.Time
}

// successorKnownWithin is how long after the removal of a VIP its handover may still start. A node without a carrier removes
// the VIP before it transfers it.
const successorKnownWithin = 2 * time.Second

func newMoves(s *shared, v *view, path *datapath.Datapath, drains *drain.Tracker) *moves {
	m := &moves{shared: s, view: v, datapath: path, departures: map[netip.Addr]departure{}}
	m.tickles = newClientReconnectNotifier(s.config, s.newLocator(), drains, s.timeLeftToAnnounceVIPs, s.notify)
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
		HeardWithin: m.newLocator().HeardWithin, CheckBackend: m.config.ProbeBackend, FailoverTimeout: m.config.FailoverTimeout,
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

// start does not start the tickles, which outlive the other goroutines (clientReconnectNotifier.start).
func (m *moves) start(ctx context.Context, work *sync.WaitGroup) {
	runEach(ctx, work, m.handovers.Run)
}

// recordArrivals records for each VIP when this node started to receive connections that another node handled
// before. That happens when this node takes a VIP over, or when the set of nodes that announce a BGP VIP changes. The
// VIPs for which it happened within the last plan.ArrivalPeriod are also stored in m.arrivedVIPs.
func (m *moves) recordArrivals(p *pass) {
	m.arrivedVIPs = map[string]bool{}
	for was, r := range m.table.oldAndNewRows() {
		takesOver := r.heldByThisNode && !was.heldByThisNode
		getsOtherFlows := r.bgpRoute.Served && (!was.bgpRoute.Served || r.candidateNodes != was.candidateNodes)
		if was != noRow && (takesOver || getsOtherFlows) {
			r.movedHereAt = p.now
		}
		if !r.movedHereAt.IsZero() && p.now.Sub(r.movedHereAt) < plan.ArrivalPeriod {
			m.arrivedVIPs[r.vip.Name] = true
		}
	}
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
		VIPs: state.VIPs, Bindings: state.Bindings, LacksAPI: p.status.LacksAPI,
		Holder: func(vip netip.Addr) string { return m.config.Elector.ActingHolder(viprequest.VIPName(vip)).Node },
		Peer: model.Memoize(func(addr netip.Addr) handover.Peer {
			return handoverPeer(speakers.Find(nodeByAddress()[addr]), addr)
		}),
	}
	m.addMovingVIPs(&view, p)

	if obstacle := m.handoverObstacle(); obstacle != nil && len(view.From)+len(view.To) > 0 {
		if len(view.From) > 0 {
			klog.FromContext(ctx).Error(obstacle, "The open connections of VIPs that move to this node are reset")
		}
		view.From = nil
		view.To = nil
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
func (m *moves) addMovingVIPs(view *handover.View, p *pass) {
	view.Leaving = map[netip.Addr]bool{}
	view.From = map[netip.Addr]netip.Addr{}
	view.To = map[netip.Addr]netip.Addr{}
	view.FailedOver = map[netip.Addr]bool{}
	maps.DeleteFunc(m.departures, func(_ netip.Addr, d departure) bool { return p.now.Sub(d.at) > successorKnownWithin })

	var moving []*vipStateRow
	for was, r := range m.table.oldAndNewRows() {
		if r.mayBeLeavingThisNode {
			view.Leaving[r.addr] = true
		}
		if was.boundInterface != "" && !r.staysOnThisNode() {
			m.departures[r.addr] = departure{link: was.boundInterface, at: p.now}
		}
		leaves := !r.staysOnThisNode() && m.departures[r.addr].link != "" && !m.isStopping
		arrives := r.staysOnThisNode() && !was.staysOnThisNode()
		if (leaves || arrives) && !r.vip.Spec.ByBGP() {
			moving = append(moving, r)
		}
	}
	if len(moving) == 0 {
		return
	}

	for i, last := range m.config.LastMoves(model.Map(moving, func(r *vipStateRow) string { return r.vip.Name })...) {
		switch r := moving[i]; {
		case !r.staysOnThisNode() && last.From == m.config.Node:
			m.addNewHolder(view, r, p.status.Peers.Find(last.To), last.IsFailover)
		case r.staysOnThisNode() && last.To == m.config.Node:
			m.addOldHolder(view, r, p.status.Peers.Find(last.From), last.IsFailover)
		}
	}
}

// addNewHolder adds the node to which a VIP is moving. A transfer counts as a failover if the VIP has already left this node.
func (m *moves) addNewHolder(view *handover.View, r *vipStateRow, peer election.PeerStatus, isFailover bool) {
	if addr, found := m.handoverAddress(peer, r.addr, m.departures[r.addr].link); found && hasCarrier(peer.Info(), addr) {
		view.To[r.addr] = addr
		view.FailedOver[r.addr] = isFailover || !r.heldByThisNode
	}
	if !r.heldByThisNode {
		delete(m.departures, r.addr)
	}
}

// addOldHolder adds the node from which a VIP has arrived. A transfer counts as a failover if that node has no carrier.
func (m *moves) addOldHolder(view *handover.View, r *vipStateRow, peer election.PeerStatus, isFailover bool) {
	if addr, found := m.handoverAddress(peer, r.addr, r.planOrEmpty().Interface()); found {
		view.From[r.addr] = addr
		view.FailedOver[r.addr] = isFailover || !hasCarrier(peer.LiveInfo(), addr)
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

// staysOnThisNode reports whether this node holds the VIP, and the VIP is not leaving.
func (r *vipStateRow) staysOnThisNode() bool { return r.heldByThisNode && !r.mayBeLeavingThisNode }

// beforeApply records which VIPs are moving to other nodes, and returns the state to write to the kernel.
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
	return handover.Peer{
		Node: peer.Node, Alive: peer.Alive, Failed: peer.LostVIPs, Report: info.Handovers, OnLink: hasCarrier(info, addr),
		Heard: peer.Heard, AwayFor: peer.AwayFor,
	}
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
