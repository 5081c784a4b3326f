package plan

import (
	"cmp"
	"hash/fnv"
	"maps"
	"math"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// MinRosterSize is the smallest number of speakers that take part, however few may hold a VIP. Three can tell a dead
// node from their own isolation. It is also the number of nodes that is called for the pods of one Service,
// and the number of zones that is represented in any case.
const MinRosterSize = 3

// RosterInput is the input for the choice of the nodes whose speakers take part in the election.
type RosterInput struct {
	VIPs   []*v1alpha1.VIP
	Slices func(types.NamespacedName) []*discoveryv1.EndpointSlice
	// Nodes are the nodes with a speaker, resting or not.
	Nodes []NodeInfo
	// Size is the number of nodes to call for a pool.
	Size int
	// Before are the nodes that were called last time.
	Before map[string]bool
}

// caller has the progress of a Call.
type caller struct {
	RosterInput
	chooser
	alike  alike
	links  Links
	byName map[string]*NodeInfo
	groups map[string]*group
	called map[string]bool
}

// group has the nodes that may serve some VIPs with the same settings, whatever their pods and kernels are.
type group struct {
	eligible map[string]*NodeInfo
	weights  map[string]int
}

// Choose returns the nodes that shall take part: for each pool some that may hold its VIPs, and the announcers
// of its VIPs by BGP. Pools share nodes where they can.
func (call RosterInput) Choose() map[string]bool {
	c := &caller{
		RosterInput: call, links: LinksOf(call.Nodes, ""), groups: map[string]*group{},
		byName: map[string]*NodeInfo{}, called: map[string]bool{},
	}
	c.chooser = chooser{holders: map[string]bool{}, known: func(node string) bool { return c.called[node] || call.Before[node] }}
	c.alike.reset(call.Nodes)
	for i := range call.Nodes {
		c.byName[call.Nodes[i].Name] = &call.Nodes[i]
	}
	for _, vip := range call.VIPs {
		c.holders[vip.Status.Node] = true
	}
	for _, vip := range call.VIPs {
		c.callFor(vip)
	}
	if len(call.VIPs) == 0 {
		c.add(c.choose(c.byName, nil, call.Size))
	}
	others := maps.Clone(c.byName)
	maps.DeleteFunc(others, func(node string, _ *NodeInfo) bool { return c.called[node] })
	c.add(c.choose(others, nil, MinRosterSize-len(c.called)))
	for _, machine := range call.Nodes {
		if !machine.Resting && !machine.Spare && len(machine.Interfaces) == 0 {
			c.called[machine.Name] = true // its speaker starts, and has not told what the node can hold
		}
	}
	return c.called
}

func (c *caller) add(nodes []string) {
	for _, node := range nodes {
		c.called[node] = true
	}
}

func (c *caller) callFor(vip *v1alpha1.VIP) {
	addr, err := addressOf(vip)
	if err != nil {
		return
	}
	key := c.alike.settings(vip, addr)
	if c.groups[key] == nil {
		c.groups[key] = c.callGroup(vip)
	}
	g := c.groups[key]
	if to := vip.Annotations[v1alpha1.AnnotationMoveTo]; g.eligible[to] != nil {
		c.called[to] = true
	}
	if _, first := c.links.Around(addr, vip); first != "" && vip.Spec.ByBGP() {
		c.called[first] = true // it probes for the address
	}
	able := g.eligible
	if localNodes := localServices(vip, trustedOnly(vip, c.Slices)); localNodes != nil {
		able = g.withPods(localNodes)
		if vip.Spec.ByBGP() {
			c.add(slices.Collect(maps.Keys(able)))
		}
		c.add(c.choose(able, g.weights, MinRosterSize))
	}
	// A resting node does not know whether its kernel would take the VIP. So the unfit nodes stay called, and
	// as many others are tried.
	if c.alike.unfit[vip.Name] {
		first := c.choose(able, g.weights, c.Size)
		fit := slices.DeleteFunc(first, func(node string) bool { return slices.Contains(able[node].FailedVIPs, vip.Name) })
		if len(fit) < MinRosterSize {
			c.add(c.choose(able, g.weights, 2*c.Size))
		}
	}
}

// callGroup calls the nodes for all VIPs with the settings of one.
func (c *caller) callGroup(vip *v1alpha1.VIP) *group {
	g, routing := &group{eligible: map[string]*NodeInfo{}, weights: map[string]int{}}, map[string]*NodeInfo{}
	for name, machine := range c.byName {
		fit := *machine
		fit.FailedVIPs = nil
		if servingProblem(vip, fit).Found() {
			continue
		}
		routing[name] = machine
		if !vip.Spec.OnLAN() || !exclusionReason(vip, fit, c.alike.networks).Found() {
			g.eligible[name] = machine
		}
	}
	maps.Copy(g.weights, preferenceWeights(vip, c.Nodes))
	if vip.Spec.OnLAN() {
		c.add(c.choose(g.eligible, g.weights, c.Size))
	}
	if NeedsRelay(vip) {
		c.add(c.choose(withRelays(g.eligible), g.weights, MinRosterSize))
	}
	if most := int(vip.Spec.MaxAnnouncers); vip.Spec.ByBGP() {
		c.add(c.choose(routing, peeringWeights(vip, routing), max(c.Size, cmp.Or(most, math.MaxInt))))
	}
	return g
}

// withPods returns the nodes of the group that have pods of all Services.
func (g *group) withPods(localNodes map[types.NamespacedName]map[string]bool) map[string]*NodeInfo {
	able := map[string]*NodeInfo{}
	for _, nodes := range localNodes {
		for node := range nodes {
			if machine := g.eligible[node]; machine != nil && serviceWithoutPods(localNodes, node) == "" {
				able[node] = machine
			}
		}
	}
	return able
}

// chooser picks some of many nodes. The zero value gives the same result on all nodes.
type chooser struct {
	holders map[string]bool
	known   func(node string) bool // the node is called already; may be nil
}

// choose returns the best nodes. What counts, in this order: the state of the node, a first node in each of the
// Fewest zones, the weight, a VIP on the node, an even spread over zones, an earlier choice, a hash of the name.
func (c chooser) choose(nodes map[string]*NodeInfo, weights map[string]int, most int) (chosen []string) {
	if most >= len(nodes) {
		return slices.Collect(maps.Keys(nodes))
	}
	type entry struct {
		name, zone string
		order      [7]int
	}
	entries := make([]entry, 0, len(nodes))
	for name, machine := range nodes {
		hash := fnv.New32a()
		hash.Write([]byte(name)) // never fails
		entries = append(entries, entry{name, machine.Labels[corev1.LabelTopologyZone], [7]int{
			0: rankOf(machine), 2: -weights[name], 3: unless(c.holders[name]),
			5: unless(c.known != nil && c.known(name)), 6: int(hash.Sum32() * 0x9e3779b1 >> 1),
		}})
	}
	for zones := map[string]int{}; len(chosen) < most; {
		best := 0
		for i := range entries {
			e := &entries[i]
			e.order[1], e.order[4] = unless(zones[e.zone] == 0 && len(zones) < MinRosterSize), zones[e.zone]
			if cmp.Or(slices.Compare(e.order[:], entries[best].order[:]), cmp.Compare(e.name, entries[best].name)) < 0 {
				best = i
			}
		}
		chosen = append(chosen, entries[best].name)
		zones[entries[best].zone]++
		entries = slices.Delete(entries, best, best+1)
	}
	return chosen
}

// unless sorts true first.
func unless(condition bool) int {
	if condition {
		return 0
	}
	return 1
}
