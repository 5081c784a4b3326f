package plan

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan/candidate"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// nodePortBackendFilter returns a function that reports whether the NodePort of a node can be a backend. The function
// rejects:
//   - nodes with the label node.kubernetes.io/exclude-from-external-load-balancers;
//   - nodes without a pod of the Service, if its externalTrafficPolicy is Local, because they drop the connections;
//   - this node.
//
// This node cannot use its own NodePort, because kube-proxy translates NodePorts in netfilter's PREROUTING hook, and
// IPVS rewrites the destination only later, in LOCAL_IN. The packet would reach a port without a socket.
//
// As an exception, this node is accepted if Fairlead's IPVS runs in a separate network namespace. Packets from that
// namespace pass the host's PREROUTING hook after IPVS.
func (s *Snapshot) nodePortBackendFilter(frontend *v1alpha1.Frontend) func(nodeinfo.Node) bool {
	var local map[string]bool
	if vipinfo.HasLocalTrafficPolicy(frontend) {
		local = vipinfo.NodesWithServingPods(s.Slices(vipinfo.ServiceOf(frontend)))
	}
	return func(node nodeinfo.Node) bool {
		if _, excluded := node.Labels[candidate.LabelExcludeFromLoadBalancers]; excluded {
			return false
		}
		if node.Name == s.Node && !s.Isolated {
			return false
		}
		return local == nil || local[node.Name]
	}
}

// nodePortFallback describes the endpoints that a frontend does not use while the NodePorts of all other nodes are
// unusable. The speaker pings their nodes, so that the frontend can switch to them.
type nodePortFallback struct {
	// otherNodeEndpoints lists the NodePorts of the other nodes, if the frontend sends its traffic directly to the pods.
	// It switches back to NodePorts when one of them becomes usable.
	otherNodeEndpoints []endpointInfo
	// podsOnDeadNodes lists the pods, if the frontend keeps its NodePorts because all pods are on dead nodes. Such a node
	// may have been pinged only at its primary IP address, and its pods may still respond on a second network.
	podsOnDeadNodes []endpointInfo
	// podNodes limits the pods to those on some nodes, unless it is nil. With externalTrafficPolicy Local, a NodePort leads
	// only to the pods of its own node.
	podNodes          map[string]bool
	forwardingProblem error
}

// withoutExcludedPods removes the endpoints that podNodes excludes.
func (f nodePortFallback) withoutExcludedPods(endpoints []endpointInfo) []endpointInfo {
	if f.podNodes == nil {
		return endpoints
	}
	return slices.DeleteFunc(endpoints, func(ep endpointInfo) bool { return !f.podNodes[ep.nodeName] })
}

// fallBackFromNodePortsToPods returns a copy of the frontend that has pods instead of NodePorts as backends, if only
// this node's NodePort is left. Otherwise it returns `frontend` unchanged.
//
// The reason is that IPVS cannot send to its own node's NodePort: the packets have already passed kube-proxy's rules.
func (s *vipSnapshot) fallBackFromNodePortsToPods(vip netip.Addr, frontend *v1alpha1.Frontend) (*v1alpha1.Frontend, nodePortFallback) {
	if !vipinfo.HasNodePortBackends(frontend) || frontend.IsDelegated() {
		return frontend, nodePortFallback{}
	}

	others, err := s.endpointsOf(vip, frontend)
	serves := func(ep endpointInfo) bool { return s.prefersNodePortToPods(frontend, ep) }
	if err != nil || slices.ContainsFunc(others, serves) {
		return frontend, nodePortFallback{}
	}

	isSelf := func(node nodeinfo.Node) bool { return node.Name == s.Node }
	// The error can be ignored, because the call of endpointsOf above has already validated the node selector.
	own, _ := s.endpointsForMatchingNodes(vip, frontend, uint16(frontend.NodePort), isSelf)
	withPods := vipinfo.NodesWithServingPods(s.Slices(vipinfo.ServiceOf(frontend)))
	if len(withPods) == 0 || !canServeWithoutOtherNodePorts(frontend, withPods[s.Node], own, others) {
		return frontend, nodePortFallback{}
	}

	direct := frontend.DeepCopy()
	direct.Backends = nil
	// Connections to a NodePort are always masqueraded, so masquerade the direct connections too.
	direct.Forwarding = v1alpha1.ForwardMasquerade
	// The pool's health check was configured for the NodePort, so do not send it to the pods.
	direct.HealthCheck = nil

	var fallback nodePortFallback
	if vipinfo.HasLocalTrafficPolicy(frontend) && !withPods[s.Node] {
		// The pods behind a NodePort never see the client's IP, so this node may reach them directly without a loss.
		direct = withClusterPolicy(direct)
		fallback.podNodes = model.SetOf(model.Map(others, endpointInfo.nodeNameOrIP))
		withPods = maps.Clone(fallback.podNodes)
	}

	maps.DeleteFunc(withPods, func(node string, _ bool) bool { return s.deadNode(node) != "" })
	if len(withPods) == 0 {
		pods, _ := s.endpointsOf(vip, direct) // only a node selector can be invalid, and direct has none
		return frontend, nodePortFallback{podsOnDeadNodes: fallback.withoutExcludedPods(pods)}
	}

	fallback.otherNodeEndpoints = others
	_, fallback.forwardingProblem = s.forwardingMode(frontend, slices.Concat(others, own))
	return direct, fallback
}

// canServeWithoutOtherNodePorts reports whether the frontend's settings let this node send to the pods itself. hasPod is
// true if this node has a serving pod.
func canServeWithoutOtherNodePorts(frontend *v1alpha1.Frontend, hasPod bool, ownNodePort, otherNodePorts []endpointInfo) bool {
	if vipinfo.HasLocalTrafficPolicy(frontend) && len(otherNodePorts) == 0 {
		return hasPod
	}
	replacesOthers := vipinfo.HasLocalTrafficPolicy(frontend) && !hasPod
	needsOneBackend := frontend.HealthCheck == nil || frontend.HealthCheck.Quorum <= 1
	return needsOneBackend && (replacesOthers || len(ownNodePort) > 0)
}

// shouldDrainNodePort reports whether a node's NodePort should get no new connections, because the node is cordoned or
// in maintenance and may reboot soon. It always returns false if externalTrafficPolicy is Local, because the NodePort
// is then the only way to reach the node's pods.
func (s *indexedSnapshot) shouldDrainNodePort(frontend *v1alpha1.Frontend, nodeName string) bool {
	if !vipinfo.HasNodePortBackends(frontend) || vipinfo.HasLocalTrafficPolicy(frontend) {
		return false
	}
	node := s.nodeIndex.ByName[nodeName]
	if node == nil {
		return false
	}

	if frontend.AffinitySeconds > 0 {
		// Draining sends clients to the NodePort of another node, which may pick a different pod and so break session
		// affinity. That is acceptable if the node has the maintenance label, but not if it is only cordoned.
		_, maintenance := node.Labels[v1alpha1.LabelMaintenance]
		return maintenance
	}
	return node.CordonOrMaintenanceReason().Found()
}

// drainCordonedNodePorts sets weight 0 for the NodePorts of nodes that are cordoned or in maintenance, unless no other
// backend would remain. These backends keep their established connections. They still count as ready, so that a cordon
// cannot take a port below its configured minimum of ready backends.
func (f *frontendPlan) drainCordonedNodePorts(s *vipSnapshot, frontend *v1alpha1.Frontend, endpoints []endpointInfo) {
	cordoned := map[netip.AddrPort]bool{}
	for _, ep := range endpoints {
		if s.shouldDrainNodePort(frontend, ep.nodeName) {
			cordoned[ep.addr] = true
		}
	}

	backends := f.virtualService.Backends
	stays := func(b model.Backend) bool { return b.Weight > 0 && !cordoned[b.Addr] }
	if len(cordoned) == 0 || !slices.ContainsFunc(backends, stays) {
		return
	}

	for i, b := range backends {
		if cordoned[b.Addr] {
			backends[i].Weight = 0
		}
	}
}

// prefersNodePortToPods reports whether this node should send traffic to the NodePort of another node, instead of
// directly to the pods. The other node must be ready, alive and not cordoned.
//
// As an exception, the other node may be cordoned if this node is cordoned too.
func (s *vipSnapshot) prefersNodePortToPods(frontend *v1alpha1.Frontend, nodePortEndpoint endpointInfo) bool {
	leavesFirst := s.shouldDrainNodePort(frontend, nodePortEndpoint.nodeName) && !s.shouldDrainNodePort(frontend, s.Node)
	isAlive := s.deadNode(nodePortEndpoint.nodeName) == "" && !s.isPrimaryIPDown(nodePortEndpoint.addr.Addr())
	return nodePortEndpoint.readiness == vipinfo.Ready && isAlive && !leavesFirst
}

// usesNodePortsWithoutServingPods reports whether a frontend has NodePorts as backends, but its Service has no serving
// pod. The nodes can look healthy in that case, although their service proxy refuses every connection.
func (s *vipSnapshot) usesNodePortsWithoutServingPods(frontend *v1alpha1.Frontend, planned frontendPlan) bool {
	if !vipinfo.HasNodePortBackends(frontend) || planned.healthyBackendShortfall != nil || s.untrustedSliceByService[vipinfo.ServiceOf(frontend)] != "" {
		return false
	}
	endpoints := podEndpoints(s.Slices(vipinfo.ServiceOf(frontend)), planned.virtualService.Addr, frontend, nil)
	return !slices.ContainsFunc(endpoints, func(ep endpointInfo) bool {
		return ep.readiness == vipinfo.Ready || ep.readiness == vipinfo.Terminating
	})
}

// checkForwardingOfOtherAnnouncers lets the VIP's status report that the other BGP announcers masquerade. Those nodes reach
// this node's pods through a NodePort, which requires masquerading. This node may send traffic directly to its pods, so
// its own plan may not show the problem.
func (f *frontendPlan) checkForwardingOfOtherAnnouncers(s *vipSnapshot, frontend *v1alpha1.Frontend) {
	if !f.routedByBGP || f.forwardingProblem != nil {
		return
	}
	if !vipinfo.HasNodePortBackends(frontend) || !vipinfo.HasLocalTrafficPolicy(frontend) || frontend.NeedsHeader() {
		return
	}

	own := endpointInfo{addr: netip.AddrPortFrom(s.localNodeAddress(f.virtualService.Addr.Is4()), uint16(frontend.NodePort))}
	_, f.forwardingProblem = s.forwardingMode(frontend, []endpointInfo{own})
}
