package viprequest

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// adaptCilium reduces the values of Cilium's annotations to what Fairlead supports. Cilium accepts more than Fairlead's
// own annotations do, so the unsupported parts cause a notice instead of an error.
func (f *requestFields) adaptCilium(svc *corev1.Service) {
	if f.addresses.from(ciliumAddresses, ciliumOldAddresses) {
		f.chooseAddresses(svc)
	}
	hasKey := annotation(svc, ciliumShareKey) == f.shareKey.value ||
		annotation(svc, ciliumOldShareKey) == f.shareKey.value
	if f.shareNamespaces.from(ciliumNamespaces, ciliumOldNamespaces) && (f.shareKey.value == "" || !hasKey) {
		f.addNotice(f.shareNamespaces, "has no effect", "it only works together with the annotation "+ciliumShareKey+
			". Add that annotation, or use the annotation "+AnnotationShareNamespaces)
		f.shareNamespaces = fieldValue{}
	}
}

// chooseAddresses picks one address for each IP family of the Service from Cilium's list: the one that is already in
// the Service's status, or else the first. An entry that is not an address may be a typo of the address that was meant.
// The Service then keeps its addresses, and takes no address that is not listed. If it needs one, or the list has no
// usable address and the status has none either, the list is left unchanged, so that readAddresses reports it as invalid.
func (f *requestFields) chooseAddresses(svc *corev1.Service) {
	ingress := svc.Status.LoadBalancer.Ingress
	listed := splitList(f.addresses.value)
	hasTypo := slices.ContainsFunc(listed, func(text string) bool {
		_, err := netip.ParseAddr(text)
		return err != nil
	})

	var chosen []string
	for _, family := range families(svc) {
		best, isPublished := chooseAddress(listed, family, ingress)
		hasAddress := slices.ContainsFunc(ingress, func(entry corev1.LoadBalancerIngress) bool {
			addr, err := netip.ParseAddr(entry.IP)
			return err == nil && FamilyOf(addr) == family
		})
		switch {
		case hasTypo && !hasAddress && best == "":
			return
		case hasTypo && hasAddress && !isPublished:
		case best != "":
			chosen = append(chosen, best)
		}
	}

	if len(chosen) == 0 && len(ingress) == 0 {
		return
	}

	value := strings.Join(chosen, ",")
	rest := slices.DeleteFunc(listed, func(text string) bool { return slices.Contains(chosen, text) })
	if len(rest) > 0 {
		f.addNotice(fieldValue{strings.Join(rest, ","), f.addresses.field + ":"}, "has no effect",
			"list one IP address for each family of spec.ipFamilies")
	}
	f.addresses.value = value
}

// chooseAddress returns the listed address of a family that is in the status, or else the first one, or "".
func chooseAddress(listed []string, family corev1.IPFamily, ingress []corev1.LoadBalancerIngress) (best string, isPublished bool) {
	for _, text := range listed {
		addr, err := netip.ParseAddr(text)
		if err != nil || FamilyOf(addr) != family {
			continue
		}
		if addr.Zone() != "" || addr.Is4In6() || addr.IsUnspecified() {
			continue
		}
		if slices.ContainsFunc(ingress, func(entry corev1.LoadBalancerIngress) bool { return entry.IP == addr.String() }) {
			return text, true
		}
		best = cmp.Or(best, text)
	}
	return best, false
}
