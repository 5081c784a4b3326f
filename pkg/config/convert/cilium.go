package convert

import (
	"regexp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const groupCilium = "cilium.io"

// Labels by which Cilium selects a Service.
const (
	ciliumServiceNamespace = "io.kubernetes.service.namespace"
	ciliumServiceName      = "io.kubernetes.service.name"
)

func ownsCilium(o *object) bool {
	isResource := o.group() == groupCilium && slices.Contains([]string{
		"CiliumLoadBalancerIPPool", "CiliumL2AnnouncementPolicy", "CiliumBGPAdvertisement",
		"CiliumBGPClusterConfig", "CiliumBGPPeerConfig", "CiliumBGPPeeringPolicy", "CiliumBGPNodeConfigOverride",
	}, o.Kind)
	return isResource || (o.isConfigMap() && o.Name == "cilium-config")
}

// cilium holds the state of the conversion of Cilium's objects. Unlike MetalLB's, Cilium's advertisements select
// Services and not pools.
type cilium struct {
	*collector
	lan, bgp []*advertisement
	routers  []ciliumRouter
	sources  map[ciliumPeer][]*node
	// withdraws is true if Cilium is configured to stop announcing a Service that has no endpoints.
	withdraws bool
}

func convertCilium(all *collector, objects []*object) {
	c := &cilium{collector: all}
	objects = sortedByName(objects)
	for _, o := range ofKind(objects, "CiliumL2AnnouncementPolicy") {
		c.convertL2Policy(o.get("spec"))
	}
	for _, o := range ofKind(objects, "ConfigMap") {
		routable := o.get("data.enable-no-service-endpoints-routable")
		c.withdraws = !routable.flag() && routable.isSet()
		o.get("data").ignore() // the other keys configure Cilium as the network plugin, which stays installed
	}
	c.readBGP(objects)
	first := len(c.result.Pools)
	for _, o := range ofKind(objects, "CiliumLoadBalancerIPPool") {
		c.convertPool(o)
	}
	noteUnusedAdvertisements(slices.Concat(c.lan, c.bgp)...)
	c.noteNodes(c.result.Pools[first:])
}

// ciliumAll is a label value that no Service has. Cilium's documentation uses it in a NotIn requirement to write a
// selector that matches all Services.
const ciliumAll = "never-used-value"

// ciliumServices returns a new advertisement for the Service selector in field. It drops the ciliumAll requirement.
func ciliumServices(field *node) *advertisement {
	selectors := validSelectors(field)
	for i := range selectors {
		selectors[i].MatchExpressions = slices.DeleteFunc(selectors[i].MatchExpressions,
			func(r metav1.LabelSelectorRequirement) bool {
				return r.Operator == metav1.LabelSelectorOpNotIn && slices.Equal(r.Values, []string{ciliumAll})
			})
	}
	return &advertisement{services: selectorListOf(selectors), serviceField: field, limits: []*node{field}}
}

// plainName matches an interface regular expression that is just a literal name, such as ^eth0$, and captures the name.
var plainName = regexp.MustCompile(`^\^?([a-zA-Z0-9_-]{1,15})\$?$`)

func (c *cilium) convertL2Policy(spec *node) {
	if !spec.get("loadBalancerIPs").flag() {
		spec.note("does not announce LoadBalancer IPs, because loadBalancerIPs is not true",
			"the policy is not converted")
		return
	}
	spec.get("externalIPs").noEquivalent("Fairlead does not announce spec.externalIPs of Services. "+
		"To keep such an address, add it to a VIPPool, change the Service's type to LoadBalancer, and request the address with the "+
		"annotation fairlead.dev/addresses. Then remove it from spec.externalIPs", "false")
	a := ciliumServices(spec.get("serviceSelector"))
	a.nodeField = spec.get("nodeSelector")
	a.interfaceField = spec.get("interfaces")
	a.nodes = validSelectors(a.nodeField)
	a.limits = append(a.limits, a.nodeField, a.interfaceField)
	a.interfaces = ciliumInterfaces(a.interfaceField.items())
	c.lan = append(c.lan, a)
}

// ciliumInterfaces converts regular expressions to interface names. It returns none if any is more than a name, because
// a partial list would put the VIPs of the other interfaces on a listed one.
func ciliumInterfaces(patterns []*node) (names []string) {
	isComplete := true
	for _, pattern := range patterns {
		name := plainName.FindStringSubmatch(pattern.text())
		if name == nil {
			isComplete = false
			pattern.note("is a regular expression, but Fairlead needs exact interface names",
				"the VIPPools get no spec.interfaces, so Fairlead uses the interface in the VIP's subnet. "+
					"If the nodes have no address in that subnet, list the names there")
			continue
		}

		names = append(names, name[1])
		if !strings.HasSuffix(pattern.text(), "$") {
			pattern.note("also matches longer names, such as "+name[1]+".100, but Fairlead needs exact interface names",
				"if VIPs are on such an interface, add its name to spec.interfaces of their VIPPool")
		}
	}

	if !isComplete {
		return nil
	}
	return names
}

func (c *cilium) convertPool(o *object) {
	spec := o.get("spec")
	selector := spec.get("serviceSelector")
	disabled := spec.get("disabled")
	ends := spec.get("allowFirstLastIPs")
	d := poolDraft{
		from: spec, name: o.Name, addressField: spec.get("blocks"), excludeField: spec.get("blocks"),
		limits: []*node{selector, disabled, ends}, services: selectorList{requirementsOf(selectorOf(selector))},
	}

	withoutEnds := !ends.flag() && ends.isSet()
	for _, block := range slices.Concat(d.addressField.items(), spec.get("cidrs").items()) {
		if cidr := block.get("cidr").text(); cidr != "" {
			d.addresses = append(d.addresses, cidr)
			if withoutEnds {
				d.exclude = append(d.exclude, firstAndLast([]string{cidr})...)
			}
			continue
		}
		d.addresses = append(d.addresses,
			strings.TrimSuffix(block.get("start").text()+"-"+block.get("stop").text(), "-"))
	}

	if disabled.flag() {
		d.spec.AutoAssign = new(bool)
		disabled.note("has no equivalent in Fairlead", "the converted pool has spec.autoAssign set to false, so it only allocates "+
			"addresses to Services that request it")
	}
	if !d.applyAdvertisements(c.lan, c.bgp) {
		o.noteObject("is not announced by any advertisement or policy in the input",
			"the converted pool uses Layer 2. To keep your current behavior, add your CiliumBGPAdvertisements and "+
				"CiliumL2AnnouncementPolicies to the input, and convert again")
	}

	for _, part := range c.byFamily(d) {
		part.setBGPPeers(c.routersFor(strings.Join(part.addresses, ",")), false)
		if c.withdraws {
			part.setWithdrawWithoutBackends()
		}
		if part.splitNamespaces() {
			c.addPool(part)
		}
	}
}

// splitNamespaces converts Cilium's pseudo-labels, with which a Service selector can match the namespace or the name of
// a Service. Requirements on the namespace move to spec.namespaceSelectors of the pool. A VIPPool cannot select
// Services by name, so splitNamespaces returns false if a selector does that.
func (d *poolDraft) splitNamespaces() bool {
	var services, namespaces selectorList
	for i, selector := range d.services {
		services = append(services, nil)
		namespaces = append(namespaces, nil)
		for _, r := range selector {
			switch r.Key {
			case ciliumServiceName:
				field := d.limits[max(0, slices.IndexFunc(d.limits, func(limit *node) bool {
					return strings.Contains(limit.displayValue(), ciliumServiceName)
				}))]
				field.noteValue(strings.Join(r.Values, ","), "selects Services by name, which Fairlead does not support",
					"pool "+d.name+" is not converted. Create a VIPPool with spec.autoAssign set to false, and add the annotation "+
						"fairlead.dev/pool to these Services")
				return false
			case ciliumServiceNamespace:
				r.Key = labelNamespace
				namespaces[i] = append(namespaces[i], r)
			default:
				services[i] = append(services[i], r)
			}
		}
	}

	if services.varies() && namespaces.varies() {
		d.from.object().noteObject("selects Services by different labels in different namespaces",
			"only the first selector is converted. Create a separate pool for each of the other selectors")
		services, namespaces = services[:1], namespaces[:1]
	}

	d.services = services.merged()
	d.spec.NamespaceSelectors = namespaces.merged().selectors()
	return true
}
