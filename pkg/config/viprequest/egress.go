package viprequest

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// maxDestinations is the limit of v1alpha1.Egress.Destinations.
const maxDestinations = 256

var everywhere = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}

// readEgress reads the destinations for which the pods of a Service use its VIP as their source IP. A kube-vip
// annotation that Fairlead cannot apply causes only a notice, so that the Service keeps working without egress.
func (r *Request) readEgress(svc *corev1.Service, foreign bool) {
	text := annotation(svc, AnnotationEgress)
	on, errBool := strconv.ParseBool(strings.ToLower(text))
	var err error
	switch {
	case text == "" && foreign:
		r.egress, err = r.kubeVIPEgress.parse(svc)
		if err != nil {
			r.Notices = append(r.Notices, egressNotEnabled+err.Error())
		}
	case errBool != nil:
		r.egress, err = parseNetworks(svc, AnnotationEgress)
		r.Reject(AnnotationEgress, err)
	case on:
		r.egress = everywhere
	}
}

const egressNotEnabled = "egress is not enabled for the Service, because "

// rejectIneffectiveEgress is for a Service that already uses egress. It marks the mistakes as invalid that otherwise
// only cause a notice, so that they do not turn egress off.
func (r *Request) rejectIneffectiveEgress() {
	r.Reject(AnnotationEgress, r.checkEgressFamily())
	isUsable := func(network netip.Prefix) bool { return slices.Contains(r.Families, FamilyOf(network.Addr())) }
	if !slices.ContainsFunc(r.kubeVIPEgress.allowed, isUsable) {
		r.kubeVIPEgress.allowed = nil // a list for the wrong IP family is a mistake, and must not narrow the stored egress
	}
	r.Reject(AnnotationEgress, r.kubeVIPEgress.invalid)
	if r.kubeVIPEgress.invalid != nil {
		r.Notices = slices.DeleteFunc(slices.Clone(r.Notices), func(text string) bool { return strings.HasPrefix(text, egressNotEnabled) })
	}
}

// kubeVIPEgressRequest has the valid lists among kube-vip's egress annotations, and the error of the first invalid
// annotation.
type kubeVIPEgressRequest struct {
	allowed, denied []netip.Prefix
	invalid         error
}

// parse reads the annotations, and returns the destinations.
func (k *kubeVIPEgressRequest) parse(svc *corev1.Service) ([]netip.Prefix, error) {
	text := annotation(svc, kubeVIPEgress)
	on, errBool := strconv.ParseBool(strings.ToLower(text))
	isOff := errBool == nil && !on
	if text == "" || isOff {
		return nil, nil
	}
	if ports := annotation(svc, kubeVIPEgressPorts); ports != "" {
		return nil, &Error{"annotation " + kubeVIPEgressPorts, ports, "has no equivalent in Fairlead",
			"list the destinations in annotation " + AnnotationEgress + ", or set it to true"}
	}

	_, errSwitch := oneOf(svc, kubeVIPEgress, "true", "false")
	var errAllowed, errDenied error
	k.allowed, errAllowed = parseNetworks(svc, kubeVIPEgressAllowed)
	k.denied, errDenied = parseNetworks(svc, kubeVIPEgressDenied)
	k.invalid = cmp.Or(errSwitch, errAllowed, errDenied)
	if k.invalid != nil {
		return nil, k.invalid
	}

	destinations := k.limit(everywhere)
	if len(destinations) > maxDestinations {
		k.invalid = &Error{"annotation " + kubeVIPEgressDenied, annotation(svc, kubeVIPEgressDenied),
			fmt.Sprintf("results in more than %d CIDRs", maxDestinations), "list the destinations in annotation " + AnnotationEgress}
		k.denied = nil
		return nil, k.invalid
	}
	return destinations, nil
}

// limit returns the parts of networks that are allowed and not denied.
func (k kubeVIPEgressRequest) limit(networks []netip.Prefix) (rest []netip.Prefix) {
	allowed := slices.Concat(model.Merge(k.allowed, true), model.Merge(k.allowed, false))
	if len(allowed) == 0 {
		allowed = everywhere
	}
	for _, outer := range allowed {
		for _, network := range networks {
			if !outer.Overlaps(network) {
				continue
			}
			if outer.Bits() > network.Bits() {
				network = outer
			}
			rest = append(rest, withoutNetworks(network, k.denied)...)
		}
	}
	return rest
}

// narrow returns the stored egress of a Service with an invalid egress annotation, limited by the valid lists.
func (k kubeVIPEgressRequest) narrow(stored *v1alpha1.Egress, family corev1.IPFamily) *v1alpha1.Egress {
	if stored == nil || len(k.allowed)+len(k.denied) == 0 {
		return stored
	}
	var networks []netip.Prefix
	for _, text := range stored.Destinations {
		network, _ := netip.ParsePrefix(text) // an invalid entry overlaps nothing
		networks = append(networks, network)
	}
	if egress := egressFor(k.limit(networks), family); egress == nil || len(egress.Destinations) <= maxDestinations {
		return egress
	}
	return stored
}

// parseNetworks parses an annotation that lists CIDRs or single addresses.
func parseNetworks(svc *corev1.Service, name string) (networks []netip.Prefix, err error) {
	text := annotation(svc, name)
	for _, item := range splitList(strings.ReplaceAll(text, "\n", ",")) {
		network, err := netip.ParsePrefix(item)
		if addr, errAddr := netip.ParseAddr(item); errAddr == nil && addr.Zone() == "" {
			network, err = addr.Prefix(addr.BitLen())
		}
		if err != nil || network.Addr().Is4In6() {
			return nil, &Error{"annotation " + name, text, fmt.Sprintf("contains %.50q, which is not a CIDR", item),
				"use CIDRs such as 198.51.100.0/24,2001:db8:1::/48, or " + AnnotationEgress + `: "true" for all destinations`}
		}
		networks = append(networks, network.Masked())
	}
	if len(networks) > maxDestinations {
		return nil, &Error{"annotation " + name, text, fmt.Sprintf("has %d CIDRs", len(networks)),
			fmt.Sprintf("use at most %d", maxDestinations)}
	}
	return networks, nil
}

// withoutNetworks returns the prefixes that remain when the subnets in others are removed from network.
func withoutNetworks(network netip.Prefix, others []netip.Prefix) []netip.Prefix {
	others = slices.DeleteFunc(slices.Clone(others), func(other netip.Prefix) bool { return !other.Overlaps(network) })
	if len(others) == 0 {
		return []netip.Prefix{network}
	}
	bits := network.Bits()
	if slices.ContainsFunc(others, func(other netip.Prefix) bool { return other.Bits() <= bits }) {
		return nil
	}
	upper := network.Addr().AsSlice()
	upper[bits/8] |= 0x80 >> (bits % 8)
	start, _ := netip.AddrFromSlice(upper)
	return append(withoutNetworks(netip.PrefixFrom(network.Addr(), bits+1), others),
		withoutNetworks(netip.PrefixFrom(start, bits+1), others)...)
}

// egressFor returns the Egress for a VIP of the given IP family, or nil if no destination is in that family.
func egressFor(destinations []netip.Prefix, family corev1.IPFamily) *v1alpha1.Egress {
	var texts []string
	for _, network := range model.Merge(destinations, family == corev1.IPv4Protocol) {
		texts = append(texts, network.String())
	}
	if texts == nil {
		return nil
	}
	return &v1alpha1.Egress{Destinations: texts}
}

// checkEgressFamily returns an error if none of the egress destinations is in an IP family of the Service.
func (r *Request) checkEgressFamily() error {
	applies := func(family corev1.IPFamily) bool { return egressFor(r.egress, family) != nil }
	if len(r.egress) == 0 || slices.ContainsFunc(r.Families, applies) {
		return nil
	}
	return fmt.Errorf("the egress destination %s is ignored, because the Service has only %s addresses. "+
		"Correct the destination in the annotation %s, "+
		"or add the other IP family to spec.ipFamilies", r.egress[0], r.Families[0], AnnotationEgress)
}
