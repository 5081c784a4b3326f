package ipam

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// Size counts the parts of a Service that pools limit.
type Size struct{ ports, sourceRanges int }

// SizeOf returns the size of a Service with these numbers of ports and source ranges.
func SizeOf(ports, sourceRanges int) Size { return Size{ports, sourceRanges} }

// DescribeExcess explains which limit of a pool the Service exceeds and how to fix that, or returns "" if the Service
// is within the limits. If p is nil, the default limits apply.
func (s Size) DescribeExcess(p *v1alpha1.VIPPool) string {
	describe := func(count int, what string, limit int32, field string) string {
		if p.Name == "" {
			return fmt.Sprintf("the Service has %d %s, but an address outside any VIPPool allows only %d. "+
				"Reduce that number, or add the address to a VIPPool with a larger %s", count, what, limit,
				field)
		}
		return fmt.Sprintf("the Service has %d %s, but VIPPool %q allows only %d. Reduce that number, "+
			"or ask the pool's administrator to raise %s",
			count, what, p.Name, limit, field)
	}
	if p == nil {
		p = &v1alpha1.VIPPool{}
	}
	maxPorts := cmp.Or(p.Spec.MaxPorts, v1alpha1.DefaultMaxPorts)
	maxRanges := cmp.Or(p.Spec.MaxSourceRanges, v1alpha1.DefaultMaxSourceRanges)
	switch {
	case s.ports > int(maxPorts):
		return describe(s.ports, "ports", maxPorts, "spec.maxPorts")
	case s.sourceRanges > int(maxRanges):
		return describe(s.sourceRanges, "source ranges", maxRanges, "spec.maxSourceRanges")
	}
	return ""
}

// whyMustWaitForPool explains why a requester cannot have the address that was chosen for it, or returns "" if it can.
// If the pool is invalid, or the Service exceeds one of its limits, the Service waits, because the next pool may be
// public.
func (a *Allocator) whyMustWaitForPool(r *Request, allocation Allocation) string {
	at := slices.IndexFunc(a.pools, func(p *vipPool) bool { return p.name() == allocation.Pool })
	if at < 0 {
		return ""
	}
	if a.pools[at].hasInvalidField {
		return InvalidPoolMessage(allocation.Pool)
	}
	excess := r.Size.DescribeExcess(a.pools[at].object)
	if excess == "" {
		return ""
	}
	for _, p := range a.pools {
		if p.usable() && a.isDefaultPool(p, r) && p.hasFamily(allocation.Family) && r.Size.DescribeExcess(p.object) == "" {
			return fmt.Sprintf("%s. To use VIPPool %q instead, request it with the annotation %s", excess, p.name(), viprequest.AnnotationPool)
		}
	}
	return excess
}

// exceedsAnyPoolLimit reports whether a request has more ports or source ranges than at least one pool allows.
func (a *Allocator) exceedsAnyPoolLimit(r *Request) bool {
	return slices.ContainsFunc(a.pools, func(p *vipPool) bool {
		return r.Size.DescribeExcess(p.object) != ""
	})
}
