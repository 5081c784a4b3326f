package plan

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/compat"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// ErrSkipsNetfilter explains that client IPs cannot be preserved with Cilium's eBPF host routing.
var ErrSkipsNetfilter = reason.SkipsNetfilter.For().Err()

var errCiliumConfigUnreadable = reason.CiliumUnread.For().Err()

// CiliumError returns the error that explains why client IPs cannot be preserved with the given Cilium settings. The
// caller must have checked that these settings may let packets bypass netfilter.
func CiliumError(cilium model.Cilium) error {
	if cilium.Unread {
		return errCiliumConfigUnreadable
	}
	return ErrSkipsNetfilter
}

// transparentModePlan is the part of a frontend's plan for the forwarding mode Transparent, in which pods on all nodes
// see the client IP. It has two IPVS services: one for clients outside the cluster, and one for packets that other
// nodes have tunneled to this node. Every node chooses the same pod for a connection, so the connection can continue
// through any node.
type transparentModePlan struct {
	virtualServices        []model.VirtualService
	clientFacingInterfaces []string
	podTunnels             []model.PodTunnel
	awaitedNodes           []string // see Result.AwaitedTunnels
}

func (t *transparentModePlan) addToVIPPlan(p *VIPPlan) {
	p.State.VirtualServices = append(p.State.VirtualServices, t.virtualServices...)
	p.nodeWideState.Uplinks = append(p.nodeWideState.Uplinks, t.clientFacingInterfaces...)
	p.nodeWideState.PodTunnels = append(p.nodeWideState.PodTunnels, t.podTunnels...)
	if !p.nodeIsBackendOnly {
		p.awaitedTunnels = append(p.awaitedTunnels, t.awaitedNodes...)
	}
}

// usesTransparentMode reports whether a frontend requests the forwarding mode Transparent and needs tunnels for it.
// With externalTrafficPolicy Local, local pods serve, and see the client IP anyway. local_tunnels.go has the exceptions.
func (s *Snapshot) usesTransparentMode(frontend *v1alpha1.Frontend) bool {
	return frontend.Forwarding == v1alpha1.ForwardTransparent && vipinfo.HasPodBackends(frontend) &&
		!vipinfo.HasLocalTrafficPolicy(frontend)
}

// transparentModeProblem returns an error if the forwarding mode Transparent is requested but cannot work on this node.
func (s *Snapshot) transparentModeProblem(frontend *v1alpha1.Frontend) error {
	switch {
	case !s.usesTransparentMode(frontend):
		return nil
	case s.Cilium.MaySkipNetfilter():
		return CiliumError(s.Cilium)
	}
	return s.settingsForCompatibilityCheck(frontend).Incompatibility(compat.Transparent).Err()
}

// planTransparentMode plans the virtual services and tunnels that preserve the client IP. Connections to pods on a node
// without a working tunnel are masqueraded instead, unless the tunnel is only late (see lateTunnels).
func (f *frontendPlan) planTransparentMode(s *vipSnapshot, endpoints []endpointInfo) {
	key := f.virtualService.Frontend
	own := s.localNodeAddress(key.Addr.Is4())
	out := &transparentModePlan{clientFacingInterfaces: s.clientFacingInterfaces(key.Addr)}
	outside, decap := markedServicesFor(f.virtualService)

	var late lateTunnels
	for i, backend := range outside.Backends {
		pod := backend.Addr.Addr()
		node := f.resolveAndRecordNodeOfPod(s, backend.Addr, endpoints)
		if node == nil {
			continue
		}

		failure := node.TunnelFailures.Of(key)
		if node.Name == s.Node {
			if failure != "" && f.routedByBGP {
				f.forwardingProblem = reason.NoTunnelToThisNode.For(node.Name, failure).Err()
			}
			// The node that tunneled the packet to this node already enforces the connection limit.
			backend.MaxConnections = 0
			decap.Backends = append(decap.Backends, backend)
			continue
		}

		if found := node.GatewayUnreachableReason(s.gatewayAddress); found.Found() {
			f.forwardingProblem = reason.NoGatewayThere.For(node.Name, found).Err()
			continue
		}
		end := node.TunnelEndpoint(key.Addr.Is4())
		if !own.IsValid() || !end.IsValid() || failure != "" {
			if why := cmp.Or(node.TunnelError, failure); why != "" {
				f.forwardingProblem = reason.NoTunnelToPods.For(node.Name, why).Err()
			} else if own.IsValid() {
				f.noteMissingTunnel(s, &late, i, node)
			}
			continue
		}

		outside.Backends[i].Forwarding = model.Tunnel
		// Record which node's tunnel endpoint leads to the pod. A pod on the host network needs no such record, because
		// its address is the tunnel endpoint itself.
		if pod != end {
			out.podTunnels = append(out.podTunnels, model.PodTunnel{Pod: pod, Endpoint: end})
		}
	}

	outside.Backends = f.avoidLateTunnels(s, outside, late)
	out.awaitedNodes = late.awaitedNodes
	decap.Backends = f.withServingLocalPods(s, decap, endpoints)
	f.snatRules = snatEntriesFor(key, decap.Backends, model.FromClient)
	f.preservesClientIP = true
	if !own.IsValid() {
		f.forwardingProblem = reason.NoTunnelEndpoint.For(s.Node).Err()
		return
	}

	f.localTunnelEndpoint = own
	out.podTunnels = append(out.podTunnels, model.PodTunnel{Pod: unspecifiedAddress(own.Is4()), Endpoint: own})
	out.virtualServices = []model.VirtualService{outside}
	if len(decap.Backends) > 0 {
		out.virtualServices = append(out.virtualServices, decap)
	}
	f.transparentMode = out
}

// markedServicesFor returns the IPVS services for outside clients and for tunneled packets. The second has no backends yet.
func markedServicesFor(service model.VirtualService) (outside, decap model.VirtualService) {
	outside, decap = service, service
	outside.Frontend = service.Outside()
	decap.Frontend = service.Decap()
	// Turn off IPVS persistence. These services match a firewall mark, and with persistence IPVS would keep the VIP's
	// port, although the pods may listen on a different port. The Maglev scheduler then hashes only the client's
	// address, which keeps session affinity until the pods change.
	outside.Persistence = 0
	decap.Persistence = 0
	outside.Backends = slices.Clone(service.Backends)
	decap.Backends = nil
	return outside, decap
}

// withServingLocalPods gives weight 1 to the pods of this node that still serve, although they terminate or have failed
// this node's health check. It is for tunneled packets, if no better pod is here. Their sender has chosen such a pod,
// because it knows less or more than this node, and the pods of other nodes would not see the client.
func (f *frontendPlan) withServingLocalPods(s *vipSnapshot, decap model.VirtualService, endpoints []endpointInfo) []model.Backend {
	backends := decap.Backends
	if decap.TakesConnections() {
		return backends
	}

	for _, ep := range endpoints {
		if ep.nodeName != s.Node || ep.readiness == vipinfo.NotServing {
			continue
		}
		backend := model.Backend{Addr: ep.addr, Weight: 1}
		if i, found := slices.BinarySearchFunc(backends, backend, model.Backend.Compare); found {
			backends[i] = backend
		} else if ep.readiness == vipinfo.Ready && f.resolveAndRecordNodeOfPod(s, ep.addr, endpoints) != nil {
			backends = slices.Insert(backends, i, backend)
		}
	}
	return backends
}

func unspecifiedAddress(is4 bool) netip.Addr {
	if is4 {
		return netip.IPv4Unspecified()
	}
	return netip.IPv6Unspecified()
}

// A node accepts tunneled packets only once its speaker has learned that its pods need them, and has tested the tunnel. Until then
// these pods could be reached only with SNAT, so outside clients go to other pods, or wait.

// lateTunnels collects the backends of a frontend whose nodes do not accept tunneled packets yet, and report no error.
type lateTunnels struct {
	// backends are indexes into the backends of the virtual service for outside clients.
	backends []int
	// opensSoon is true if a running speaker is about to open one of the tunnels.
	opensSoon bool
	// awaitedNodes are the nodes for Result.AwaitedTunnels.
	awaitedNodes []string
}

// noteMissingTunnel decides whether the tunnel to a backend, which has the given index, is only late.
func (f *frontendPlan) noteMissingTunnel(s *vipSnapshot, late *lateTunnels, index int, node *nodeinfo.Node) {
	hasSpeaker, hasAddress := node.Interfaces != nil, node.Address(f.virtualService.Addr.Is4()).IsValid()
	opensSoon := hasSpeaker && hasAddress && !f.wasMasqueraded(s, f.virtualService.Backends[index].Addr)
	if opensSoon {
		late.awaitedNodes = append(late.awaitedNodes, node.Name)
		opensSoon = !slices.Contains(s.OverdueTunnels, node.Name)
	}
	if opensSoon || node.AwaitsTunnels {
		late.backends = append(late.backends, index)
		late.opensSoon = late.opensSoon || opensSoon
	}
}

// wasMasqueraded reports whether the previous plan sent outside clients to a backend with SNAT. They need not
// wait for its tunnel then.
func (f *frontendPlan) wasMasqueraded(s *vipSnapshot, backend netip.AddrPort) bool {
	port := f.virtualService.Frontend
	previous := s.Previous.Find(port.Addr)
	ports, isRange := previous.PortRange(port)
	service, found := previous.MarkedService(ports.Leader, model.Mark.IsOutside)
	if !found {
		service, _ = previous.VirtualService(port)
	} else if isRange {
		backend = netip.AddrPortFrom(backend.Addr(), 0) // see fwmarkServiceForPortRange
	}

	i, found := slices.BinarySearchFunc(service.Backends, model.Backend{Addr: backend}, model.Backend.Compare)
	if !found || slices.Contains(previous.AwaitingPod, port) {
		return false
	}
	return service.Backends[i].Weight > 0 && service.Backends[i].Forwarding == model.Masquerade
}

// avoidLateTunnels returns the backends for outside clients, with weight 0 for the late ones. If no other backend takes
// connections, they keep their weight. Clients then wait if a tunnel opens soon, and otherwise get SNAT, because the speaker of a
// node that has rebooted may never start.
func (f *frontendPlan) avoidLateTunnels(s *vipSnapshot, outside model.VirtualService, late lateTunnels) []model.Backend {
	if len(late.backends) == 0 {
		return outside.Backends
	}

	rest := outside
	rest.Backends = slices.Clone(outside.Backends)
	for _, i := range late.backends {
		rest.Backends[i].Weight = 0
	}
	if rest.TakesConnections() {
		return rest.Backends
	}

	if late.opensSoon && outside.TakesConnections() && !s.nodeIsBackendOnly {
		f.interfacesAwaitingPod = s.clientFacingInterfaces(outside.Addr)
	}
	return outside.Backends
}
