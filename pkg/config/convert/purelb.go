package convert

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

const (
	groupPureLB = "purelb.io"
	// purelbDefault is the ServiceGroup for Services without an annotation.
	purelbDefault = "default"
)

func ownsPureLB(o *object) bool {
	return o.group() == groupPureLB &&
		slices.Contains([]string{"ServiceGroup", "LBNodeAgent"}, o.Kind)
}

// convertPureLB converts ServiceGroups and LBNodeAgents (purelb.io/v1 and v2).
func convertPureLB(c *collector, objects []*object) {
	agents := ofKind(objects, "LBNodeAgent")
	for _, o := range ofKind(objects, "ServiceGroup") {
		spec := o.get("spec")
		spec.get("netbox").noEquivalent(
			"Fairlead cannot get addresses from NetBox. Create a VIPPool with the addresses for this cluster")
		spec.get("external").noEquivalent(
			"Fairlead cannot get addresses from an external IPAM. Create a VIPPool with the addresses for this cluster")
		spec.get("epic").noEquivalent(
			"Fairlead cannot get addresses from an EPIC gateway. Create a VIPPool with addresses in a subnet of the nodes")

		for _, pools := range []*node{spec.get("local"), spec.get("remote")} {
			if pools.exists() {
				c.purelbGroup(o, pools, agents)
			}
		}
	}

	for _, o := range agents {
		purelbAgent(o.get("spec.local"))
	}
}

// purelbGroup converts the local or the remote pools of a ServiceGroup.
func (c *collector) purelbGroup(o *object, pools *node, agents []*object) {
	namespaces := o.get("spec.namespaces")
	d := poolDraft{from: pools, name: o.Name, addresses: purelbAddresses(pools), addressField: pools,
		limits: []*node{namespaces}, spec: v1alpha1.VIPPoolSpec{Namespaces: namespaces.texts()}}

	for _, name := range []string{"skipIPv6DAD", "multiPool", "balancePools"} {
		pools.get(name).ignore("false")
	}
	o.get("spec.namespaceDefault").ignore("false")
	if !o.get("spec.enforceNamespaces").flag() && namespaces.isSet() {
		namespaces.note("restricts the pool to these namespaces in Fairlead, whereas PureLB also allows other namespaces to use the pool",
			"if other namespaces use the pool, add them to spec.namespaces of the VIPPool")
	}

	onRequest := o.Name != purelbDefault && !namespaces.isSet()
	if onRequest {
		d.spec.AutoAssign = new(bool)
	}
	if pools == o.get("spec.remote") {
		d.spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}
		c.add(Note{o.String(), pools.path(), "",
			"is announced by a separate routing daemon, whose BGP peers are not in the input",
			"the converted pool uses BGP. Create a BGPPeer for your routers"})
	}

	var nodes []metav1.LabelSelector
	for _, agent := range agents {
		field := agent.get("spec.nodeSelector")
		nodes = append(nodes, validSelectors(field)...)
		d.limits = append(d.limits, field)
	}
	d.selectNodes(d.limits[len(d.limits)-1], nodes)

	if name, ok := c.addPool(d); ok && onRequest {
		o.noteObject("is requested by Services with the annotation purelb.io/service-group="+o.Name,
			"add this annotation to those Services: fairlead.dev/pool="+name)
	}
}

func purelbAddresses(pools *node) (addresses []string) {
	for _, p := range slices.Concat([]*node{pools, pools.get("v4pool"), pools.get("v6pool")},
		pools.get("v4pools").items(), pools.get("v6pools").items()) {
		if text := p.get("pool").text(); text != "" {
			addresses = append(addresses, rangeFromAddress(text))
			p.get("subnet").ignore() // Fairlead reads the subnet from the node's interfaces
			p.get("aggregation").noEquivalent("Fairlead always adds a VIP as a single address (/32 or /128)",
				"default", "/32", "/128")
		}
	}
	return addresses
}

// rangeFromAddress interprets a CIDR that has host bits set as PureLB does: the range starts at the given address and
// ends with the subnet. For example, 192.0.2.5/24 becomes 192.0.2.5-192.0.2.255. Any other text is returned unchanged.
func rangeFromAddress(text string) string {
	prefix, err := netip.ParsePrefix(strings.TrimSpace(text))
	if err != nil || prefix == prefix.Masked() {
		return text
	}
	r, err := iprange.ParseRange(prefix.Masked().String())
	if err != nil {
		return text
	}
	return fmt.Sprintf("%s-%s", prefix.Addr(), r.Last)
}

func purelbAgent(local *node) {
	for _, field := range []*node{local.get("localint"), local.get("localInterface"), local.get("interfaces")} {
		field.ignore("default")
		if field.isSet() && !field.used {
			field.note("is configured per pool in Fairlead",
				"by default, Fairlead uses the interface in the VIP's subnet. "+
					"To use other interfaces, list them in spec.interfaces of the VIPPools")
		}
	}
	local.get("extlbint").ignore("kube-lb0")
	local.get("dummyInterface").ignore("kube-lb0")
	local.get("sendgarp").ignore() // Fairlead always sends gratuitous ARP when a VIP moves
}
