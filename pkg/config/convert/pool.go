package convert

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// Limits of the lists of a VIPPool, from its schema (manifests/crds).
const (
	maxRanges        = 256
	maxNamespaces    = 256
	maxSelectors     = 16
	maxInterfaces    = 16
	maxInterfaceName = 15
	maxCommunities   = 16
	maxPeers         = 256
)

// labelNamespace is set on every namespace and contains its name (KEP-2161).
const labelNamespace = "kubernetes.io/metadata.name"

// poolDraft is a VIPPool under construction, together with the input fields that it is converted from.
type poolDraft struct {
	// from is the YAML node in the input that describes the pool.
	from *node
	name string
	// addresses and exclude are address ranges as the input writes them. addressField and excludeField are the input
	// fields that they come from.
	addresses, exclude         []string
	addressField, excludeField *node
	// limits are the input fields that restrict the pool. The first one restricts which Services get an address.
	limits []*node
	// services selects the Services that may get an address from the pool.
	services selectorList
	// routes are the BGP advertisements that apply to the pool.
	routes []*advertisement
	// spec contains the settings that are already converted.
	spec v1alpha1.VIPPoolSpec
}

// addPool validates a draft and adds the pool. If the name is invalid or in use, the pool gets a
// new name. If the pool would be less restricted than the source, addPool leaves the pool out and
// adds a note, and ok is false.
func (c *collector) addPool(d poolDraft) (name string, ok bool) {
	spec, o := d.spec, d.from.object()
	spec.Addresses = parseRanges(d.addressField, d.addresses)
	spec.Exclude = parseRanges(d.excludeField, d.exclude)
	spec.Namespaces = unique(spec.Namespaces)
	spec.ServiceSelectors = d.services.selectors()

	if !allLimitsConverted(d.limits, "pool "+d.name) {
		return "", false
	}
	if len(spec.Addresses) == 0 {
		d.addressField.noteValue("", "has no valid address", "the pool is not converted")
		return "", false
	}
	if problem := checkListSizes(spec); problem != "" {
		d.from.noteValue("", problem, "the pool is not converted. Split it into several pools")
		return "", false
	}
	if err := checkLimits(spec); err != nil {
		d.limits[0].noteValue("", err.Error(), "the pool is not converted. Correct the field, and convert again")
		return "", false
	}

	name, problem := c.uniqueName(c.poolNames, d.name)
	if problem != "" {
		o.noteValue(d.name, problem,
			fmt.Sprintf("the converted pool is named %s. Update the Services that request it by name", name))
	}

	c.result.Pools = append(c.result.Pools, v1alpha1.VIPPool{
		APIVersion: v1alpha1.SchemeGroupVersion.String(), Kind: "VIPPool",
		Name: name,
		Spec: spec,
	})
	return name, true
}

// parseRanges parses addresses and adds a note for every invalid address.
func parseRanges(field *node, texts []string) []v1alpha1.AddressRange {
	var ranges []iprange.Range
	var out []v1alpha1.AddressRange
	for _, text := range texts {
		r, err := iprange.ParseRange(maskNetwork(text))
		if problem, ok := errors.AsType[*iprange.ParseError](err); ok {
			field.noteValue(text, problem.Problem, problem.Remedy)
			continue
		}
		ranges = append(ranges, r)
		out = append(out, v1alpha1.AddressRange(formatRange(text, r)))
	}

	out = unique(out)
	if len(out) <= maxRanges {
		return out
	}

	// Merge adjacent ranges to stay below the limit.
	out = out[:0]
	for _, r := range iprange.NewSet(ranges...).Ranges() {
		out = append(out, v1alpha1.AddressRange(r.String()))
	}
	return out
}

// maskNetwork clears the host bits of a CIDR, because other load balancers accept a CIDR such as 192.0.2.5/24.
func maskNetwork(text string) string {
	if prefix, err := netip.ParsePrefix(strings.TrimSpace(text)); err == nil {
		return prefix.Masked().String()
	}
	return text
}

// formatRange returns the canonical form of a range, in the notation of the source: a CIDR or
// first-last.
func formatRange(text string, r iprange.Range) string {
	if strings.Contains(text, "-") && r.First != r.Last {
		return r.First.String() + "-" + r.Last.String()
	}
	return r.String()
}

// interfaceNames returns the interface names in fields. It omits those that a VIPPool would reject, with a note.
func interfaceNames(fields ...*node) (out []string) {
	for _, field := range fields {
		if name := field.text(); !isInterfaceName(name) {
			field.note("is not a valid interface name",
				fmt.Sprintf("the interface is not converted. An interface name must have 1 to %d characters, and no spaces, "+
					"slashes or commas", maxInterfaceName))
		} else {
			out = append(out, name)
		}
	}
	return out
}

func isInterfaceName(name string) bool {
	return name != "" && len(name) <= maxInterfaceName && !strings.ContainsAny(name, " \t\r\n\f/,")
}

// checkListSizes returns a problem if a list of a pool is longer than its schema allows, or an
// empty string.
func checkListSizes(spec v1alpha1.VIPPoolSpec) string {
	for _, list := range []struct {
		name      string
		size, max int
	}{
		{"address ranges", len(spec.Addresses), maxRanges},
		{"excluded ranges", len(spec.Exclude), maxRanges},
		{"namespaces", len(spec.Namespaces), maxNamespaces},
		{"namespace selectors", len(spec.NamespaceSelectors), maxSelectors},
		{"service selectors", len(spec.ServiceSelectors), maxSelectors},
		{"interfaces", len(spec.Interfaces), maxInterfaces},
		{"communities", len(spec.Communities), maxCommunities},
		{"routers", len(spec.BGPPeers), maxPeers},
	} {
		if list.size > list.max {
			return fmt.Sprintf("has %d %s, but the limit for a VIPPool is %d",
				list.size, list.name, list.max)
		}
	}
	return ""
}

// checkLimits returns an error for a namespace or selector that cannot match anything.
func checkLimits(spec v1alpha1.VIPPoolSpec) error {
	for _, namespace := range spec.Namespaces {
		if len(validation.IsDNS1123Label(namespace)) > 0 {
			return fmt.Errorf("contains %q, which is not a valid namespace name", namespace)
		}
	}
	for _, selector := range slices.Concat(spec.NamespaceSelectors, spec.ServiceSelectors) {
		if _, err := metav1.LabelSelectorAsSelector(&selector); err != nil {
			return fmt.Errorf("has an invalid selector (%w)", err)
		}
	}
	return nil
}

// unique removes duplicates, because the API server treats the lists as sets.
func unique[T comparable](values []T) (out []T) {
	seen := map[T]bool{}
	for _, v := range values {
		if !seen[v] {
			seen[v] = true
			out = append(out, v)
		}
	}
	return out
}

// names is the set of object names that are in use. Each name maps to a counter, from which the function uniqueName
// takes a numeric suffix when the same name is needed again.
type names map[string]int

// uniqueName returns a valid and unused name, and reserves it. If the name differs from want,
// problem says why.
func (c *collector) uniqueName(taken names, want string) (name, problem string) {
	name = objectName(want)
	switch {
	case name != want:
		problem = "is not a valid object name"
	case taken[name] > 0:
		problem = "is already used by another object"
	}
	for base := name + "-" + c.balancer; taken[name] > 0; {
		name = base
		if taken[base] > 0 {
			taken[base]++
			name = fmt.Sprintf("%s-%d", base, taken[base])
		}
	}
	taken[name]++
	return name, problem
}

// maxName is the maximum length before uniqueName appends a suffix. Names of objects have up to
// 253 characters.
const maxName = 200

// objectName returns the most similar valid object name (RFC 1123 subdomain).
func objectName(name string) string {
	if len(validation.IsDNS1123Subdomain(name)) == 0 && len(name) <= maxName {
		return name
	}
	var b strings.Builder
	for _, r := range strings.ToLower(name) {
		isLetter := 'a' <= r && r <= 'z'
		isDigit := '0' <= r && r <= '9'
		if !isLetter && !isDigit {
			r = '-'
		}
		b.WriteRune(r)
	}
	name = strings.Trim(b.String()[:min(b.Len(), maxName)], "-")
	if name == "" {
		return "unnamed"
	}
	return name
}

// noteOverlaps adds a note for pools whose addresses overlap. Fairlead allocates such addresses only from the older
// pool.
func (c *collector) noteOverlaps() {
	type part struct {
		iprange.Range
		index int // index in Result.Pools
	}

	var parts []part
	for i, p := range c.result.Pools {
		for _, entry := range p.Spec.Addresses {
			r, _ := iprange.ParseRange(string(entry)) // cannot fail, because parseRanges has validated the ranges
			parts = append(parts, part{r, i})
		}
	}
	slices.SortStableFunc(parts, func(a, b part) int { return a.First.Compare(b.First) })

	var furthest part
	noted := map[[2]int]bool{}
	for _, p := range parts {
		pair := [2]int{min(p.index, furthest.index), max(p.index, furthest.index)}
		if !furthest.Last.Less(p.First) && pair[0] != pair[1] && !noted[pair] {
			shared, _ := iprange.Overlap(iprange.NewSet(p.Range), iprange.NewSet(furthest.Range))
			noted[pair] = true
			c.add(Note{"VIPPool/" + c.result.Pools[pair[1]].Name, "spec.addresses", shared.Common.String(),
				fmt.Sprintf("overlaps pool %s, and Fairlead allocates overlapping addresses only from the older pool",
					c.result.Pools[pair[0]].Name),
				"remove these addresses from one of the two pools"})
		}
		if furthest.Last.Less(p.Last) {
			furthest = p
		}
	}
}
