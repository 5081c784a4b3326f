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
	node              nodeSettings
	nodes             []NodeInfo
	nodeIndex         nodeIndex
	backendOnlyInputs backendOnlyInputs
	held              map[string]bool
	routed            map[string]bool
	down              map[model.Target]bool
	excused           map[model.Target]bool
	judged            map[model.Target]bool
	dead              map[string]string
	round             int
	disputed          map[netip.Addr]string
	plans             cache[*VIPPlan]
	order             []int // of the valid plans, by address
	result            Result

	candidateNodes  []NodeInfo
	candidates      cache[*Candidacy]
	candidatesCache candidatesCache
}

// nodeSettings are the settings of this node that affect the plans of all VIPs.
type nodeSettings struct {
	name           string
	isolated       bool
	resting        bool
	skipsNetfilter bool
	policyBypass   string
	interfaces     []model.Interface
	routers        []netip.Addr
	noRelay        model.RelayProblem
	missingModule  model.MissingModule
	proxyUsesIPVS  bool
	stalePods      []netip.Addr
}

// Node plans the state of the node that took the snapshot.
func (p *Planner) Node(snapshot Snapshot) Result {
	node := nodeSettings{
		snapshot.Node, snapshot.Isolated, snapshot.Resting, snapshot.SkipsNetfilter, snapshot.PolicyBypass, snapshot.Interfaces,
		snapshot.Routers, snapshot.NoRelay, snapshot.MissingModule, snapshot.ProxyUsesIPVS, snapshot.StalePods,
	}
	nodeChanged := !reflect.DeepEqual(p.node, node)
	nodesChanged := !reflect.DeepEqual(p.nodes, snapshot.Nodes)
	var moved nodeChanges
	if nodesChanged {
		moved = nodeChangesBetween(p.nodes, snapshot.Nodes, snapshot.Node)
	}
	heldChanged := !reflect.DeepEqual(p.held, snapshot.Held) ||
		!reflect.DeepEqual(p.routed, snapshot.Routed)
	judgedTargets := changedTargets(p.judged, snapshot.Judged)
	excusedTargets := changedTargets(p.excused, snapshot.Excused)
	changedTargets := changedTargets(p.down, snapshot.Down)
	maps.Copy(changedTargets, excusedTargets)
	maps.Copy(changedTargets, judgedTargets)
	changedHosts := changedHosts(p.dead, snapshot.DeadNodes)
	drained := snapshot.DrainRound == 0 || p.round != snapshot.DrainRound
	asPlanned := slices.Equal(p.result.State.VIPs, snapshot.Previous)
	p.node, p.nodes, p.held, p.down = node, snapshot.Nodes, snapshot.Held, snapshot.Down
	p.round = snapshot.DrainRound
	p.routed = snapshot.Routed
	p.dead = snapshot.DeadNodes
	p.judged = snapshot.Judged
	p.excused = snapshot.Excused
	if nodesChanged {
		p.nodeIndex = indexNodes(snapshot.Nodes)
	}
	snapshot.disputed, snapshot.nodeIndex = p.disputed, p.nodeIndex
	backendOnlyChanged := !reflect.DeepEqual(p.backendOnlyInputs, snapshot.backendOnlyInputs())
	p.backendOnlyInputs = snapshot.backendOnlyInputs()

	previous := func(vip *v1alpha1.VIP, last *VIPPlan) *model.VIP {
		if last != nil && asPlanned {
			return last.State // without a search
		}
		addr, _ := addressOf(vip) // an invalid address has no state
		return snapshot.Previous.Find(addr)
	}
	plans := p.plans.update(snapshot.VIPs, func(in *inputs, vip *v1alpha1.VIP, last *VIPPlan) bool {
		return !nodeChanged && !moved.affect(in, last) && (!nodesChanged || !in.choosesNodes) &&
			(!heldChanged || in.held == snapshot.Held[vip.Name] &&
				in.routed == snapshot.Routed[vip.Name]) &&
			in.leaving == snapshot.Leaving[vip.Name] &&
			(!backendOnlyChanged || in.backendOnly == snapshot.isBackendOnly(vip)) &&
			!last.isOutdated(changedTargets, drained) && !last.hasBackendOn(changedHosts) && in.hasSpecOf(vip) &&
			in.hasEndpointsOf(snapshot.Slices) && in.previous == previous(vip, last)
	}, func(vip *v1alpha1.VIP, last *VIPPlan) (inputs, *VIPPlan) {
		return planVIP(&snapshot, vip, previous(vip, last), last)
	})

	if moved.any() || nodeChanged || !model.Same(p.result.VIPPlans, plans) {
		plans = p.replanDisputedLocations(snapshot, plans)
		sameVIP := func(a, b *VIPPlan) bool { return a == b || a.VIP == b.VIP && a.address() == b.address() }
		if !slices.EqualFunc(p.result.VIPPlans, plans, sameVIP) {
			p.order = byAddress(plans)
		}
		p.result = p.result.withVIPPlans(&snapshot, moved.any() || nodeChanged, plans, p.order)
	}
	return p.result
}

// planVIP plans one VIP. last is its last plan, or nil.
func planVIP(snapshot *Snapshot, vip *v1alpha1.VIP, previous *model.VIP, last *VIPPlan) (inputs, *VIPPlan) {
	in := inputsOf(snapshot, vip, previous)
	vipPlan := in.plan(*snapshot)
	if last != nil && reflect.DeepEqual(last.State, vipPlan.State) {
		vipPlan.State = last.State
	}
	return in, reuseIfEqual(last, vipPlan)
}

// Candidates returns the candidates of each VIP. An unchanged result is the same pointer as before.
func (p *Planner) Candidates(
	vips []*v1alpha1.VIP, nodes []NodeInfo,
	endpoints func(types.NamespacedName) []*discoveryv1.EndpointSlice,
) []*Candidacy {
	nodesChanged := p.candidatesCache.results == nil || !reflect.DeepEqual(p.candidateNodes, nodes)
	p.candidateNodes = nodes
	if nodesChanged {
		p.candidatesCache.reset(nodes)
	}
	return p.candidates.update(vips, func(in *inputs, vip *v1alpha1.VIP, _ *Candidacy) bool {
		return !nodesChanged && in.hasSpecOf(vip) && in.hasEndpointsOf(endpoints)
	}, func(vip *v1alpha1.VIP, last *Candidacy) (inputs, *Candidacy) {
		in := inputs{vip: vip, services: servicesOf(vip, endpoints, decidesCandidates(vip))}
		compute := func() Candidacy { return candidates(vip, nodes, p.candidatesCache.networks, endpoints) }
		if key := p.candidatesCache.keyOf(vip); key != "" && len(in.services) == 0 {
			return in, p.candidatesCache.getOrCompute(key, compute)
		}
		return in, reuseIfEqual(last, new(compute()))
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

// byAddress returns the index of one plan for each valid address, sorted by address.
func byAddress(plans []*VIPPlan) (order []int) {
	for i, vipPlan := range plans {
		if vipPlan.State != nil {
			order = append(order, i)
		}
	}
	return sortedUnique(order, func(a, b int) int { return plans[a].State.Compare(plans[b].State) })
}
