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
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/compat"
	"github.com/fairlead/fairlead/pkg/model/reason"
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
	// Cilium has the settings of that network plugin, which may send packets of pods past netfilter.
	Cilium model.Cilium
	// NoRelay says why this node lacks a relay for the PROXY protocol.
	NoRelay model.RelayProblem
	// MissingModule is what the kernel lacks. The plan leaves out the frontends that need it.
	MissingModule model.MissingModule
	// ProxyUsesIPVS is true if kube-proxy runs in ipvs mode.
	ProxyUsesIPVS bool
	// PolicyBypass says why packets to pods of this node do not pass the forward hook.
	PolicyBypass string
	// FirstGatewaySlot keeps the gateways of two programs on one host apart: see model.GatewaySlots.
	FirstGatewaySlot int
	// Interfaces of this node.
	Interfaces []model.Interface
	// LinkTo returns the interface of this node's route to another host, or "". RouteRound changes when LinkTo has other
	// answers. Without the function, all hosts behind routers count as reached by the VIP's interface.
	LinkTo     func(netip.Addr) string
	RouteRound int
	// Routers are addresses in the networks where this node meets its gateways and BGP routers.
	Routers []netip.Addr
	// Held contains the names of the VIPs for which this node is the holder. Routed contains the
	// names of the VIPs that routers send to this node and to others.
	Held, Routed map[string]bool
	// Leaving contains the held VIPs that another node may have, too.
	Leaving map[string]bool
	// Arriving contains the held and routed VIPs whose connections have come from another node within ArrivalLasts.
	Arriving map[string]bool
	// Resting says that the node takes no part in the election. Reports says that it writes the status of
	// the VIPs by BGP. See backendOnly.go.
	Resting, Reports bool
	// Down contains the targets with a failed health check.
	Down map[model.Target]bool
	// Judged contains the targets with model.Check.MustPass that have a result.
	Judged map[model.Target]bool
	// Excused contains those of Down that pass the check of their own node. They count as up where the clients'
	// packets take a tunnel.
	Excused map[model.Target]bool
	// Ejected contains the backends at which both clients and a probe have failed.
	Ejected map[model.PortBackend]bool
	// DeadNodes has the name of each dead node, by that name and by each of its addresses.
	DeadNodes map[string]string
	// StalePods are addresses of this node's endpoints that may belong to other pods by now, sorted. They get no egress.
	StalePods []netip.Addr
	// Previous has the virtual services of this node before this plan.
	Previous model.VIPs
	// DrainProgress returns for how long a backend has got no new connections, and whether the
	// backend's last connection has ended. Without this function every drain starts now.
	DrainProgress func(Drain) (since time.Duration, empty bool)
	// KeepsSYNService reports whether a port's virtual service of model.Frontend.ForSYNs may still have connections. Optional.
	KeepsSYNService func(port model.Frontend) bool
	// DrainRound changes when these two functions may have other answers. A Planner then plans the VIPs
	// that drain again. 0 means that the answers may always be others.
	DrainRound int

	disputed        map[netip.Addr]string                  // see disputes
	nodeIndex       nodeIndex                              // of Nodes
	plainVIPs       []netip.Addr                           // see plainAddresses
	backendOnly     bool                                   // for the VIP that is being planned
	proxyProtocols  map[netip.AddrPort]model.ProxyProtocol // of the backends of that VIP
	rangeFrontends  []v1alpha1.Frontend                    // all frontends of that VIP, if it has a port range
	gateway         v1alpha1.GatewayAddress                // of that VIP
	dsrServers      map[netip.Addr]bool                    // of that VIP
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
	// WithSYNService lists the ports that have a virtual service of model.Frontend.ForSYNs.
	WithSYNService []model.Frontend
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
	// Waiting says that the backend gets no connections until its first check has passed.
	Waiting bool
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
		return fmt.Errorf("VIP %s: %w. Delete this VIP object", vip.Name, err)
	}
	p.State = &model.VIP{
		Addr: addr, Exposed: IsExposed(vip),
	}
	snapshot.proxyProtocols = snapshot.proxyProtocolsOf(vip, addr)
	if snapshot.proxyProtocols != nil {
		p.NoRelay = snapshot.NoRelay
	}
	if hasPortRanges(vip) {
		snapshot.rangeFrontends = vip.Spec.Frontends
	}
	snapshot.gateway = vip.Spec.Gateway
	snapshot.dsrServers = snapshot.dsrServersOf(vip, addr)
	errs := p.planFrontends(snapshot, vip)
	p.Checked = distinctChecks(p.Checked)
	p.locations = sortedUnique(p.locations, backendLocation.compare)
	p.Hosts = fewPerHost(p.Hosts)
	orderLists(p.State)
	p.addPortRanges(vip)
	p.routed = snapshot.Routed[vip.Name]
	if snapshot.Held[vip.Name] {
		p.bindOn, err = Interface(snapshot.Interfaces, addr, vip.Spec.Interfaces)
		errs = append(errs, err)
	} else {
		p.routeToHolderOn = snapshot.interfaceToHolder(vip, addr)
	}
	for _, text := range vip.Spec.ClusterNetworks {
		if network, err := text.Parse(); err == nil { // the pool's condition names the others
			p.shared.ClusterNetworks = append(p.shared.ClusterNetworks, network)
		}
	}
	p.planEgress(snapshot, vip)
	p.planGateway(snapshot, vip)
	if len(p.shared.Uplinks) > 0 {
		p.shared.Uplinks = append(p.shared.Uplinks, vip.Spec.Interfaces...)
	}
	return errors.Join(errs...)
}

// planFrontends adds the frontends of a VIP to its plan. The errors name what the plan leaves out.
func (p *VIPPlan) planFrontends(snapshot *Snapshot, vip *v1alpha1.VIP) []error {
	var problems portProblems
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
		if snapshot.Resting && snapshot.backendOnly && !snapshot.backendOnlyMayNeed(keyOf(p.State.Addr, frontend), frontend) {
			continue
		}
		planned, err := p.planPort(snapshot, vip, frontend, ports[serviceOf(frontend)])
		if err != nil {
			problems.add(reason.PortClosed.Format, frontend, err)
			if reason.UntrustedSlice.Is(err) || reason.RangeToNodes.Is(err) { // the controller reports other causes
				p.addRemark(reason.PortClosed, frontend, err)
			}
			continue
		}
		// This node may reach its pods directly, while the other announcers need its NodePort and SNAT.
		if planned.routed && onNodePorts(frontend) && isLocal(frontend) && !frontend.NeedsHeader() && planned.forwardingProblem == nil {
			own := member{addr: netip.AddrPortFrom(snapshot.nodeAddress(p.State.Addr.Is4()), uint16(frontend.NodePort))}
			_, planned.forwardingProblem = snapshot.forwarding(frontend, []member{own})
		}
		planned.reportProblems(frontend, &problems, p)
		p.addRemark(reason.MayRefuse, frontend, snapshot.sharingProblem(vip, frontend))
		port := snapshot.settingsOf(frontend).At(&vip.Spec)
		for _, rule := range port.Rules(compat.Warned) {
			p.addRemark(rule.Effect, frontend, port.Explain(rule).Err())
		}
		p.shared.BalancesToPods = p.shared.BalancesToPods || snapshot.balancesToPods(frontend)
		served[i] = planned.isServed() && !snapshot.nodePortRefuses(frontend, planned)
		planned.planProbes(snapshot, p)
		planned.withoutMissingModule(frontend, snapshot.MissingModule).addTo(p)
	}
	p.Unserved = unserved(vip.Spec.Frontends, served)
	return problems.errors(vip.Name)
}
