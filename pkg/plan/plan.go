// Package plan computes the kernel state of one node, and the candidates for each VIP. The input is
// a Snapshot of the cluster.
//
// The package never touches the kernel, the API server or the clock. All nodes compute the same
// plan from the same snapshot. The package does not promise that the kernel accepts a plan.
package plan

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// Snapshot is the state of the cluster as one node knows it.
type Snapshot struct {
	// VIPs of the cluster, sorted by name.
	VIPs []*v1alpha1.VIP
	// Slices returns the EndpointSlices of a Service. While nothing changes, the function returns
	// the same objects in the same order.
	Slices func(service types.NamespacedName) []*discoveryv1.EndpointSlice
	// Node is the name of this node. Nodes lists all nodes.
	Node  string
	Nodes []NodeInfo
	// Isolated is true if the datapath is in a network namespace of its own.
	Isolated bool
	// SkipsNetfilter is true if the network plugin sends packets of pods past netfilter.
	SkipsNetfilter bool
	// NoRelay says why this node lacks a relay for the PROXY protocol.
	NoRelay model.RelayProblem
	// MissingModule is what the kernel lacks. The plan leaves out the frontends that need it.
	MissingModule model.MissingModule
	// ProxyUsesIPVS is true if kube-proxy runs in ipvs mode.
	ProxyUsesIPVS bool
	// PolicyBypass says why packets to pods of this node do not pass the forward hook.
	PolicyBypass string
	// Interfaces of this node.
	Interfaces []model.Interface
	// Routers are addresses in the networks where this node meets its gateways and BGP routers.
	Routers []netip.Addr
	// Held contains the names of the VIPs for which this node is the holder. Routed contains the
	// names of the VIPs that routers send to this node and to others.
	Held, Routed map[string]bool
	// Resting says that the node takes no part in the election. Reports says that it writes the status of
	// the VIPs by BGP. See backendOnly.go.
	Resting, Reports bool
	// Down contains the targets with a failed health check.
	Down map[model.Target]bool
	// Excused contains those of Down that pass the check of their own node. They count as up where the clients'
	// packets take a tunnel.
	Excused map[model.Target]bool
	// DeadNodes has the name of each dead node, by that name and by each of its addresses.
	DeadNodes map[string]string
	// Previous has the virtual services of this node before this plan.
	Previous model.VIPs
	// DrainProgress returns for how long a backend has got no new connections, and whether the
	// backend's last connection has ended. Without this function every drain starts now.
	DrainProgress func(Drain) (since time.Duration, empty bool)
	// DrainRound changes when DrainProgress may have other answers. A Planner then plans the VIPs
	// with draining backends again. 0 means that the answers may always be others.
	DrainRound int

	disputed        map[netip.Addr]string                  // see disputes
	nodeIndex       nodeIndex                              // of Nodes
	backendOnly     bool                                   // for the VIP that is being planned
	proxyProtocols  map[netip.AddrPort]model.ProxyProtocol // of the backends of that VIP
	untrustedSlices map[types.NamespacedName]string        // see inputs.untrustedSlices
}

// Result is the plan of a node.
type Result struct {
	// State is the wanted state of the kernel.
	State model.NodeState
	// VIPPlans has the plan of each VIP, sorted by name.
	VIPPlans []*VIPPlan
	// Draining lists the backends with established connections and without new connections.
	Draining []Drain
	// Overdue lists the backends whose drain time is over. This plan removes them.
	Overdue []Drain
	// ReplanAfter is the time after which the plan changes although the snapshot does not. 0 means
	// never.
	ReplanAfter time.Duration
}

// Count tells how many of a VIP's backends are ready. A backend with a failed health check is not
// ready, even if it gets connections because no better backend exists.
type Count struct{ Ready, All int }

func (c Count) String() string { return fmt.Sprintf("%d/%d", c.Ready, c.All) }

// CheckedBackend is a backend with a health check.
type CheckedBackend struct {
	Backend netip.AddrPort
	Target  model.Target
	Down    bool
	// Node is the node of a pod that shall see its clients.
	Node string
}

// Node plans the state of the node that took the snapshot.
func Node(snapshot Snapshot) Result { return new(Planner).Node(snapshot) }

// previousBackends returns the backends of a frontend before this plan, sorted. The second result
// is false if this node did not have the frontend.
func (s *Snapshot) previousBackends(frontend model.Frontend) ([]model.Backend, bool) {
	virtualService, found := s.Previous.Find(frontend.Addr).VirtualService(frontend)
	return virtualService.Backends, found
}

// plan fills in the plan of a VIP. The error names what the plan leaves out.
func (p *VIPPlan) plan(snapshot *Snapshot, vip *v1alpha1.VIP) error {
	addr, err := addressOf(vip)
	if err != nil {
		return fmt.Errorf("VIP %s: %w: delete the object", vip.Name, err)
	}
	p.State = &model.VIP{
		Addr: addr, Exposed: IsExposed(vip),
	}
	snapshot.proxyProtocols = snapshot.proxyProtocolsOf(vip, addr)
	if snapshot.proxyProtocols != nil {
		p.NoRelay = snapshot.NoRelay
	}
	var problems portProblems
	var forOwners remarks
	served := make([]bool, len(vip.Spec.Frontends))
	ports := map[types.NamespacedName]int{}
	for i := range vip.Spec.Frontends {
		ports[serviceOf(&vip.Spec.Frontends[i])]++
	}
	for i := range vip.Spec.Frontends {
		frontend := &vip.Spec.Frontends[i]
		if port := frontend.HealthCheckNodePort; port != 0 {
			service := serviceOf(frontend)
			pods := localPods(snapshot.Slices(service), snapshot.Node)
			p.Local = append(p.Local, Local{Port: port, Service: service, Pods: pods})
		}
		if snapshot.Resting && snapshot.backendOnly && !snapshot.backendOnlyMayNeed(keyOf(addr, frontend), frontend) {
			continue
		}
		planned, err := snapshot.planPort(vip, addr, frontend, ports[serviceOf(frontend)], &forOwners)
		if err != nil {
			problems.add("%s stays closed", frontend, err)
			forOwners.addClosed(frontend, err)
			continue
		}
		planned.report(frontend, &problems, &forOwners)
		forOwners.add(besideProxy, frontend, snapshot.sharingProblem(vip, frontend))
		served[i] = planned.isServed()
		planned.withoutMissingModule(frontend, snapshot.MissingModule).addTo(p)
	}
	if len(p.shared.Uplinks) > 0 {
		p.shared.Uplinks = append(p.shared.Uplinks, vip.Spec.Interfaces...)
	}
	p.Checked = distinctChecks(p.Checked)
	p.locations = sortedUnique(p.locations, backendLocation.compare)
	p.Hosts = slices.Clone(sortedUnique(p.Hosts, strings.Compare)) // frees the place of the duplicates
	p.Unserved, p.Remarks = unserved(vip.Spec.Frontends, served), forOwners.String()
	orderLists(p.State)
	errs := problems.errors(vip.Name)
	p.routed = snapshot.Routed[vip.Name]
	if snapshot.Held[vip.Name] {
		p.bindOn, err = Interface(snapshot.Interfaces, addr, vip.Spec.Interfaces)
		errs = append(errs, err)
	} else {
		p.routeToHolderOn = snapshot.interfaceToHolder(vip, addr)
	}
	return errors.Join(errs...)
}

// frontendPlan is the plan of one frontend.
type frontendPlan struct {
	virtualService   model.VirtualService
	usesServiceProxy bool              // the service proxy balances, so virtualService is not for IPVS
	routed           bool              // connections enter through all nodes
	onlySourceRanges bool              // the kernel gets only the source ranges
	dsrBackend       *model.DSRBackend // set if this node is a backend and the holder balances
	tunnelEndpoint   netip.Addr        // where this node takes tunnelled packets, if at all
	encapsulates     bool              // backends get their packets in tunnels
	transparent      *transparent      // set if pods of all nodes see the client
	relayed          model.Relayed     // has no PROXY protocol version unless clients go to the relay
	nodePort         uint16            // for a host port redirect
	endpoints        []netip.Addr      // for the same: those that may be on this node
	snats            []model.SNAT
	keepsSourceIP    bool         // some backends see the client
	dsrUplinks       []string     // the uplinks, if no answer to their clients passes this node
	pods             []netip.Addr // of this node
	locations        []backendLocation
	ranges           []model.SourceRanges // empty: every client may connect
	deniedLocally    bool                 // the source ranges exclude this node's own processes
	count            Count
	checked          []CheckedBackend
	hosts            []string
	dead             []model.DeadBackend
	shortfall        *Shortfall
	draining         []Drain
	overdue          []Drain
	replanAfter      time.Duration // 0: never

	internalServiceProxy bool // the service proxy takes the connections of this node and its pods

	checkProblem      error // why the backends have no health check
	forwardingProblem error // why packets are masqueraded although the pool asks for another way
	bypassProblem     error // why NetworkPolicies may not apply
	dummyProblem      error // why the only endpoint is no backend
	limitProblem      error // why backends are missing
}

// isServed reports whether a backend takes new connections of the frontend.
func (f frontendPlan) isServed() bool {
	return f.count.Ready > 0 || f.shortfall != nil && f.shortfall.Fallback == FallbackLastResort
}

// addTo adds the frontend to the plan of its VIP. A DSR backend has no virtual service, so nothing drains on
// this node.
func (f frontendPlan) addTo(p *VIPPlan) {
	p.Backends.All += f.count.All
	p.Backends.Ready += f.count.Ready
	if f.shortfall != nil {
		p.Shortfalls = append(p.Shortfalls, *f.shortfall)
	}
	p.Checked = append(p.Checked, f.checked...)
	p.Hosts = append(p.Hosts, f.hosts...)
	p.Dead = append(p.Dead, f.dead...)
	p.locations = append(p.locations, f.locations...)
	if f.tunnelEndpoint.IsValid() {
		p.shared.TunnelEndpoints = append(p.shared.TunnelEndpoints, f.tunnelEndpoint)
	}
	state := p.State
	state.SourceRanges = append(state.SourceRanges, f.ranges...)
	if f.deniedLocally {
		state.DeniedLocally = append(state.DeniedLocally, f.virtualService.Frontend)
	}
	if f.onlySourceRanges {
		return
	}
	if f.dsrBackend != nil {
		state.DSRBackends = append(state.DSRBackends, *f.dsrBackend)
		return
	}
	if f.usesServiceProxy {
		state.ServiceProxyFrontends = append(state.ServiceProxyFrontends, f.virtualService.Frontend)
		p.ServiceProxyEndpoints = append(p.ServiceProxyEndpoints, f.virtualService)
	} else {
		state.VirtualServices = append(state.VirtualServices, f.virtualService)
	}
	if f.virtualService.Proto == model.TCP {
		state.Dead = append(state.Dead, f.dead...)
	}
	if f.internalServiceProxy {
		state.InternalServiceProxyFrontends = append(state.InternalServiceProxyFrontends, f.virtualService.Frontend)
	}
	if f.usesServiceProxy || f.internalServiceProxy {
		state.HostPortRedirects = append(state.HostPortRedirects, model.HostPortRedirect{Frontend: f.virtualService.Frontend, NodePort: f.nodePort})
		state.Endpoints = append(state.Endpoints, f.endpoints...)
	}
	if f.relayed.ProxyProtocol != 0 {
		state.Relayed = append(state.Relayed, f.relayed)
		p.shared.UsesRelay = true
	}
	p.shared.Encapsulates = p.shared.Encapsulates || f.encapsulates
	if f.transparent != nil {
		f.transparent.addTo(p)
	}
	if len(f.dsrUplinks) > 0 {
		state.DSRFrontends = append(state.DSRFrontends, f.virtualService.Frontend)
		p.shared.Uplinks = append(p.shared.Uplinks, f.dsrUplinks...)
	}
	state.SNATs = append(state.SNATs, f.snats...)
	p.keepsSourceIP = p.keepsSourceIP || f.keepsSourceIP
	p.shared.Pods = append(p.shared.Pods, f.pods...)
	p.draining = append(p.draining, f.draining...)
	p.overdue = append(p.overdue, f.overdue...)
	p.replanAfter = earlier(p.replanAfter, f.replanAfter)
}

func keyOf(addr netip.Addr, frontend *v1alpha1.Frontend) model.Frontend {
	return model.Frontend{
		Addr: addr, Port: uint16(frontend.Port), Proto: model.Protocol(frontend.Protocol),
	}
}

// planFrontend plans one frontend of a VIP. ports is the number of ports that the frontend's
// Service has on the VIP. On an error the caller leaves the frontend out, because the frontend
// would not do what its Service or pool asks for.
func (s *Snapshot) planFrontend(
	vip string, addr netip.Addr, frontend *v1alpha1.Frontend, ports int,
) (frontendPlan, error) {
	key := keyOf(addr, frontend)
	if s.Held[vip] || s.Routed[vip] {
		frontend = s.effectiveTrafficPolicy(key, frontend, s.Routed[vip])
	}
	scheduler, errScheduler := schedulerOf(frontend)
	ranges, deniedLocally, errRanges := s.sourceRanges(key, frontend.SourceRanges)
	members, errBackends := s.members(addr, frontend)
	if err := errors.Join(errScheduler, errRanges, errBackends); err != nil {
		return frontendPlan{}, err
	}
	out := frontendPlan{
		virtualService: model.VirtualService{
			Frontend: key, Scheduler: scheduler, Persistence: uint32(frontend.AffinitySeconds),
		},
		ranges: ranges, deniedLocally: deniedLocally, routed: s.Routed[vip], dummyProblem: s.dummyProblem(frontend),
	}
	members, out.limitProblem = limitMembers(members, ports, scheduler)
	out.planChecks(s, frontend, members, ports)
	if err := out.chooseBackends(s, frontend, members, maxBackendsWithDrains(ports, scheduler)); err != nil {
		return frontendPlan{}, err
	}
	forwarding, err := s.forwarding(frontend, members, scheduler)
	out.forwardingProblem, out.locations = err, staticTunnelLocations(members, forwarding)
	applySettings(out.virtualService.Backends, members, frontend, forwarding)
	fitWeights(out.virtualService.Backends, scheduler)
	if !s.backendOnly {
		out.avoidDeadNodes(s, members)
	}
	switch {
	case s.isTransparent(frontend) && out.forwardingProblem == nil:
		out.planTransparent(s, members)
	case forwarding == model.Masquerade:
		source := s.snatSource(frontend, addr)
		out.snats = snatsFor(key, out.virtualService.Backends, source)
		out.keepsSourceIP = source == model.FromClient
	case !s.Held[vip] && !s.Routed[vip]: // otherwise this node balances
		out.dsrBackend = s.dsrBackend(key, forwarding, members)
		if out.dsrBackend != nil {
			out.tunnelEndpoint = out.dsrBackend.TunnelEndpoint
		}
	}
	if forwarding == model.Tunnel && out.dsrBackend == nil {
		out.avoidFailedTunnels(s)
	}
	if s.backendOnly {
		out.keepLocalBackends(s, members)
	}
	out.planDSR(s)
	out.planInternalTraffic(s, frontend, members)
	out.pods = s.policyLoopPods(frontend, members, out.virtualService.Backends)
	out.bypassProblem = out.policyProblem(s, members)
	return out, nil
}

// planChecks decides which backends this node checks.
func (f *frontendPlan) planChecks(s *Snapshot, frontend *v1alpha1.Frontend, members []member, ports int) {
	check, wanted, err := checkOf(frontend)
	f.checkProblem = err
	if wanted {
		port := uint16(frontend.HealthCheck.Port)
		check = limitCheckRate(check, port != 0, members, ports)
		f.checked = s.checkedBackends(members, check, port, s.tunnelNode(f.virtualService, frontend))
		if s.backendOnly {
			f.checked = s.localPodChecks(frontend, members, f.checked)
		}
	}
}

// sourceRanges returns the ranges of the frontend's family, or none if every client may connect.
// Ranges of the other family alone are an error: no client of this family may connect, and an empty
// list would admit every client. deniedLocally means that this node's own processes may not connect.
func (s *Snapshot) sourceRanges(
	frontend model.Frontend, cidrs []string,
) (out []model.SourceRanges, deniedLocally bool, err error) {
	if len(cidrs) == 0 {
		return nil, false, nil
	}
	var ranges []netip.Prefix
	for _, cidr := range cidrs {
		prefix, err := netip.ParsePrefix(cidr)
		if err != nil {
			return nil, false, fmt.Errorf("source range %q is not a CIDR", cidr)
		}
		if prefix.Addr().Is4() == frontend.Addr.Is4() {
			ranges = append(ranges, prefix.Masked())
		}
	}
	if len(ranges) == 0 {
		return nil, false, fmt.Errorf("no source range is of its address family: %s",
			strings.Join(cidrs, ", "))
	}
	more, admitsNode := s.extendToWholeNodes(ranges)
	if admitsNode {
		more = append(more, s.isolatedHost(frontend.Addr)...)
	}
	networks := model.NetworksOf(slices.Concat(ranges, more), frontend.Addr.Is4())
	return []model.SourceRanges{{Frontend: frontend, Networks: networks}}, !admitsNode, nil
}
