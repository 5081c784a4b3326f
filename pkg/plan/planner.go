package plan

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// Planner returns the same results as the functions Node and Candidates, but plans only the VIPs
// whose inputs changed. In a cluster with 10,000 VIPs most events change one VIP. The zero value is
// ready to use. Only one goroutine may use a Planner at a time.
//
// Later results share the memory of snapshots and results, so the caller must not change either. An
// unchanged VIP is the same pointer as before.
type Planner struct {
	node      nodeSettings
	machines  []NodeInfo
	directory directory
	leanness  leanness
	held      map[string]bool
	routed    map[string]bool
	down      map[model.Target]bool
	excused   map[model.Target]bool
	dead      map[string]string
	round     int
	disputed  map[netip.Addr]string
	parts     cache[*VIPPlan]
	order     []int // of the valid parts, by address
	result    Result

	candidateMachines []NodeInfo
	candidates        cache[*Candidacy]
	alike             alike
}

// nodeSettings are the settings of this node that affect the plans of all VIPs.
type nodeSettings struct {
	name          string
	isolated      bool
	resting       bool
	skips         bool
	bypass        string
	interfaces    []model.Interface
	routers       []netip.Addr
	noRelay       model.RelayProblem
	lack          model.MissingModule
	proxyUsesIPVS bool
}

// Node plans the state of the node that took the snapshot.
func (p *Planner) Node(snapshot Snapshot) Result {
	node := nodeSettings{
		snapshot.Node, snapshot.Isolated, snapshot.Resting, snapshot.SkipsNetfilter, snapshot.PolicyBypass, snapshot.Interfaces,
		snapshot.Routers, snapshot.NoRelay, snapshot.MissingModule, snapshot.ProxyUsesIPVS,
	}
	nodeChanged := !reflect.DeepEqual(p.node, node)
	machinesChanged := !reflect.DeepEqual(p.machines, snapshot.Nodes)
	var moved moves
	if machinesChanged {
		moved = movesBetween(p.machines, snapshot.Nodes, snapshot.Node)
	}
	heldChanged := !reflect.DeepEqual(p.held, snapshot.Held) ||
		!reflect.DeepEqual(p.routed, snapshot.Routed)
	excusedTargets := changedTargets(p.excused, snapshot.Excused)
	changedTargets := changedTargets(p.down, snapshot.Down)
	maps.Copy(changedTargets, excusedTargets)
	changedHosts := changedHosts(p.dead, snapshot.DeadNodes)
	drained := snapshot.DrainRound == 0 || p.round != snapshot.DrainRound
	asPlanned := slices.Equal(p.result.State.VIPs, snapshot.Previous)
	p.node, p.machines, p.held, p.down = node, snapshot.Nodes, snapshot.Held, snapshot.Down
	p.round, p.routed, p.dead, p.excused = snapshot.DrainRound, snapshot.Routed, snapshot.DeadNodes, snapshot.Excused
	if machinesChanged {
		p.directory = directoryOf(snapshot.Nodes)
	}
	snapshot.disputed, snapshot.directory = p.disputed, p.directory
	leanChanged := !reflect.DeepEqual(p.leanness, snapshot.leanness())
	p.leanness = snapshot.leanness()

	previous := func(vip *v1alpha1.VIP, last *VIPPlan) *model.VIP {
		if last != nil && asPlanned {
			return last.State // without a search
		}
		addr, _ := addressOf(vip) // an invalid address has no state
		return snapshot.Previous.Find(addr)
	}
	parts := p.parts.update(snapshot.VIPs, func(in *inputs, vip *v1alpha1.VIP, last *VIPPlan) bool {
		return !nodeChanged && !moved.affect(in, last) && (!machinesChanged || !in.choosesNodes) &&
			(!heldChanged || in.held == snapshot.Held[vip.Name] &&
				in.routed == snapshot.Routed[vip.Name]) &&
			(!leanChanged || in.lean == snapshot.isLean(vip)) &&
			!last.isOutdated(changedTargets, drained) && !last.hasAny(changedHosts) && in.hasSpecOf(vip) &&
			in.hasEndpointsOf(snapshot.Slices) && in.previous == previous(vip, last)
	}, func(vip *v1alpha1.VIP, last *VIPPlan) (inputs, *VIPPlan) {
		return planVIP(&snapshot, vip, previous(vip, last), last)
	})

	if moved.any() || nodeChanged || !model.Same(p.result.VIPPlans, parts) {
		parts = p.settleDisputes(snapshot, parts)
		sameVIP := func(a, b *VIPPlan) bool { return a == b || a.VIP == b.VIP && a.address() == b.address() }
		if !slices.EqualFunc(p.result.VIPPlans, parts, sameVIP) {
			p.order = byAddress(parts)
		}
		p.result = p.result.with(&snapshot, moved.any() || nodeChanged, parts, p.order)
	}
	return p.result
}

// planVIP plans one VIP. last is its last part, or nil.
func planVIP(snapshot *Snapshot, vip *v1alpha1.VIP, previous *model.VIP, last *VIPPlan) (inputs, *VIPPlan) {
	in := inputsOf(snapshot, vip, previous)
	part := in.plan(*snapshot)
	if last != nil && reflect.DeepEqual(last.State, part.State) {
		part.State = last.State
	}
	return in, unlessEqual(last, part)
}

// Candidates returns the candidates of each VIP. An unchanged result is the same pointer as before.
func (p *Planner) Candidates(
	vips []*v1alpha1.VIP, machines []NodeInfo,
	endpoints func(types.NamespacedName) []*discoveryv1.EndpointSlice,
) []*Candidacy {
	machinesChanged := p.alike.results == nil || !reflect.DeepEqual(p.candidateMachines, machines)
	p.candidateMachines = machines
	if machinesChanged {
		p.alike.reset(machines)
	}
	return p.candidates.update(vips, func(in *inputs, vip *v1alpha1.VIP, _ *Candidacy) bool {
		return !machinesChanged && in.hasSpecOf(vip) && in.hasEndpointsOf(endpoints)
	}, func(vip *v1alpha1.VIP, last *Candidacy) (inputs, *Candidacy) {
		in := inputs{vip: vip, services: servicesOf(vip, endpoints, decidesCandidates(vip))}
		compute := func() Candidacy { return candidates(vip, machines, p.alike.networks, endpoints) }
		if key := p.alike.key(vip); key != "" && len(in.services) == 0 {
			return in, p.alike.share(key, compute)
		}
		return in, unlessEqual(last, new(compute()))
	})
}

// changedTargets returns the addresses whose health checks started or ceased to fail.
func changedTargets(before, now map[model.Target]bool) map[netip.AddrPort]bool {
	changed := map[netip.AddrPort]bool{}
	for _, down := range []map[model.Target]bool{before, now} {
		for target := range down {
			if before[target] != now[target] {
				changed[target.Addr] = true
			}
		}
	}
	return changed
}

// byAddress returns the index of one part for each valid address, sorted by address.
func byAddress(parts []*VIPPlan) (order []int) {
	for i, part := range parts {
		if part.State != nil {
			order = append(order, i)
		}
	}
	return ordered(order, func(a, b int) int { return parts[a].State.Compare(parts[b].State) })
}
