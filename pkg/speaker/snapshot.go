package speaker

import (
	"net/netip"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// nodes is what the speaker knows about all nodes.
type nodes struct {
	inputs nodeInputs
	all    []plan.NodeInfo // from inputs, sorted by name
	// awake and resting divide all. Those without a speaker are awake.
	awake, resting []plan.NodeInfo
	changed        bool      // in this reconcile
	neededAt       time.Time // when the resting speaker last needed other Nodes than its own
	// keptUntil is when the speaker reads the nodes again after the death of a peer: see waitForTakeover.
	keptUntil time.Time
	// aloneSince is when the speaker lost its last peer, and repeatAt when its gratuitous ARP is due again.
	aloneSince, repeatAt time.Time
}

// Above manyNodes, a plan for changed nodes would delay a takeover. So it waits for takeoverTime after the death of a peer.
const manyNodes, takeoverTime = 100, 500 * time.Millisecond

// waitForTakeover returns how much longer the nodes stay as they are. Further deaths do not prolong that time.
func (n *nodes) waitForTakeover(status election.Status, now time.Time) time.Duration {
	died := len(status.Speakers) < len(n.inputs.speakers) || len(status.Silent) > len(n.inputs.silent)
	if n.keptUntil.IsZero() && died && len(n.all) > manyNodes {
		n.keptUntil = now.Add(takeoverTime)
	}
	if now.Before(n.keptUntil) && status.Settled && !status.Resting && !n.inputs.self.Resting {
		return n.keptUntil.Sub(now)
	}
	n.keptUntil = time.Time{}
	return 0
}

// nodeInputs are the inputs of nodes.all. election.Status explains speakers and reported.
type nodeInputs struct {
	nodes              []*corev1.Node
	speakers, reported map[string]election.Info
	revoked            map[string]bool
	silent, noTunnel   []string
	self               plan.NodeInfo // the heartbeat may be late, and lists only some interfaces
}

// readNodes combines the Node objects with the heartbeats of their speakers.
func (s *Speaker) readNodes(status election.Status) {
	n := &s.nodes
	if wait := n.waitForTakeover(status, time.Now()); wait > 0 {
		n.changed = s.table.redo
		s.replanIn(wait)
		return
	}
	noTunnel := s.deadNodes.withoutTunnels(status)
	now := nodeInputs{s.cluster.Nodes(), status.Speakers, status.Reported, status.Revoked, status.Silent, noTunnel, plan.NodeInfo{
		Interfaces: s.interfaces, Own: s.own, Gateways: s.routing.gateways.published(),
		NodeFacts: model.NodeFacts{
			FailedVIPs: s.info.FailedVIPs, FailureCauses: s.info.FailureCauses, NoRelay: s.relay.candidacyProblem,
			MissingModule: s.lastMissingModule(), UnreachableGateways: s.vipGateways.unreachable(),
		},
		TunnelEndpoints: status.Reported[s.config.Node].TunnelEndpoints, TunnelFailures: status.Speakers[s.config.Node].TunnelFailures,
		Spare: status.Speakers[s.config.Node].Spare, Resting: status.Resting, Sessions: s.ownSessions(status),
	}}
	n.changed = s.table.redo || !reflect.DeepEqual(n.inputs, now)
	if !n.changed {
		return
	}
	n.inputs = now
	n.all = make([]plan.NodeInfo, 0, len(now.nodes))
	for _, node := range now.nodes {
		_, alive := status.Speakers[node.Name]
		info := status.Reported[node.Name].NodeInfo(alive)
		info.Revoked = status.Revoked[node.Name]
		if node.Name == s.config.Node {
			info = now.self
		} else if _, silent := slices.BinarySearch(now.silent, node.Name); silent {
			info.Sessions = nil // another node shall announce in its place
		}
		if slices.Contains(now.noTunnel, node.Name) {
			info.TunnelEndpoints = nil
			info.TunnelError = "its first address does not answer: check its link"
		}
		n.all = append(n.all, kube.NodeInfo(node, info))
	}
	rests := func(m plan.NodeInfo) bool { return m.Resting }
	n.awake, n.resting = n.all, nil
	if !status.Resting && slices.ContainsFunc(n.all, rests) {
		n.awake, n.resting = nil, make([]plan.NodeInfo, 0, len(n.all))
		for _, node := range n.all {
			if node.Resting {
				node.Resting = false // as it would be after joining
				n.resting = append(n.resting, node)
			} else {
				n.awake = append(n.awake, node)
			}
		}
	}
}

// readInterfaces reads the node's interfaces and its own addresses, if they may have changed.
func (s *Speaker) readInterfaces() (err error) {
	if !s.interfacesChanged.Swap(false) {
		return nil
	}
	defer func() {
		if err != nil {
			s.interfacesChanged.Store(true)
		}
	}()
	found, err := s.config.Kernel.Addresses.Interfaces()
	if err != nil {
		return err
	}
	own, err := s.config.Kernel.Addresses.Own()
	if err != nil {
		return err
	}
	bound, err := s.config.Kernel.Addresses.Bound()
	if err != nil {
		return err
	}
	if foreign := s.datapath.Foreign(bound); len(foreign) > 0 {
		own = append(own, foreign...)
		slices.SortFunc(own, netip.Addr.Compare)
	}
	interfaces := []model.Interface{}
	for _, item := range found {
		if item.Up {
			interfaces = append(interfaces,
				model.Interface{Name: item.Name, Prefixes: item.Prefixes, MAC: item.MAC.String()})
		}
	}
	s.reannounce(interfaces)
	s.interfaces = interfaces
	if !slices.Equal(s.own, own) { // as when the network plugin starts
		s.deadNodes.rerouted.Store(true)
	}
	s.own = own
	s.proxyUsesIPVS = hasKubeProxyDevice(found)
	s.datapath.Invalidate(datapath.LayerAddresses)
	return nil
}

// readChecks reads the verdicts of the health checks for the next plan.
func (s *Speaker) readChecks(status election.Status) {
	s.checks.judged = s.checks.checker.Judged() // first, or a target could be judged and not yet down
	down := s.checks.checker.Down()
	excused, again := s.checks.pods.excuse(down, status, s.deadNodes.byHost, s.config.Clock())
	s.checks.down, s.checks.excused = down, excused
	s.replanIn(again)
}

// snapshot returns the input of the plan.
func (s *Speaker) snapshot(vips []*v1alpha1.VIP) plan.Snapshot {
	return plan.Snapshot{
		VIPs: vips, Slices: s.cluster.EndpointSlices, Node: s.config.Node, Nodes: s.nodes.all,
		Interfaces: s.interfaces, Routers: s.routers(), Held: s.holdings.held, Leaving: s.holdings.leaves, Routed: s.routing.served,
		Down: s.checks.down, Excused: s.checks.excused, Previous: s.drains.Planned(), DrainProgress: s.drains.Progress,
		DrainRound: s.drains.NextRound(), PolicyBypass: s.info.PolicyBypass, NoRelay: s.relay.problem,
		Resting: s.role.resting, Reports: s.role.first, StalePods: s.egressPods.stale,
		Isolated: s.config.Isolated, SkipsNetfilter: s.skipsNetfilter.Load(), FirstGatewaySlot: s.vipGateways.firstSlot(),
		MissingModule: s.lastMissingModule(), ProxyUsesIPVS: s.proxyUsesIPVS, DeadNodes: s.deadNodes.byHost,
		Judged: s.checks.judged,
	}
}

// lastHolders returns the addresses of the other nodes that last held a VIP.
func (s *Speaker) lastHolders(vip netip.Addr) (addresses []netip.Addr) {
	for _, node := range s.elector.Holders(viprequest.VIPName(vip)) {
		if node != s.config.Node {
			addresses = append(addresses, s.nodes.inputs.reported[node].Addresses...)
		}
	}
	return addresses
}
