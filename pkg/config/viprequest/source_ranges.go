package viprequest

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	netutils "k8s.io/utils/net"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// The source ranges of a frontend never allow a client that the Service does not list. So unlike other values, an invalid
// list does not keep its last valid setting: its valid entries apply, as many as fit.

// maxShownEntries limits how many invalid entries an error names.
const maxShownEntries = 3

// requestedRanges returns the source ranges of a Service as the user wrote them, and their field. Kubernetes defines the
// annotation as the fallback for spec.loadBalancerSourceRanges.
func requestedRanges(svc *corev1.Service) (field string, values []string) {
	text := strings.TrimSpace(svc.Annotations[corev1.AnnotationLoadBalancerSourceRangesKey])
	if len(svc.Spec.LoadBalancerSourceRanges) > 0 || text == "" {
		return specSourceRanges, svc.Spec.LoadBalancerSourceRanges
	}
	return "annotation " + corev1.AnnotationLoadBalancerSourceRangesKey, strings.Split(text, ",")
}

// sourceRanges returns the valid source ranges of a Service, sorted and without duplicates.
func sourceRanges(svc *corev1.Service) (ranges []netip.Prefix, err error) {
	var errs []error
	field, values := requestedRanges(svc)
	for _, value := range values {
		if prefix := parseSourceRange(value); prefix.IsValid() {
			ranges = append(ranges, prefix)
		} else if len(errs) < maxShownEntries {
			errs = append(errs, &Error{field, value, "is not a CIDR, so it allows no client", "use CIDRs such as 198.51.100.0/24 or 2001:db8:1::/48"})
		}
	}
	slices.SortFunc(ranges, netip.Prefix.Compare)
	return slices.Compact(ranges), errors.Join(errs...)
}

// parseSourceRange parses a CIDR as the API server and kube-proxy do, which accept leading zeros and IPv4-mapped
// addresses. It returns the zero Prefix for invalid text.
func parseSourceRange(text string) netip.Prefix {
	_, network, err := netutils.ParseCIDRSloppy(strings.TrimSpace(text))
	if err != nil {
		return netip.Prefix{}
	}
	prefix, _ := netip.ParsePrefix(network.String()) // an error gives the zero Prefix
	return prefix
}

// HasLegacySourceRanges reports whether the source ranges of a Service are in a form that a service proxy may ignore: in
// the annotation, or with spaces, leading zeros or IPv4-mapped addresses.
func HasLegacySourceRanges(svc *corev1.Service) bool {
	field, values := requestedRanges(svc)
	return field != specSourceRanges || slices.ContainsFunc(values, func(text string) bool {
		prefix, err := netip.ParsePrefix(text)
		return err != nil || prefix.Addr().Is4In6()
	})
}

// checkRangeCount returns an error if a VIP object cannot repeat the source ranges for this many ports.
func checkRangeCount(svc *corev1.Service, ports int) error {
	field, values := requestedRanges(svc)
	if ports*len(values) <= maxRangesOfPorts {
		return nil
	}
	return &Error{field, strconv.Itoa(len(values)) + " ranges", fmt.Sprintf("are too many for %d ports", ports),
		fmt.Sprintf("use fewer source ranges or ports, or split the ports across several Services. "+
			"The number of ports times the number of ranges must not exceed %d", maxRangesOfPorts)}
}

// LimitSourceRanges marks the source ranges as too many. Only limit of them apply, or as many as the VIP object already
// has.
func (r *Request) LimitSourceRanges(limit int, err error) {
	r.Reject(sourceRangeCount, err)
	if r.rangeLimit == 0 || limit < r.rangeLimit {
		r.rangeLimit = max(limit, 1)
	}
}

// limitSourceRangesToRoom limits the source ranges to the room that the other frontends of a shared VIP leave. The API
// server would reject a VIP object that is too large, and its old ranges would stay in effect.
func (r *Request) limitSourceRangesToRoom(vip *v1alpha1.VIP, family corev1.IPFamily) {
	room := maxVIPSize - len(vip.Spec.Frontends)*frontendSize
	for _, f := range vip.Spec.Frontends {
		if !r.owns(f) {
			room -= encodedSize(f.SourceRanges)
		}
	}
	wanted, ports := familyRanges(r.sourceRanges, family), len(r.stored[family])
	if size := ports * encodedSize(wanted); size > max(room, ports*encodedSize(r.stored[family][0].SourceRanges)) {
		longest := slices.MaxFunc(wanted, func(a, b string) int { return len(a) - len(b) })
		r.LimitSourceRanges(room/ports/encodedSize([]string{longest}), fmt.Errorf("the %d source ranges do not fit into VIP %s, which "+
			"repeats them for each port. Use fewer source ranges or ports, or stop sharing the address", len(wanted), vip.Name))
	}
}

// encodedSize returns the number of bytes of a list in JSON.
func encodedSize(list []string) (size int) {
	for _, text := range list {
		size += len(text) + len(`"",`)
	}
	return size
}

// allowedRanges returns the source ranges for the frontends of an IP family.
func (r Request) allowedRanges(family corev1.IPFamily) []string {
	wanted := familyRanges(r.sourceRanges, family)
	if len(wanted) == 0 && r.isInvalid(specSourceRanges) {
		return []string{unmatchableRange(family)}
	}
	stored := r.stored[family]
	if len(stored) == 0 || len(r.invalid) == 0 {
		return wanted
	}
	limit := maxRangesOfPorts / len(stored)
	if r.rangeLimit > 0 {
		limit = min(limit, r.rangeLimit)
	}
	current := stored[0].ClientRanges()
	return fitRanges(wanted, current, max(limit, len(current)), family)
}

// fitRanges returns at most limit ranges that allow only clients of wanted. It prefers those that overlap the current
// ranges, so that an edit that makes the list too long does not block the clients that are already allowed.
func fitRanges(wanted, current []string, limit int, family corev1.IPFamily) []string {
	if len(wanted) <= limit {
		return wanted
	}
	merged := func(list []string) []netip.Prefix {
		return model.Merge(model.Map(list, parseSourceRange), family == corev1.IPv4Protocol)
	}
	allowed := merged(current)
	var known, added []netip.Prefix
	for _, prefix := range merged(wanted) {
		if _, overlaps := model.FindOverlap(allowed, prefix); overlaps {
			known = append(known, prefix)
		} else {
			added = append(added, prefix)
		}
	}
	chosen := slices.Concat(known, added)
	return model.Map(model.Sorted(chosen[:min(len(chosen), limit)], netip.Prefix.Compare), netip.Prefix.String)
}

// familyRanges returns the source ranges of one IP family as text. An empty result allows all clients. So if all ranges
// belong to the other family, familyRanges instead returns a range that matches no client. It makes an exception if one
// of the ranges is 0.0.0.0/0 or ::/0, because users often write only one of the two to allow all clients of both
// families.
func familyRanges(ranges []netip.Prefix, family corev1.IPFamily) (out []string) {
	everybody := false
	for _, prefix := range ranges {
		everybody = everybody || prefix.Bits() == 0
		if FamilyOf(prefix.Addr()) == family {
			out = append(out, prefix.String())
		}
	}
	if len(out) == 0 && len(ranges) > 0 && !everybody {
		out = []string{unmatchableRange(family)}
	}
	return out
}

// Closed returns a copy of the frontend with source ranges that block all clients. The copy is a placeholder for a
// Service that cannot open any of its ports until the user corrects an invalid value. Without at least one frontend on
// the VIP, the Service would lose its address.
func Closed(f v1alpha1.Frontend, family corev1.IPFamily) v1alpha1.Frontend {
	f.SourceRanges = append([]string{unmatchableRange(family)}, f.SourceRanges[len(f.ClientRanges()):]...)
	return f
}

// IsClosed reports whether the source ranges of a frontend match no client.
func IsClosed(f v1alpha1.Frontend) bool {
	ranges := f.ClientRanges()
	return len(ranges) == 1 && (ranges[0] == unmatchableRange(corev1.IPv4Protocol) || ranges[0] == unmatchableRange(corev1.IPv6Protocol))
}

// DescribeClosed returns a warning if the frontends block all clients, because spec.loadBalancerSourceRanges has only
// ranges of the other IP family. Otherwise it returns "".
func DescribeClosed(frontends []v1alpha1.Frontend, family corev1.IPFamily) string {
	if len(frontends) == 0 || !IsClosed(frontends[0]) {
		return ""
	}
	return fmt.Sprintf("all %s clients are blocked, because spec.loadBalancerSourceRanges has no %s range. "+
		"Add the clients' ranges, or %s to allow all", family, family,
		everyClient(family))
}

func everyClient(family corev1.IPFamily) string {
	if family == corev1.IPv4Protocol {
		return "0.0.0.0/0"
	}
	return "::/0"
}

// unmatchableRange returns a source range that matches no client: only the unspecified address,
// which is never forwarded (RFC 1122 section 3.2.1.3, RFC 4291 section 2.5.2).
func unmatchableRange(family corev1.IPFamily) string {
	if family == corev1.IPv4Protocol {
		return "0.0.0.0/32"
	}
	return "::/128"
}
