package speaker

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/election/leasefmt"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/plan/candidate"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
	"github.com/fairlead/fairlead/pkg/speaker/deadnodes"
	"github.com/fairlead/fairlead/pkg/speaker/drain"
	"github.com/fairlead/fairlead/pkg/speaker/health"
	"github.com/fairlead/fairlead/pkg/speaker/healthserver"
	"github.com/fairlead/fairlead/pkg/speaker/outlier"
	"github.com/fairlead/fairlead/pkg/speaker/tunnels"
)

// backends tracks which backends can take connections, and the paths to them: health checks, dead nodes, drains,
// tunnels and the relay for the PROXY protocol.
type backends struct {
	*shared
	view     *view
	datapath *datapath.Datapath

	// These components have their own goroutines. Their types say which methods other goroutines may call.
	health        *health.Monitor
	healthServer  *healthserver.Server
	deadNodes     *deadnodes.Monitor
	drains        *drain.Tracker
	tunnels       *tunnels.Monitor
	snatAddresses *snatAddressFinder
	// routeCache has a lock, because the goroutine of the resync refreshes it.
	routeCache backendRouteCache

	// Only the reconcile goroutine may use these fields.
	tunnelWait   tunnels.Wait
	udpEndpoints udpEndpointTracker
	podIPReuse   podIPReuseDetector
	relay        proxyProtocolRelayState
}

func newBackends(s *shared, v *view, path *datapath.Datapath) *backends {
	c := &s.config
	b := &backends{shared: s, view: v, datapath: path}
	b.health = b.newHealthMonitor()
	b.healthServer = healthserver.New()
	b.deadNodes = deadnodes.New(deadnodes.Config{
		Node: c.Node, Pinger: c.Pinger, GatewayTo: c.GatewayTo, Connections: c.Kernel.IPVS.Connections, Probe: c.ProbeBackend,
		Observe: c.Metrics.recordNodePingResults, Recorder: c.Recorder,
	})
	b.drains = drain.NewTracker(drain.Config{
		IPVS: c.Kernel.IPVS, Recorder: c.Recorder, Draining: c.Metrics.backendsDraining,
		DSRAddresses: c.Kernel.Addresses.DSRAddresses, Notify: s.notify, Probe: c.ProbeBackend, FailedNodes: b.findFailedNodes,
	})

	b.tunnels = tunnels.New(tunnels.Config{Node: c.Node, Election: s.newLocator(), Prober: c.TunnelProber, PMTU: c.PMTU})
	b.snatAddresses = newSNATAddressFinder(s.config, s.table.lastCommittedRows, s.notify)
	b.routeCache.lookUpOutgoingInterface = c.Kernel.Addresses.LinkTo
	return b
}

func (b *backends) newHealthMonitor() *health.Monitor {
	c := b.config
	config := health.Config{
		Node: c.Node, Slices: b.config.Cluster.EndpointSlices, Notify: b.notify, Recorder: c.Recorder,
		Problems: b.problems, Metrics: c.Metrics.healthMonitorMetrics,
		Checker: healthcheck.New(healthcheck.Config{Notify: b.notify, Observe: c.Metrics.recordHealthCheck, Probe: c.ProbeBackend}),
		Find: func(addr netip.Addr) health.VIP {
			return b.table.findCommittedRow(viprequest.VIPName(addr)).toHealthMonitorVIP()
		},
	}
	if c.Counters != nil {
		config.Detector = outlier.New(outlier.Config{
			Traffic: traffic.NewWatcher(c.Counters, b.ports), Notify: b.notify, Off: c.NoOutlierDetection, Probe: c.ProbeBackend,
		})
	}
	return health.New(config)
}

func (b *backends) start(ctx context.Context, work *sync.WaitGroup) {
	runEach(ctx, work, b.snatAddresses.run, b.health.Run, b.healthServer.Run, b.drains.Run, b.drains.RunPodProbes, b.deadNodes.Run, b.tunnels.Run)
	if b.config.ProxyRelay != nil {
		runEach(ctx, work, b.config.ProxyRelay.Run)
	}
}

// refreshRoutes looks up the routes to the backends again. The goroutine of the resync calls it.
func (b *backends) refreshRoutes() {
	b.deadNodes.RoutesChanged()
	b.routeCache.refresh()
}

// onNetworkRefreshed forgets the routes to the backends if the node's network has changed.
func (b *backends) onNetworkRefreshed(before localNetwork) {
	b.routeCache.invalidateIfInterfacesChanged(before.interfaces, b.view.network.interfaces)
	// When the node's addresses change, as when the network plugin starts, its routes may have changed too.
	if !slices.Equal(before.nodeAddresses, b.view.network.nodeAddresses) {
		b.deadNodes.RoutesChanged()
	}
}

// receivesFromOtherNodes reports whether other nodes forward client packets to this node, through tunnels or by DSR.
func (b *backends) receivesFromOtherNodes() bool {
	return len(b.heartbeat.last.TunnelEndpoints) > 0 || slices.ContainsFunc(b.drains.Planned(), (*model.VIP).HasDSRBackends)
}

// checkRelay checks whether any VIP uses the PROXY protocol, and whether the program that adds its
// headers works on this node.
func (b *backends) checkRelay(p *pass) {
	watcher := b.config.ProxyRelay
	r := &b.relay
	needs := func(r *vipStateRow) bool { return r.vip != nil && vipinfo.NeedsRelay(r.vip) }
	if b.table.anyRowChanged(func(was, now *vipStateRow) bool { return was.vip != now.vip && (needs(was) || needs(now)) }) {
		services := plan.RelayServices(b.config.Cluster.VIPs())
		if !r.neededByAnyVIP && b.heartbeat.started {
			r.neededSince = time.Now()
		}
		r.neededByAnyVIP = len(services) > 0
		if watcher != nil && !b.config.Isolated {
			watcher.SetServices(services)
		}
	}

	switch {
	case !r.neededByAnyVIP:
		r.currentProblem = ""
	case b.config.Isolated:
		r.currentProblem = model.RelayIsolated
	case watcher == nil:
		r.currentProblem = model.RelayMissing
	default:
		r.currentProblem = watcher.Problem()
	}

	r.problemAfterGracePeriod = r.currentProblem
	if left := peerRelayReportDelay - time.Since(r.neededSince); r.currentProblem != "" && left > 0 {
		r.problemAfterGracePeriod = ""
		p.requeueAfter(left)
	}
}

// followDeadNodes takes note of the nodes that have died or recovered.
func (b *backends) followDeadNodes(ctx context.Context) {
	b.deadNodes.Follow(ctx, b.view.peers, b.view.nodes.all)
}

// refresh collects what the plan needs to know about the backends: their health, and whether pods have lost their IPs.
func (b *backends) refresh(p *pass) {
	p.requeueAfter(b.health.Refresh(p.status, b.view.peers, b.config.Clock()))
	b.podIPReuse.update(b.config.Kernel, plan.LocalEgressPods(b.config.Cluster.VIPs(), b.config.Node, b.config.Cluster.EndpointSlices))
}

// recordPlan fills the columns about the backends of each VIP, and starts to wait for the tunnels that the plan lacks.
func (b *backends) recordPlan(p *pass) {
	sources := candidate.EgressSources{}
	for _, r := range b.table.rowsSortedByAddress {
		r.egressSourceIPConflict = sources.Add(r.addr, r.candidateNodes)
		r.backendOutage = b.health.Outage(r.addr)
	}
	p.requeueAfter(b.tunnelWait.Update(p.result.AwaitedTunnels, time.Now()))
}

func (b *backends) completePlan(p *pass) { p.result.State.TunnelMTU = b.tunnels.MTU() }

// queueUDPFlush has the conntrack entries of lost UDP endpoints deleted, now or in a later reconcile.
func (b *backends) queueUDPFlush(p *pass) {
	b.udpEndpoints.update(&b.table, b.config.Cluster.EndpointSlices)
	ports, wait := b.udpEndpoints.takeDue(time.Now())
	b.datapath.QueueUDPEndpoints(ports)
	p.requeueAfter(wait)
}

// updateDrains starts and ends the drains that the applied plan asks for.
func (b *backends) updateDrains(p *pass) {
	b.drains.Update(p.vips, withKeptVIPs(p.outcome.Bound, p.result.State.Handovers), p.result)
}

// withKeptVIPs returns the bound VIPs together with those whose connections this node finishes.
func withKeptVIPs(bound []model.Binding, handovers model.Handovers) []model.Binding {
	if len(handovers.Keeping) == 0 {
		return bound
	}
	kept := model.Map(handovers.Keeping, func(kept model.Keeping) model.Binding { return model.Binding{Addr: kept.VIP} })
	return model.Sorted(slices.Concat(bound, kept), model.Binding.Compare)
}

// update starts and stops the health checks, pings and servers for the VIPs that have changed.
func (b *backends) update(p *pass) {
	p.healthChanges = p.changed.toHealthMonitorChanges()
	b.health.Update(p.healthChanges)

	for _, c := range p.changed {
		b.deadNodes.ReplaceBackends(c.before.planOrEmpty().Hosts, c.after.planOrEmpty().Hosts)
	}
	b.deadNodes.FollowTunnels(p.outcome.Table.VIPs)
	b.deadNodes.UpdateTargets(b.view.nodes.all, b.view.nodes.changedInThisReconcile, p.nextHopNodes)
	reportBackendsOnDeadNodes(b.deadNodes, p.changed, b.table.lastCommittedRows(), b.view.peers.ReportsDeadNodes())

	if p.changed.anyMatch(func(was, now *vipStateRow) bool { return was.vipPlan != now.vipPlan }) {
		b.healthServer.Update(b.table.lastCommittedVIPPlans())
		b.snatAddresses.requestBackendScan()
	}
}

// updateTunnels chooses the tunnels to this node that are probed.
func (b *backends) updateTunnels(p *pass) {
	b.tunnels.Update(p.outcome, b.view.nodes.all, b.view.peers, p.synced)
}

// emitEvents emits the events about backends that have failed or recovered.
func (b *backends) emitEvents(p *pass) { b.health.MakeEvents(p.healthChanges) }

func (b *backends) fillLocalNode(node *nodeinfo.Node) {
	node.NoRelay = b.relay.problemAfterGracePeriod
}

func (b *backends) fillSnapshot(snapshot *plan.Snapshot) {
	snapshot.Health = b.health.Results()
	snapshot.DeadNodes = b.deadNodes.ByHost()
	snapshot.StaleEgressPods = b.podIPReuse.possiblyReassignedIPs

	snapshot.InterfaceTo = b.routeCache.interfaceTo
	snapshot.RouteGeneration = b.routeCache.currentGeneration()
	snapshot.OverdueTunnels = b.tunnelWait.Overdue
	snapshot.NoRelay = b.relay.currentProblem

	snapshot.Previous = b.drains.Planned()
	snapshot.DrainProgress = b.drains.Progress
	snapshot.DrainGeneration = b.drains.NextRound()
	snapshot.KeepsSYNService = b.drains.KeepsSYNService
}

func (b *backends) fillFirstHeartbeat(info *leasefmt.Info) {
	info.Unprobed4 = true
	info.Unprobed6 = true
	info.ProbesTunnels = b.tunnels.IsPartner()
	info.PodChecks = &model.PodChecks{Starting: true}
}

func (b *backends) fillHeartbeat(p *pass, info *leasefmt.Info) {
	info.NoRelay = b.relay.currentProblem
	info.PodsUnreached = truncateSlice(deadnodes.MaxPublished, b.view.peers.Unanswered(nodeping.ToPods))
	info.DeadNodes = truncateSlice(deadnodes.MaxPublished, b.deadNodes.Reported())
	b.tunnels.Describe(info, p.outcome, b.view.hostFacts.cachedCiliumSettings())
	p.requeueAfter(b.health.FillHeartbeat(info, b.config.Clock()))
	info.SourceIPs = b.snatAddresses.addressesForHeartbeat(b.view.network.nodeAddresses)
}

// ports lists the ports of all VIPs with their IPVS services, as of the last reconcile. Any goroutine may call it, and
// it never blocks a reconcile.
func (b *backends) ports() (ports []traffic.Port) {
	rows := slices.DeleteFunc(slices.Clone(b.table.lastCommittedRows()), func(r *vipStateRow) bool { return r.planOrEmpty().State == nil })
	slices.SortFunc(rows, func(x, y *vipStateRow) int { return x.addr.Compare(y.addr) })

	states := make(model.VIPs, len(rows))
	for i, r := range rows {
		states[i] = r.vipPlan.State
	}
	states.SeparateMarks(b.drains.Planned())

	for i, r := range rows {
		down := b.health.FailingOwnPods(r.vipPlan)
		for _, port := range ipvsPortsOfVIP(r.vip, r.vipPlan, states[i], r.boundInterface != "" && !r.mayBeLeavingThisNode) {
			port.Routed = r.kernelAcceptsBGPTraffic
			port.Down = down
			port.Dead = r.vipPlan.Dead
			ports = append(ports, port)
		}
	}
	return ports
}

// ipvsPortsOfVIP returns the ports of a VIP, each with its IPVS virtual services. It leaves out the ports that
// have none.
func ipvsPortsOfVIP(vip *v1alpha1.VIP, vipPlan *plan.VIPPlan, state *model.VIP, announcedByThisNode bool) (ports []traffic.Port) {
	for _, frontend := range vip.Spec.Frontends {
		key := frontendKey(state.Addr, &frontend)
		first, found := slices.BinarySearchFunc(state.VirtualServices, key, model.VirtualService.Compare)
		if !found {
			continue
		}
		end := first + 1
		for end < len(state.VirtualServices) && state.VirtualServices[end].ByAddress() == key {
			end++
		}
		if state.IsLocalPort(key) { // the node at the other end of a tunnel counts these connections
			end = first + 1
		}

		ports = append(ports, traffic.Port{
			Service:         types.NamespacedName{Namespace: frontend.Service.Namespace, Name: frontend.Service.Name},
			VirtualServices: state.VirtualServices[first:end], Held: announcedByThisNode, Outliers: vipPlan.OutlierPolicy(&frontend),
			DSR: slices.ContainsFunc(state.VirtualServices[first].Backends,
				func(b model.Backend) bool { return b.Forwarding != model.Masquerade }),
		})
	}
	return ports
}

func (r *vipStateRow) toHealthMonitorVIP() health.VIP {
	return health.VIP{
		Object: r.vip, Addr: r.addr, Plan: r.planOrEmpty(), WritesStatus: r.thisNodeWritesStatus, ReportsBackends: r.thisNodeEmitsBackendEvents,
	}
}

func (c vipStateChanges) toHealthMonitorChanges() []health.Change {
	return model.Map(c, func(c vipStateChange) health.Change {
		return health.Change{Was: c.before.toHealthMonitorVIP(), Now: c.after.toHealthMonitorVIP()}
	})
}

// reportBackendsOnDeadNodes emits the events about backends on dead nodes. Several nodes announce a BGP VIP, but only
// one of them should emit its events. `reportsForBGPVIPs` is true if this is that node.
func reportBackendsOnDeadNodes(monitor *deadnodes.Monitor, changed vipStateChanges, rows []*vipStateRow, reportsForBGPVIPs bool) {
	backends := func(yield func(model.DeadBackend) bool) {
		for _, r := range rows {
			for _, backend := range r.deadBackendsToReport(reportsForBGPVIPs) {
				if !yield(backend) {
					return
				}
			}
		}
	}
	differs := func(was, now *vipStateRow) bool {
		return !slices.Equal(was.deadBackendsToReport(reportsForBGPVIPs), now.deadBackendsToReport(reportsForBGPVIPs))
	}
	monitor.Report(backends, changed.anyMatch(differs))
}

// deadBackendsToReport returns the VIP's backends on dead nodes, or nil if another node is responsible for reporting
// them.
func (r *vipStateRow) deadBackendsToReport(reportsForBGPVIPs bool) []model.DeadBackend {
	reportsForBGP := reportsForBGPVIPs && r.kernelAcceptsBGPTraffic
	if r.thisNodeEmitsBackendEvents || r.thisNodeWritesStatus || reportsForBGP {
		return r.planOrEmpty().Dead
	}
	return nil
}

// ProxyRelay configures and monitors the node's relay (the program that adds PROXY protocol headers to connections).
// proxyproto.Watcher implements it. An implementation must call Speaker.Notify when the result of Problem changes.
type ProxyRelay interface {
	Run(context.Context)
	SetServices(model.RelayServices)
	Problem() model.RelayProblem
}

// peerRelayReportDelay is how long a node keeps its VIPs although it has no working relay (the program that adds PROXY
// protocol headers to connections). The delay starts when the first VIP needs a relay. It gives the other speakers time
// to report whether they have one.
//
// If the delay is too short, VIPs move to nodes that have no relay either. If it is too long, VIPs stay needlessly on a
// node without a relay.
const peerRelayReportDelay = 2 * time.Second

// proxyProtocolRelayState is what the speaker knows about its node's relay (the program that adds PROXY protocol
// headers to connections).
type proxyProtocolRelayState struct {
	neededByAnyVIP bool
	// neededSince is when the first VIP began to need the PROXY protocol. It is zero if a VIP already needed the
	// protocol when the speaker started.
	neededSince time.Time
	// currentProblem explains why the node has no working relay (the program that adds PROXY protocol headers to
	// connections). problemAfterGracePeriod is the same, but stays empty for peerRelayReportDelay after a relay is
	// first needed. During that time the node cannot know whether other nodes have a relay, so it must not give up its
	// VIPs.
	currentProblem, problemAfterGracePeriod model.RelayProblem
}
