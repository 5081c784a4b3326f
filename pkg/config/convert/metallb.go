package convert

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

const groupMetalLB = "metallb.io"

// kindsMetalLB lists the MetalLB kinds that contain configuration. Its other kinds only report status.
var kindsMetalLB = []string{"IPAddressPool", "AddressPool", "L2Advertisement",
	"BGPPeer", "BGPAdvertisement", "BFDProfile", "Community"}

func ownsMetalLB(o *object) bool {
	isResource := o.group() == groupMetalLB && slices.Contains(kindsMetalLB, o.Kind)
	return isResource || isMetalLBConfig(o)
}

// metallb holds the state of one conversion.
type metallb struct {
	*collector
	l2, bgp []*metallbAdvertisement
	routers []router
	// complete is true if the input has advertisements or BGPPeers, and not only pools. A pool that no advertisement
	// selects gets a note only if complete is true.
	complete bool
	named    map[string]string // BGP communities by name
	priority map[int64]int32
}

// metallbAdvertisement is an L2Advertisement or a BGPAdvertisement (metallb.io/v1beta1).
type metallbAdvertisement struct {
	advertisement
	// pools and poolSelectors select the pools. If both are empty, the advertisement applies to all pools.
	pools         []*node
	poolSelectors []metav1.LabelSelector
	// peers lists the names of BGPPeers. If it is empty, the advertisement applies to all peers.
	peers *node
}

func convertMetalLB(c *collector, objects []*object) {
	m := &metallb{collector: c, named: map[string]string{}}
	sorted := sortedByName(objects)
	for _, o := range ofKind(objects, "Community") {
		for _, community := range o.get("spec.communities").items() {
			m.named[community.get("name").text()] = community.get("value").text()
		}
	}

	for _, o := range ofKind(sorted, "L2Advertisement") {
		a := readAdvertisement(o.get("spec"))
		a.interfaceField = o.get("spec.interfaces")
		a.interfaces = interfaceNames(a.interfaceField.items()...)
		a.limits = append(a.limits, a.interfaceField)
		o.get("spec.preferredNodeSelectors").noteUnconverted("copy the entries to spec.preferredNodes of the VIPPools, " +
			"and rename the field \"preference\" to \"nodeSelector\". The weights have the same meaning")
		m.l2 = append(m.l2, a)
	}

	for _, o := range ofKind(sorted, "BGPAdvertisement") {
		m.readBGP(o.get("spec"))
	}
	for _, o := range ofKind(sorted, "BFDProfile") {
		o.get("spec").note("is not converted", remedyBFD)
	}

	peers := ofKind(sorted, "BGPPeer")
	pools := ofKind(objects, "IPAddressPool")
	m.convertPeers(peers)
	m.complete = len(m.l2)+len(m.bgp)+len(peers) > 0
	m.priority = convertPriorities(pools)

	for _, o := range objects {
		switch o.Kind {
		case "IPAddressPool":
			m.convertPool(o)
		case "AddressPool":
			m.convertLegacyPool(o.get("spec"), o.Name)
		case "ConfigMap":
			m.convertConfigMap(o.get("data." + metallbKey))
		}
	}
	m.noteMissing(pools)
}

// readAdvertisement reads the pools, the Services and the nodes of an advertisement of any kind.
func readAdvertisement(spec *node) *metallbAdvertisement {
	pools := spec.get("ipAddressPools")
	poolSelectors := spec.get("ipAddressPoolSelectors")
	nodes := spec.get("nodeSelectors")
	services := spec.get("serviceSelectors")
	pools.texts()
	return &metallbAdvertisement{
		advertisement: advertisement{
			nodes: validSelectors(nodes.items()...), nodeField: nodes,
			services: selectorListOf(validSelectors(services.items()...)), serviceField: services,
			limits: []*node{pools, poolSelectors, nodes, services},
		},
		pools: pools.items(), poolSelectors: validSelectors(poolSelectors.items()...),
	}
}

// advertisementsOf returns the advertisements that apply to a pool.
func advertisementsOf(pool *object, all []*metallbAdvertisement) (out []*advertisement) {
	labels := pool.labels()
	for _, a := range all {
		if len(a.pools)+len(a.poolSelectors) == 0 ||
			slices.ContainsFunc(a.pools, func(name *node) bool { return name.value == pool.Name }) ||
			slices.ContainsFunc(a.poolSelectors, func(s metav1.LabelSelector) bool {
				return matches(s, labels)
			}) {
			out = append(out, &a.advertisement)
		}
	}
	return out
}

// noteMissing adds notes for pools that an advertisement names but that are not in the input, and for unused
// advertisements.
func (m *metallb) noteMissing(pools []*object) {
	known := map[string]bool{}
	for _, o := range pools {
		known[o.Name] = true
	}
	for _, a := range slices.Concat(m.l2, m.bgp) {
		for _, name := range a.pools {
			if !known[name.value] {
				name.note("is not in the input", "add that IPAddressPool to the input, and convert again")
			}
		}
		noteUnusedAdvertisements(&a.advertisement)
	}
}

// priorityStep leaves room for new pools between two priorities.
const priorityStep = 10

// convertPriorities maps MetalLB's priorities to Fairlead's. In MetalLB the lowest number comes
// first and 0 (unset) last; in Fairlead the highest number comes first.
func convertPriorities(pools []*object) map[int64]int32 {
	var set []int64
	for _, o := range pools {
		if p := o.get("spec.serviceAllocation.priority").number(); p > 0 {
			set = append(set, p)
		}
	}
	slices.Sort(set)
	set = slices.Compact(set)
	out := map[int64]int32{}
	for i, p := range set {
		out[p] = int32(min((len(set)-i)*priorityStep, maxPriority))
	}
	return out
}

// maxPriority is the limit in the schema of VIPPool.
const maxPriority = 1_000_000

// metallbPool reads the fields that the pools of all MetalLB versions have in common.
func metallbPool(spec *node, name string) poolDraft {
	addresses := spec.get("addresses")
	autoAssign := spec.get("autoAssign")
	d := poolDraft{
		from: spec, name: name, addresses: addresses.texts(), addressField: addresses,
		limits: []*node{autoAssign}, spec: v1alpha1.VIPPoolSpec{AvoidBuggyIPs: spec.get("avoidBuggyIPs").flag()},
	}
	if !autoAssign.flag() && autoAssign.isSet() {
		d.spec.AutoAssign = new(bool)
	}
	return d
}

// convertPool converts an IPAddressPool together with its advertisements.
func (m *metallb) convertPool(o *object) {
	d := metallbPool(o.get("spec"), o.Name)
	m.convertServiceAllocation(o.get("spec.serviceAllocation"), &d)
	if !d.applyAdvertisements(advertisementsOf(o, m.l2), advertisementsOf(o, m.bgp)) && m.complete {
		o.noteObject("has no advertisement in the input, so MetalLB does not announce it",
			"Fairlead will announce it over Layer 2. If you do not want that, change spec.announce or remove the pool")
	}
	m.setRouters(&d)
	m.addPool(d)
}

// convertServiceAllocation converts the field serviceAllocation.
func (m *metallb) convertServiceAllocation(from *node, d *poolDraft) {
	d.limits = slices.Insert(d.limits, 0, from)
	priority := from.get("priority")
	if priority.number() < 0 {
		priority.note("is negative, and MetalLB defines no order for negative values",
			"set spec.priority of the VIPPool. In Fairlead, the pool with the highest number is used first")
	}
	d.spec.Priority = m.priority[priority.number()]
	d.spec.Namespaces = from.get("namespaces").texts()
	d.spec.NamespaceSelectors = selectorsOf(from.get("namespaceSelectors"))
	d.services = selectorListOf(selectorsOf(from.get("serviceSelectors")))
	isFullyConverted := from.exists() && from.unconvertedPart() == nil
	selectsNothing := len(d.spec.Namespaces)+len(d.spec.NamespaceSelectors)+len(d.services) == 0
	if isFullyConverted && d.spec.AutoAssign == nil && selectsNothing {
		d.spec.AutoAssign = new(bool)
		from.noteValue("", "does not select any Services, so MetalLB uses the pool only when a Service requests it",
			"the converted pool has spec.autoAssign set to false. Remove that field if any Service may use the pool")
	}
}

// convertLegacyPool converts an AddressPool or a pool of the ConfigMap. Both contain their own announcement
// settings.
func (m *metallb) convertLegacyPool(spec *node, name string) {
	d := metallbPool(spec, name)
	protocol := spec.get("protocol")
	protocol.ignore("layer2", "bgp")
	if strings.EqualFold(protocol.value, "bgp") {
		d.spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}
		for _, entry := range spec.get("bgpAdvertisements").items() {
			d.routes = append(d.routes, &advertisement{})
			m.readRouteAttributes(entry, d.routes[len(d.routes)-1])
		}
		d.spec.Communities = (advertisementSet{all: d.routes}).communities()
		if len(d.routes) > 0 {
			d.setAggregate(d.routes)
		}
		d.setWithdrawWithoutBackends()
	}
	m.addPool(d)
}
