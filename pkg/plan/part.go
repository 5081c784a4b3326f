package plan

import (
	"cmp"
	"iter"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/model"
)

// VIPPlan is the plan of one VIP.
type VIPPlan struct {
	VIP string // the name of the VIP object
	// State is nil if the address is invalid. An unchanged state is the same pointer as before.
	State    *model.VIP
	Backends Count
	// Unserved lists the Services and ports without a ready backend, as the status of a VIP does.
	Unserved string
	// Remarks say which Services are not forwarded as their settings say, and why: see RemarksOn.
	Remarks string
	// Checked lists the backends with a health check, in the order of the frontends, without
	// duplicates.
	Checked []CheckedBackend
	// Hosts has the node of each backend that this node balances to, or its address if the node is unknown,
	// sorted.
	Hosts []string
	// Dead lists the backends on dead nodes, in the order of the frontends.
	Dead []model.DeadBackend
	// Shortfalls lists the frontends with fewer healthy backends than their quorum.
	Shortfalls []Shortfall
	// ServiceProxyEndpoints has the endpoints of the frontends that the service proxy balances.
	ServiceProxyEndpoints []model.VirtualService
	// Local has the number of local pods for each healthCheckNodePort.
	Local []Local
	// NoRelay says why this node lacks the relay that the VIP needs.
	NoRelay model.RelayProblem
	// Problem says why this node leaves out all or part of the VIP.
	Problem error

	shared            model.Shared // what the VIP needs of the node, in any order, without lists of all nodes
	showsClient       bool         // some backends see the client
	places            []place      // sorted
	bindOn            string       // where the node binds the VIP; empty on a standby
	passOn            string       // see model.NodeState.RoutesToHolders
	routed, lean      bool
	draining, overdue []Drain
	replanAfter       time.Duration
}

// Local is the number of a Service's ready pods on this node. The healthCheckNodePort of the
// Service reports the number.
type Local struct {
	Port    int32
	Service types.NamespacedName
	Pods    int
}

// Serves reports whether the node is the holder of the VIP, or takes its packets from routers.
func (p *VIPPlan) Serves() bool { return p.bindOn != "" || p.routed }

// address returns the address of the VIP, which may be invalid.
func (p *VIPPlan) address() netip.Addr { return cmp.Or(p.State, &model.VIP{}).Addr }

// isOutdated reports whether time or a changed health check may change the part. drained says that
// drains may have ended.
func (p *VIPPlan) isOutdated(changedTargets map[netip.AddrPort]bool, drained bool) bool {
	return p != nil && (drained && len(p.draining)+len(p.overdue) > 0 || len(changedTargets) > 0 &&
		slices.ContainsFunc(p.Checked, func(c CheckedBackend) bool {
			return changedTargets[c.Target.Addr]
		}))
}

// Changes returns the parts that differ between two results, sorted by VIP: see model.Changes.
func Changes(before, now []*VIPPlan) iter.Seq2[*VIPPlan, *VIPPlan] {
	return model.Changes(before, now, func(a, b *VIPPlan) int { return strings.Compare(a.VIP, b.VIP) })
}

// with returns the result for new parts. order has the indexes of the valid parts, sorted by address.
func (r *Result) with(s *Snapshot, waysChanged bool, parts []*VIPPlan, order []int) Result {
	out := Result{VIPPlans: parts, State: model.NodeState{
		VIPs: make(model.VIPs, 0, len(order)), Shared: r.State.Shared,
		Bindings: make([]model.Binding, 0, len(r.State.Bindings)),
	}}
	state := &out.State
	for _, index := range order {
		part := parts[index]
		if !s.Resting || part.routed || !part.IsEmpty() { // other nodes must know all VIPs: none may be a backend
			state.VIPs = append(state.VIPs, part.State)
		}
		if part.bindOn != "" {
			state.Bindings = append(state.Bindings,
				model.Binding{Addr: part.State.Addr, Interface: part.bindOn})
		}
		if part.passOn != "" {
			state.RoutesToHolders = append(state.RoutesToHolders, model.Binding{Addr: part.State.Addr, Interface: part.passOn})
		}
		if part.routed {
			state.Routed = append(state.Routed, part.State.Addr)
		}
		out.Draining = append(out.Draining, part.draining...)
		out.Overdue = append(out.Overdue, part.overdue...)
		out.ReplanAfter = earlier(out.ReplanAfter, part.replanAfter)
	}
	state.VIPs.SeparateMarks()
	changed := waysChanged
	for old, now := range Changes(r.VIPPlans, parts) {
		old, now := cmp.Or(old, &VIPPlan{}), cmp.Or(now, &VIPPlan{})
		changed = changed || old.mayDetour() != now.mayDetour()
		changed = changed || old.showsClient != now.showsClient || !reflect.DeepEqual(old.shared, now.shared)
		if changed {
			break
		}
	}
	if changed {
		state.Shared = s.sharedBy(parts)
	}
	state.Multipath = len(state.Routed) > 0
	return out
}

// sharedBy returns what any part needs of the node. So a shared item ends with its last VIP.
func (s *Snapshot) sharedBy(parts []*VIPPlan) model.Shared {
	var shown families
	for _, part := range parts {
		if part.showsClient {
			shown.add(part.address())
		}
	}
	wrapped := union(parts, func(p *VIPPlan) []netip.Addr { return p.shared.TunnelEndpoints }, netip.Addr.Compare)
	return model.Shared{
		MasqueradedNetworks: s.podNetworks(shown), TunnelEndpoints: wrapped, TunnelPeers: s.senders(wrapped),
		PodTunnels:   union(parts, func(p *VIPPlan) []model.PodTunnel { return p.shared.PodTunnels }, model.PodTunnel.Compare),
		Pods:         union(parts, func(p *VIPPlan) []netip.Addr { return p.shared.Pods }, netip.Addr.Compare),
		Uplinks:      union(parts, func(p *VIPPlan) []string { return p.shared.Uplinks }, strings.Compare),
		Encapsulates: slices.ContainsFunc(parts, func(p *VIPPlan) bool { return p.shared.Encapsulates }),
		UsesRelay:    slices.ContainsFunc(parts, func(p *VIPPlan) bool { return p.shared.UsesRelay }),

		NodePortAddresses: s.nodePortAddresses(parts),
	}
}

// union joins one list of all parts. Many parts have the same list as the part before.
func union[T comparable](parts []*VIPPlan, list func(*VIPPlan) []T, compare func(a, b T) int) (all []T) {
	var last []T
	for _, part := range parts {
		if next := list(part); len(next) > 0 && !slices.Equal(last, next) {
			all, last = append(all, next...), next
		}
	}
	return ordered(all, compare)
}

// orderLists sorts the lists of a VIP, and removes duplicates.
func orderLists(vip *model.VIP) {
	vip.VirtualServices = ordered(vip.VirtualServices, model.CompareVirtualServices)
	vip.DSRBackends = ordered(vip.DSRBackends, func(a, b model.DSRBackend) int { return a.Compare(b.Frontend) })
	vip.SourceRanges = ordered(vip.SourceRanges,
		func(a, b model.SourceRanges) int { return a.Frontend.Compare(b.Frontend) })
	vip.ServiceProxyFrontends = ordered(vip.ServiceProxyFrontends, model.Frontend.Compare)
	vip.InternalServiceProxyFrontends = ordered(vip.InternalServiceProxyFrontends, model.Frontend.Compare)
	vip.HostPortRedirects = ordered(vip.HostPortRedirects, func(a, b model.HostPortRedirect) int { return a.Compare(b.Frontend) })
	vip.Endpoints = ordered(vip.Endpoints, netip.Addr.Compare)
	vip.DSRFrontends = ordered(vip.DSRFrontends, model.Frontend.Compare)
	vip.DeniedLocally = ordered(vip.DeniedLocally, model.Frontend.Compare)
	vip.Relayed = ordered(vip.Relayed, func(a, b model.Relayed) int { return a.Compare(b.Frontend) })
	vip.SNATs = ordered(vip.SNATs, model.SNAT.Compare)
}

func ordered[T any](list []T, compare func(a, b T) int) []T {
	slices.SortStableFunc(list, compare)
	return slices.CompactFunc(list, func(a, b T) bool { return compare(a, b) == 0 })
}
