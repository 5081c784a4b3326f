package plan

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan/candidate"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// This file lets the old pods of a rollout finish their connections, with BGP and externalTrafficPolicy Local. Routers
// cannot tell new connections from established ones, so the nodes correct their choice through tunnels:
//
//   - A node without a ready pod sends new connections to the nodes that have one. So it can keep its route while its pod terminates.
//   - A new route or a withdrawn one makes routers send some established connections to other nodes. For a while, a node
//     therefore sends the connections that it does not know to another node with pods. That is the right node if there
//     is only one. Otherwise it is a guess, and a wrong node resets the connection, as this node would have done.
//     Idle clients are tickled only if it is no guess.
//
// The tunnels are always open, because a pod may stop listening sooner than a tunnel could be tested, and because the
// segment size of a connection is set when it begins.

// deadNodeGrace is how long the connections in a tunnel wait for a dead node, which may only have paused.
const deadNodeGrace = 5 * time.Second

// localTunnelPlan is the part of a frontend's plan for these tunnels.
type localTunnelPlan struct {
	port model.LocalPort
	// outside is the IPVS service whose backends are other nodes.
	outside                     model.VirtualService
	hasReadyPod, drainsLocalPod bool
	ownEndpoint                 netip.Addr
	clientFacingInterfaces      []string
	// awaitsDeadNode is true while a dead node may still return. A route that ended meanwhile would break all its connections.
	awaitsDeadNode bool
	// endpointsWithTerminatingPods has the tunnel endpoints of the nodes on which a pod is terminating.
	endpointsWithTerminatingPods []netip.Addr
	// deadNodes has the nodes with pods that do not answer pings. They must stay targets of pings after
	// their tunnels are gone, or they would seem alive again.
	deadNodes []HostBackend
}

// tunnelsAll reports whether all new connections of outside clients go to other nodes. t may be nil.
func (t *localTunnelPlan) tunnelsAll() bool { return t != nil && t.port.Tunneled == model.TunnelAll }

// podsOfNode summarizes the pods of a frontend on one node.
type podsOfNode struct{ anyReady, anyServing, anyTerminating bool }

func (p podsOfNode) anyReadyOrTerminating() bool { return p.anyReady || p.anyTerminating }

func podsByNodeOf(endpoints []endpointInfo) map[string]podsOfNode {
	podsByNode := map[string]podsOfNode{}
	for _, ep := range endpoints {
		pods := podsByNode[ep.nodeName]
		pods.anyReady = pods.anyReady || ep.readiness == vipinfo.Ready
		pods.anyServing = pods.anyServing || ep.readiness != vipinfo.NotServing
		pods.anyTerminating = pods.anyTerminating || ep.isTerminating
		podsByNode[ep.nodeName] = pods
	}
	return podsByNode
}

// planLocalTunnels returns nil if the frontend has no such tunnels on this node.
func (s *vipSnapshot) planLocalTunnels(key model.Frontend, frontend *v1alpha1.Frontend, scheduler model.Scheduler) *localTunnelPlan {
	vip, own := s.vipWithLocalTunnels, s.localNodeAddress(key.Addr.Is4())
	if vip == nil || !vipinfo.NeedsLocalPods(frontend) || !own.IsValid() {
		return nil
	}

	// Listing pods cannot fail.
	endpoints, _ := s.endpointsOf(key.Addr, withClusterPolicy(frontend))
	podsByNode := podsByNodeOf(endpoints)
	t := &localTunnelPlan{
		port:                   model.LocalPort{Frontend: key, LacksPod: !podsByNode[s.Node].anyServing},
		outside:                model.VirtualService{Frontend: key.Outside(), Scheduling: model.Scheduling{Scheduler: scheduler}},
		hasReadyPod:            podsByNode[s.Node].anyReady,
		ownEndpoint:            own,
		clientFacingInterfaces: s.clientFacingInterfaces(key.Addr),
	}

	for name, pods := range podsByNode {
		node := s.nodeIndex.ByName[name]
		if node == nil {
			continue
		}
		if pods.anyTerminating {
			t.endpointsWithTerminatingPods = append(t.endpointsWithTerminatingPods, node.TunnelEndpoint(key.Addr.Is4()))
		}
		if isDead := s.deadNode(name) != "" || node.PrimaryIPDown; isDead && pods.anyReadyOrTerminating() {
			t.deadNodes = append(t.deadNodes, HostBackend{Host: name, Addr: netip.AddrPortFrom(node.Address(key.Addr.Is4()), key.Port), AtPrimaryIP: true})
		}
	}
	t.port.GetsConnectionsBack = s.Rerouted[vip.Name] && key.Proto == model.TCP && s.isOnlyChoiceOfOtherNode(key, podsByNode)

	t.outside.Backends = s.nodesAsBackends(key, podsByNode, false)
	// If routers know only an aggregate, nodes without pods get connections all the time. They balance to the healthy pods.
	needsOthers := s.Routed[vip.Name] && !s.Aggregated[vip.Name] && !t.hasReadyPod
	switch {
	case needsOthers && t.outside.TakesConnections():
		t.port.LacksPod = true
		t.port.Tunneled = model.TunnelAll
	case key.Proto != model.TCP:
		t.outside.Backends = nil // flows return to this node's pods
	case s.Rerouted[vip.Name]:
		t.outside.Backends = s.nodesAsBackends(key, podsByNode, true)
		if t.outside.TakesConnections() {
			t.port.Tunneled = model.TunnelEstablished
		}
	}

	if slots := scheduler.Slots(); slots > 0 {
		t.outside.Backends = t.outside.Backends[:min(slots, len(t.outside.Backends))]
	}
	return t
}

// isOnlyChoiceOfOtherNode reports whether this node and exactly one other have pods, and the other can pass connections here.
func (s *vipSnapshot) isOnlyChoiceOfOtherNode(key model.Frontend, podsByNode map[string]podsOfNode) bool {
	count := 0
	for name, pods := range podsByNode {
		if !pods.anyReadyOrTerminating() {
			continue
		}
		node := s.nodeIndex.ByName[name]
		hasSpeaker := node != nil && node.Interfaces != nil
		if !hasSpeaker || !s.acceptsLocalTunnel(node, key) || s.deadNode(name) != "" {
			return false
		}
		count++
	}
	return count == 2 && podsByNode[s.Node].anyReadyOrTerminating()
}

// nodesAsBackends returns the other nodes with pods, sorted by address. A node has weight 1 if it has a ready pod or,
// with countsTerminating, a terminating one. It stays a backend until its last pod is gone, or drainUnreadyNodes removes it.
func (s *vipSnapshot) nodesAsBackends(key model.Frontend, podsByNode map[string]podsOfNode, countsTerminating bool) (backends []model.Backend) {
	previous, _ := s.Previous.Find(key.Addr).MarkedService(key, model.Mark.IsOutside)
	for _, name := range slices.Sorted(maps.Keys(podsByNode)) {
		node, pods := s.nodeIndex.ByName[name], podsByNode[name]
		if name == s.Node || node == nil || !s.acceptsLocalTunnel(node, key) {
			continue
		}

		backend := model.Backend{Addr: netip.AddrPortFrom(node.TunnelEndpoint(key.Addr.Is4()), key.Port), Forwarding: model.Tunnel}
		i, wasBackend := slices.BinarySearchFunc(previous.Backends, backend, model.Backend.Compare)
		if s.deadNode(name) != "" {
			if wasBackend && key.Proto == model.TCP {
				backends = append(backends, backend)
			}
			continue
		}

		// A node serves on while its speaker restarts, but learns of no new pod.
		knowsPods := node.Interfaces != nil || (wasBackend && previous.Backends[i].Weight > 0)
		hasPod := pods.anyReady || (countsTerminating && pods.anyTerminating)
		if knowsPods && hasPod {
			backend.Weight = 1
		}

		// A UDP flow would stay with a backend of weight 0.
		mayHaveConnections := wasBackend || pods.anyTerminating
		if backend.Weight > 0 || (key.Proto == model.TCP && mayHaveConnections) {
			backends = append(backends, backend)
		}
	}
	return model.SortedUnique(backends, model.Backend.Compare)
}

// acceptsLocalTunnel reports whether a node serves a frontend, and tunneled packets reach it. The caller checks deadNode.
func (s *vipSnapshot) acceptsLocalTunnel(node *nodeinfo.Node, key model.Frontend) bool {
	vip := s.vipWithLocalTunnels
	hasEndpoint := node.Name == s.Node || node.TunnelEndpoint(key.Addr.Is4()).IsValid()
	hasTunnel := hasEndpoint && node.TunnelError == "" && node.TunnelFailures.Of(key) == ""
	isExcluded := node.Inactive || candidate.LabelExclusionReason(vip, node).Found() || slices.Contains(node.FailedVIPs, vip.Name)
	// Nodes ping each other only while they use a tunnel, and may have missed a failure.
	hasFailed := node.Interfaces == nil && !node.Ready
	canReply := !hasFailed && !node.GatewayUnreachableReason(s.gatewayAddress).Found()
	return hasTunnel && !isExcluded && canReply
}

// addLocalTunnels records the tunnels of a frontend whose backends have been chosen. t may be nil.
func (f *frontendPlan) addLocalTunnels(s *vipSnapshot, t *localTunnelPlan, frontend *v1alpha1.Frontend, endpoints []endpointInfo) {
	if t == nil {
		return
	}
	f.localTunnels = t
	isLocalAndTerminating := func(ep endpointInfo) bool { return ep.isTerminating && ep.nodeName == s.Node }
	t.drainsLocalPod = slices.ContainsFunc(f.activeDrains, func(d Drain) bool {
		i, found := findEndpoint(endpoints, d.Backend)
		return found && isLocalAndTerminating(endpoints[i])
	})
	f.drainUnreadyNodes(s, frontend)

	// While all other nodes are dead, a terminating pod takes new connections again, and has no drain.
	t.drainsLocalPod = t.drainsLocalPod || (t.awaitsDeadNode && slices.ContainsFunc(endpoints, isLocalAndTerminating))
}

// drainUnreadyNodes limits how long a node of weight 0 stays a backend if it is dead, or none of its pods is terminating. A pod
// may be unready for ever, and such a backend makes a restart of kube-proxy break all connections (datapath.needsConnExpiry).
func (f *frontendPlan) drainUnreadyNodes(s *vipSnapshot, frontend *v1alpha1.Frontend) {
	t, drains := f.localTunnels, drainPlanner{frontendPlan: f, snapshot: s}
	t.outside.Backends = slices.DeleteFunc(t.outside.Backends, func(b model.Backend) bool {
		drain := Drain{Frontend: t.outside.Frontend, Backend: b.Addr, Limit: drainLimitOf(frontend), TrafficEntersAtAnyNode: true}
		switch {
		case b.Weight > 0:
			return false
		case s.deadNode(b.Addr.Addr().String()) != "":
			drain.Limit = deadNodeGrace
			stays := drains.recordDrain(drain)
			t.awaitsDeadNode = t.awaitsDeadNode || stays
			return !stays
		case slices.Contains(t.endpointsWithTerminatingPods, b.Addr.Addr()):
			return false
		}
		return !drains.recordDrain(drain)
	})
}

func (t *localTunnelPlan) addToVIPPlan(p *VIPPlan) {
	p.State.LocalPorts = append(p.State.LocalPorts, t.port)
	p.State.VirtualServices = append(p.State.VirtualServices, t.outside)
	p.Hosts = append(p.Hosts, t.deadNodes...)
	p.preservesClientIP = true
	hasWayToReadyPod := t.hasReadyPod || t.tunnelsAll() || t.awaitsDeadNode
	p.lacksWayToReadyPod = p.lacksWayToReadyPod || !hasWayToReadyPod
	p.drainsLocalPod = p.drainsLocalPod || t.drainsLocalPod

	shared := &p.nodeWideState
	shared.Uplinks = append(shared.Uplinks, t.clientFacingInterfaces...)
	shared.TunnelEndpoints = append(shared.TunnelEndpoints, t.ownEndpoint)
	shared.PodTunnels = append(shared.PodTunnels, model.PodTunnel{Pod: unspecifiedAddress(t.ownEndpoint.Is4()), Endpoint: t.ownEndpoint})
	for _, b := range t.outside.Backends {
		// This entry gives the packets the source IP with which the tunnel was probed.
		shared.PodTunnels = append(shared.PodTunnels, model.PodTunnel{Pod: b.Addr.Addr(), Endpoint: b.Addr.Addr()})
	}
}

// FinishesLocalPods reports whether this node should keep its BGP route without a ready pod: a terminating pod may still
// have connections, and new ones reach a ready pod on all ports.
func (p *VIPPlan) FinishesLocalPods() bool { return p.drainsLocalPod && !p.lacksWayToReadyPod }
