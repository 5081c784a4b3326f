package viprequest

import (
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

// parseEgress returns the destinations for which the pods of a Service use its VIP as their source IP. A kube-vip
// annotation that Fairlead cannot apply causes only a notice, so that the Service keeps working without egress.
func (r Rules) parseEgress(svc *corev1.Service) (destinations []netip.Prefix, notices []string, err error) {
	text := annotation(svc, AnnotationEgress)
	if text == "" && r.Foreign {
		destinations, refusal := parseKubeVIPEgress(svc)
		if refusal != nil {
			notices = []string{"egress is not enabled for the Service, because " + refusal.Error()}
		}
		return destinations, notices, nil
	}
	if on, err := strconv.ParseBool(strings.ToLower(text)); err == nil && on {
		return everywhere, nil, nil
	} else if err == nil {
		return nil, nil, nil
	}
	destinations, err = parseNetworks(svc, AnnotationEgress)
	return destinations, nil, err
}

func parseKubeVIPEgress(svc *corev1.Service) ([]netip.Prefix, error) {
	if !strings.EqualFold(annotation(svc, kubeVIPEgress), "true") {
		return nil, nil
	}
	if ports := annotation(svc, kubeVIPEgressPorts); ports != "" {
		return nil, &Error{"annotation " + kubeVIPEgressPorts, ports, "has no equivalent in Fairlead",
			"list the destinations in annotation " + AnnotationEgress + ", or set it to true"}
	}
	allowed, err := parseNetworks(svc, kubeVIPEgressAllowed)
	if err != nil {
		return nil, err
	}
	denied, err := parseNetworks(svc, kubeVIPEgressDenied)
	if err != nil {
		return nil, err
	}
	if len(allowed) == 0 {
		allowed = everywhere
	}
	var rest []netip.Prefix
	for _, network := range allowed {
		rest = append(rest, withoutNetworks(network, denied)...)
	}
	if len(rest) > maxDestinations {
		return nil, &Error{"annotation " + kubeVIPEgressDenied, annotation(svc, kubeVIPEgressDenied),
			fmt.Sprintf("results in more than %d CIDRs", maxDestinations), "list the destinations in annotation " + AnnotationEgress}
	}
	return rest, nil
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
