package convert

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

const groupInwinSTACK = "inwinstack.com"

func ownsInwinSTACK(o *object) bool {
	return o.group() == groupInwinSTACK && slices.Contains([]string{"Pool", "IP"}, o.Kind)
}

func convertInwinSTACK(c *collector, objects []*object) {
	renamed := map[string]string{} // new pool names by old name
	for _, o := range ofKind(objects, "Pool") {
		if name, ok := c.addPool(inwinPool(o.get("spec"), o.Name)); ok {
			renamed[o.Name] = name
		}
	}
	for _, o := range ofKind(objects, "IP") {
		c.inwinIP(o, renamed)
	}
}

// inwinPool reads a Pool of any version. v1alpha1 has only ipRange. The first v1 used address and
// autoAssignToNamespace instead of addresses and assignToNamespace.
func inwinPool(spec *node, name string) poolDraft {
	addresses := spec.get("addresses")
	filter := spec.get("filterIPs")
	ignored := spec.get("ignoreNamespaces")
	d := poolDraft{
		from: spec, name: name, addresses: addresses.texts(), addressField: addresses,
		exclude: filter.texts(), excludeField: filter, limits: []*node{ignored, filter},
		spec: v1alpha1.VIPPoolSpec{
			AvoidBuggyIPs: spec.get("avoidBuggyIPs").flag(), AvoidGatewayIPs: spec.get("avoidGatewayIPs").flag(),
		},
	}

	for _, older := range []*node{spec.get("address"), spec.get("ipRange")} {
		if older.isSet() && len(d.addresses) == 0 {
			d.addresses = strings.Split(older.text(), ",")
			d.addressField = older
		}
	}

	// A v1alpha1 pool (with ipRange) assigns addresses automatically. In later versions that must be enabled
	// explicitly.
	assigns := spec.get("assignToNamespace").flag()
	assigned := spec.get("autoAssignToNamespace").flag()
	if !assigns && !assigned && !spec.get("ipRange").isSet() {
		d.spec.AutoAssign = new(bool)
	}
	spec.get("ignoreNamespaceAnnotation").ignore() // Fairlead does not annotate namespaces

	if names := unique(ignored.texts()); len(names) > 0 {
		d.spec.NamespaceSelectors = []metav1.LabelSelector{{MatchExpressions: []metav1.LabelSelectorRequirement{
			{Key: labelNamespace, Operator: metav1.LabelSelectorOpNotIn, Values: names},
		}}}
	}
	return d
}

// inwinIP converts an inwinSTACK object of kind IP to a VIP that reserves an address. The VIP reserves the address that
// the object requests or was assigned, so that clients can keep using that address.
func (c *collector) inwinIP(o *object, renamed map[string]string) {
	for _, field := range []*node{o.get("spec.updateNamespace"), o.get("spec.markNamespaceRefresh")} {
		if field.flag() {
			field.note("asks for the allocated address to be written to a namespace annotation, which Fairlead does not support",
				"read the address from spec.address of the VIP object instead")
		}
	}

	pool := o.get("spec.poolName")
	claim := v1alpha1.VIP{
		TypeMeta: metav1.TypeMeta{APIVersion: v1alpha1.SchemeGroupVersion.String(), Kind: "VIP"},
		Spec:     v1alpha1.VIPSpec{Pool: pool.text()},
	}

	for _, path := range []string{"spec.wantedAddress", "spec.wantAddress", "status.address"} {
		want := o.get(path)
		if want.text() == "" {
			continue
		}
		addr, err := netip.ParseAddr(want.value)
		if err != nil || addr.Zone() != "" || addr.Is4In6() {
			want.note("is not an IP address", "the converted VIP will reserve any free address in its pool")
			continue
		}
		claim.Spec.Address = addr.String()
		break
	}

	if name, ok := renamed[pool.value]; ok {
		claim.Spec.Pool = name
	} else if pool.isSet() {
		pool.note("is not in the input", "create a VIPPool with this name, or correct spec.pool")
	}

	claim.Name = c.reservationName(o)
	c.result.Reservations = append(c.result.Reservations, claim)
}

// reservationName returns a name for the VIP. The name must not be an address, because VIPs with
// an address as name belong to the controller.
func (c *collector) reservationName(o *object) string {
	want, namespace := o.Name, o.Namespace
	problem := ""
	if _, err := viprequest.ParseVIPName(objectName(want)); err == nil {
		want = "claim-" + want
		problem = "looks like an IP address, and such VIP names are reserved for the controller"
	}
	if namespace != "" && c.reservationNames[want] > 0 {
		want = want + "-" + namespace
		problem = "is used in several namespaces, but VIP objects are cluster-scoped"
	}
	name, changed := c.uniqueName(c.reservationNames, want)
	problem = cmp.Or(problem, changed)
	if problem != "" {
		o.noteValue(o.Name, problem, "the converted VIP is named "+name)
	}
	return name
}
