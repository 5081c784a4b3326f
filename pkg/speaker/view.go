package speaker

import (
	"context"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/election/leasefmt"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
	"github.com/fairlead/fairlead/pkg/speaker/peers"
)

// view is what the speaker knows about its own node, the other nodes and their speakers. All other owners read it. Only
// the reconcile goroutine may use it, with the exceptions that the types of its fields list.
type view struct {
	*shared

	network networkCache
	peers   *peers.Table
	role    electionRole
	nodes   nodeCache

	hostFacts    hostFactsCache
	standaloneLB standaloneLBPoller
	// stopReason is why the speaker is stopping. It is unknown while the speaker runs.
	stopReason model.StopReason
}

func newView(s *shared) *view {
	v := &view{
		shared:       s,
		nodes:        nodeCache{peerTableAtLastUpdate: &peers.Table{}},
		hostFacts:    hostFactsCache{host: s.config.Host, handovers: s.config.Kernel.Handover, nodeProblems: s.problems},
		standaloneLB: standaloneLBPoller{standaloneLBClient: s.config.Standalone, cluster: s.config.Cluster, requestReconcile: s.notify},
	}
	v.invalidateNetwork()
	return v
}

// load reads the facts about the host that the first reconcile needs.
func (v *view) load(ctx context.Context) {
	v.hostFacts.refresh(ctx)
	v.standaloneLB.poll(ctx)
}

func (v *view) start(ctx context.Context, work *sync.WaitGroup) {
	runEach(ctx, work, v.standaloneLB.run)
	if v.config.Liveness != nil {
		runEach(ctx, work, v.config.Liveness.Run)
	}
}

// refreshHostFacts reads the facts about the host again. The goroutine of the resync calls it.
func (v *view) refreshHostFacts(ctx context.Context) {
	v.hostFacts.refresh(ctx)
	if !v.config.Isolated {
		v.hostFacts.reportCiliumNodePorts(v.table.lastCommittedRows())
	}
}

// invalidateNetwork makes the next reconcile read the node's interfaces and addresses. Any goroutine may call it.
func (v *view) invalidateNetwork() { v.network.stale.Store(true) }

// refreshNetworkIfStale reads the node's interfaces and its own addresses, if they may have changed. If it has read
// them, it returns the earlier ones.
func (v *view) refreshNetworkIfStale(path *datapath.Datapath) (before localNetwork, refreshed bool, err error) {
	if !v.network.stale.Swap(false) {
		return localNetwork{}, false, nil
	}

	before = v.network.localNetwork
	current, err := readLocalNetwork(v.config.Kernel.Addresses, path, before)
	if err != nil {
		v.invalidateNetwork()
		return localNetwork{}, false, err
	}
	v.network.localNetwork = current
	return before, true, nil
}

// updateNodeWatch chooses which Nodes the speaker watches. Normally it watches all of them. A speaker that stays out of
// the election in a large cluster watches only its own Node, unless it needs the other Nodes. `isBackend` reports
// whether other nodes forward client packets to this one.
//
// `readyToPlan` is false while the speaker must wait for the initial list of all Nodes. A speaker that holds a VIP
// never waits.
func (v *view) updateNodeWatch(ctx context.Context, p *pass, isBackend func() bool) (readyToPlan bool) {
	cluster := v.config.Cluster
	needsNodes := func(vip *v1alpha1.VIP) bool {
		return plan.NeedsNodesWhileInactive(vip, v.config.Node, cluster.EndpointSlices)
	}
	if p.status.Inactive && (isBackend() || slices.ContainsFunc(cluster.VIPs(), needsNodes)) {
		v.nodes.lastNeededOtherNodesAt = time.Now()
	}

	if p.status.Inactive && time.Since(v.nodes.lastNeededOtherNodesAt) >= nodeWatchIdleTimeout {
		cluster.WatchNodes(ctx, v.config.Node)
		return true
	}
	return cluster.WatchNodes(ctx, "") || len(p.status.VIPsToBind) > 0
}

// updatePeers updates what this speaker knows about the other speakers, and its own role among them.
func (v *view) updatePeers(p *pass, pings *nodeping.Result) {
	before := v.peers
	v.peers = v.buildPeerTable(p.status, pings)
	if before != nil {
		p.newlyDeadNodes = slices.DeleteFunc(slices.Clone(v.peers.Dead()), func(node string) bool { return before.Find(node).Dead() })
	}

	role := electionRoleOf(p.status, v.peers)
	v.table.allRowsDirty = v.table.allRowsDirty || v.role != role
	v.role = role
}

// buildPeerTable returns what this speaker knows about each node. It combines the Node objects, the state that the
// other speakers have published, and the results of pinging the nodes.
func (v *view) buildPeerTable(status election.Status, pings *nodeping.Result) *peers.Table {
	return peers.Build(peers.Input{Self: v.config.Node, Nodes: v.config.Cluster.Nodes(), Status: status, Pings: pings}, v.peers)
}

// pauseNodeUpdates reports whether this reconcile must keep the cached nodes, so that it does not delay a takeover.
func (v *view) pauseNodeUpdates(p *pass) (paused bool) {
	remaining := v.nodes.pauseUpdatesDuringFailover(v.peers, p.status, time.Now())
	if remaining <= 0 {
		return false
	}
	v.nodes.changedInThisReconcile = v.table.allRowsDirty
	p.requeueAfter(remaining)
	return true
}

// updateNodes updates the cached nodes from the Node objects and the heartbeat Leases of their speakers. `self`
// describes this node.
func (v *view) updateNodes(p *pass, self nodeinfo.Node) {
	n := &v.nodes
	n.trackOwnNetwork(p, v.peers.Node(v.config.Node))
	self.AwaitsNetwork = n.awaitsNetwork

	n.changedInThisReconcile = v.table.allRowsDirty || !reflect.DeepEqual(n.localNode, self) || !n.peerTableAtLastUpdate.SameNodes(v.peers)
	n.peerTableAtLastUpdate = v.peers
	n.localNode = self
	if !n.changedInThisReconcile {
		return
	}

	n.all = make([]nodeinfo.Node, 0, len(v.peers.Nodes()))
	for _, node := range v.peers.Nodes() {
		info := self
		if node.Name != v.config.Node {
			info = v.peers.Find(node.Name).NodeInfo()
		}
		n.all = append(n.all, kube.NodeInfo(node, info))
	}
	kube.DropUnusedPodNetworks(n.all)
	n.separateInactiveNodes(p.status.Inactive)
}

// previousHolderAddresses returns the addresses of the other nodes that last held a VIP.
func (v *view) previousHolderAddresses(vip netip.Addr) (addresses []netip.Addr) {
	for _, node := range v.config.Elector.Predecessors(viprequest.VIPName(vip)) {
		if node != v.config.Node {
			addresses = append(addresses, v.nodes.peerTableAtLastUpdate.LastHeartbeat(node).Addresses...)
		}
	}
	return addresses
}

func (v *view) fillLocalNode(p *pass, node *nodeinfo.Node) {
	node.Interfaces = withoutPodInterfaces(v.network.interfacesWithCarrier, v.config.Cluster.VIPs(), nil)
	node.ReportedAddresses = v.network.nodeAddresses
	node.StandaloneVIPs = v.standaloneLB.lastPolledVIPs()
	node.MissingModule = v.hostFacts.cachedMissingKernelModule()
	node.Inactive = p.status.Inactive

	own := v.peers.Self().Info()
	node.TunnelEndpoints = p.status.PreviousProcess.Info().TunnelEndpoints
	node.TunnelFailures = own.TunnelFailures
	node.TunnelError = own.TunnelError
	node.Spare = own.Spare
}

func (v *view) fillSnapshot(snapshot *plan.Snapshot) {
	snapshot.Node = v.config.Node
	snapshot.Isolated = v.config.Isolated
	snapshot.Inactive = v.role.inactive
	snapshot.IsStatusWriter = v.role.writesStatusOfUnheldVIPs

	snapshot.Interfaces = withoutPodInterfaces(v.network.interfaces, snapshot.VIPs, snapshot.Routers)
	snapshot.ProxyUsesIPVS = v.network.kubeProxyUsesIPVS
	snapshot.Calico = v.network.calico
	snapshot.Cilium = v.hostFacts.cachedCiliumSettings()
	snapshot.MissingModule = v.hostFacts.cachedMissingKernelModule()

	snapshot.Nodes = v.nodes.all
	snapshot.Slices = v.config.Cluster.EndpointSlices
}

func (v *view) fillFirstHeartbeat(info *leasefmt.Info) {
	info.Addresses = truncateSlice(maxHeartbeatAddresses, v.network.nodeAddresses)
	info.ProxyUsesIPVS = v.network.kubeProxyUsesIPVS
	info.CalicoUsesEBPF = v.network.calico.UsesEBPF
	info.Isolated = v.config.Isolated
	info.MissingModule = v.hostFacts.cachedMissingKernelModule()
}

func (v *view) fillHeartbeat(p *pass, info *leasefmt.Info) {
	v.fillFirstHeartbeat(info)
	info.Version = v.config.Version
	info.ShuttingDown = v.stopReason == model.StopShutdown
	info.AwaitsNetwork = v.nodes.awaitsNetwork

	info.Interfaces = v.heartbeat.last.Interfaces
	if v.nodes.changedInThisReconcile || p.changed.anyMatch(func(was, now *vipStateRow) bool { return was.vip != now.vip }) {
		info.Interfaces = interfacesForHeartbeat(v.table.lastCommittedRows(), v.network.interfacesWithCarrier)
	}

	info.Silent = truncateSlice(maxHeartbeatFailureCauses, v.nodes.peerTableAtLastUpdate.SilentToReport())
	if v.config.Liveness != nil {
		v.config.Liveness.Describe(info)
	}
}

func (v *view) refreshHeartbeat(info *leasefmt.Info) {
	// This list needs no truncation, because the configuration file of fairlead-lb allows only a limited number of VIPs.
	info.StandaloneVIPs = v.standaloneLB.lastPolledVIPs()
	info.Cilium = v.hostFacts.cachedCiliumSettings()
	info.BootID = v.peers.BootID(v.config.Node)
	info.CalicoStart = kube.CalicoStart(v.peers.Node(v.config.Node))
}

// electionRole is the speaker's role in the election.
type electionRole struct {
	// The field `joined` is true once the speaker has first joined the election and knows which nodes hold the VIPs.
	// `inactive` is true while the speaker stays out of the election, as most speakers of a large cluster do.
	joined, inactive    bool
	inactiveToggleCount int
	// writesStatusOfUnheldVIPs is true if this speaker writes the status of the VIPs that no node holds. Only one
	// speaker of the cluster does so.
	writesStatusOfUnheldVIPs bool
	// activeSpeakersWhileInactive lists the speakers that take part in the election. It is nil while this speaker takes
	// part itself.
	activeSpeakersWhileInactive *election.ActiveList
}

func electionRoleOf(status election.Status, speakers *peers.Table) electionRole {
	now := electionRole{
		joined: status.Joined, inactive: status.Inactive, inactiveToggleCount: status.ActivityChangeCount,
		writesStatusOfUnheldVIPs: speakers.WritesStatuses(),
	}
	if status.Inactive {
		now.activeSpeakersWhileInactive = status.ActiveList
	}
	return now
}

// nodeWatchIdleTimeout is how long an inactive speaker (one that stays out of the election in a large cluster) keeps
// watching all Nodes after it last needed them. Each kubelet updates its Node once in this time
// (nodeStatusReportFrequency), so watching for longer would cost more than listing the Nodes again.
const nodeWatchIdleTimeout = 5 * time.Minute

// nodeCache caches the nodeinfo.Node of all nodes between reconciles.
type nodeCache struct {
	// peerTableAtLastUpdate and localNode are the inputs from which `all` was built. localNode is built from local data
	// and not from this node's heartbeat Lease, because the Lease may be outdated and lists only some interfaces.
	peerTableAtLastUpdate *peers.Table
	localNode             nodeinfo.Node
	// The slice `all` contains every node of the cluster, sorted by name.
	all []nodeinfo.Node
	// inactiveNodes contains the nodes whose speakers stay out of the election in a large cluster. nodesExceptInactive
	// contains all other nodes, including those without a speaker.
	nodesExceptInactive, inactiveNodes []nodeinfo.Node
	// changedInThisReconcile is true if the nodes have changed in the current reconcile.
	changedInThisReconcile bool
	// lastNeededOtherNodesAt is when this speaker last needed the Node objects of the other nodes. It is updated only
	// while the speaker stays out of the election in a large cluster, and decides when the speaker stops watching them.
	lastNeededOtherNodesAt time.Time
	// updatesPausedUntil is the time until which the cache is not updated. It is set when another speaker dies, so that
	// planning for the changed nodes does not delay the takeover of that speaker's VIPs.
	updatesPausedUntil time.Time
	// awaitsNetwork is this node's NodeFacts.AwaitsNetwork. hasServed is true while the node has stayed in service since it
	// last had its network.
	awaitsNetwork, hasServed bool
	calicoWait               calicoWait
}

// In a cluster with more than largeClusterNodeCount nodes, planning for changed nodes takes long enough to delay the
// takeover of a VIP. So after another speaker has died, the nodeCache is not updated for nodeCacheFreezeDuration.
const largeClusterNodeCount, nodeCacheFreezeDuration = 100, 500 * time.Millisecond

// pauseUpdatesDuringFailover pauses the updates of the cache when a speaker in a large cluster has died. An update is
// slow, and would delay the takeover of that speaker's VIPs. The result is how much longer the pause lasts, or 0. If
// more speakers die meanwhile, the pause is not extended.
func (n *nodeCache) pauseUpdatesDuringFailover(newPeers *peers.Table, status election.Status, now time.Time) (remaining time.Duration) {
	if n.updatesPausedUntil.IsZero() && len(n.all) > largeClusterNodeCount && newPeers.LostSpeakerSince(n.peerTableAtLastUpdate) {
		n.updatesPausedUntil = now.Add(nodeCacheFreezeDuration)
	}
	mayTakeOver := status.Joined && !status.Inactive && !n.localNode.Inactive
	if mayTakeOver && now.Before(n.updatesPausedUntil) {
		return n.updatesPausedUntil.Sub(now)
	}
	n.updatesPausedUntil = time.Time{}
	return 0
}

// trackOwnNetwork updates awaitsNetwork. The condition NetworkUnavailable keeps routers away only from a node that
// returns to service. A node that serves keeps its routes, because network plugins set the condition during each upgrade.
func (n *nodeCache) trackOwnNetwork(p *pass, object *corev1.Node) {
	if object == nil {
		return
	}
	if n.calicoWait.isPending(p, object) {
		n.awaitsNetwork, n.hasServed = true, false
		return
	}

	node := kube.NodeInfo(object, nodeinfo.Node{})
	n.hasServed = node.IsInService() && (n.hasServed || !node.NetworkUnavailable)
	n.awaitsNetwork = node.NetworkUnavailable && !n.hasServed
}

// separateInactiveNodes sets nodesExceptInactive and inactiveNodes. An inactive speaker does not tell them apart.
func (n *nodeCache) separateInactiveNodes(selfIsInactive bool) {
	if selfIsInactive || !slices.ContainsFunc(n.all, func(node nodeinfo.Node) bool { return node.Inactive }) {
		n.nodesExceptInactive = n.all
		n.inactiveNodes = nil
		return
	}

	n.nodesExceptInactive = nil
	n.inactiveNodes = make([]nodeinfo.Node, 0, len(n.all))
	for _, node := range n.all {
		if node.Inactive {
			// Clear Inactive in this copy of the node. The planner can then compute which VIPs the node could hold if it
			// joined the election.
			node.Inactive = false
			n.inactiveNodes = append(n.inactiveNodes, node)
		} else {
			n.nodesExceptInactive = append(n.nodesExceptInactive, node)
		}
	}
}
