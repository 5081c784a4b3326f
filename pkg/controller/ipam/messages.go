package ipam

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// maxItemsInMessage is the number of pools, ranges or addresses that a message lists, because the message of an event
// is limited to 1024 characters.
const maxItemsInMessage = 5

// newFailure returns the Failure for a request that specifies an address. The message starts with the field and the
// address.
func (want *AddressRequest) newFailure(result, format string, args ...any) *Failure {
	text := fmt.Sprintf("%s: %s ", want.AddressField, want.Address) + fmt.Sprintf(format, args...)
	return &Failure{Family: want.Family, Result: result, Message: text}
}

// describeNoAutoAssign explains why no pool is available for a request that specifies neither a pool nor an address.
func (a *Allocator) describeNoAutoAssign(r *Request, family iprange.Family) string {
	if len(a.pools) == 0 {
		return "no VIPPool exists. Create one"
	}
	cause := fmt.Sprintf("no VIPPool with spec.autoAssign set to true has %s addresses for this Service", family)
	return cause + ". " + a.remedyForNoPool(r, family) + ". " + a.describePools(r)
}

// describeInvalidPool is DescribeInvalidPool for callers that hold a.mu.
func (a *Allocator) describeInvalidPool(pool string) string {
	if !slices.ContainsFunc(a.pools, func(p *vipPool) bool { return p.name() == pool && p.hasInvalidField }) {
		return ""
	}
	return InvalidPoolMessage(pool)
}

// InvalidPoolMessage returns the message for a new address or port that waits until an invalid pool is corrected. It
// does not quote the invalid value, which may reveal the namespaces of other teams.
func InvalidPoolMessage(pool string) string {
	return fmt.Sprintf("waiting for VIPPool %q, which is invalid. Correct the field that the pool's Ready condition names", pool)
}

// describeProblem explains why the pool cannot allocate addresses.
func (p *vipPool) describeProblem() string {
	if p.notReadyReason != "" {
		return "the pool has the status " + p.notReadyReason + ". " + p.notReadyMessage
	}
	return "the pool is being deleted"
}

// describePools lists the existing pools for a message. For a Service, pools that are restricted to other namespaces
// are only counted, so that their names are not revealed. If r is nil, all pools are listed.
func (a *Allocator) describePools(r *Request) string {
	if len(a.pools) == 0 {
		return "No VIPPool exists"
	}
	var names []string
	others := 0
	for _, p := range a.pools {
		switch {
		case r != nil && !r.Requester.isReservation() &&
			!a.poolAllowsNamespace(p, r.Requester.Namespace):
			others++
		case len(names) < maxItemsInMessage:
			names = append(names, a.describePool(p, r))
		}
	}
	if len(names) > 0 {
		names = []string{model.JoinFew(names, ", ", maxItemsInMessage, len(a.pools)-others)}
	}
	if others > 0 {
		names = append(names, fmt.Sprintf("%d for other namespaces", others))
	}
	return "Existing pools: " + strings.Join(names, ", ")
}

// describePool returns a pool's name, its first ranges and its restrictions, for a message.
func (a *Allocator) describePool(p *vipPool, r *Request) string {
	var facts []string
	for i, r := range p.allocatable.Ranges() {
		if i == maxItemsInMessage {
			facts = append(facts, "…")
			break
		}
		facts = append(facts, r.String())
	}
	if len(facts) == 0 && p.usable() {
		facts = append(facts, "all addresses are excluded, see its Ready condition")
	}
	if !p.autoAssign() {
		facts = append(facts, "autoAssign is false")
	}
	if limits := a.describeRestrictions(p, r); limits != "" && !p.hasInvalidField {
		facts = append(facts, "only for "+limits)
	}
	if !p.usable() {
		facts = append(facts, "not usable, reason "+cmp.Or(p.notReadyReason, "being deleted"))
	}
	return fmt.Sprintf("%q (%s)", p.name(), strings.Join(facts, ", "))
}

// describeRestrictions says which Services a pool is restricted to, or returns "" if it allows all. A message for a
// Service does not reveal the names of other namespaces.
func (a *Allocator) describeRestrictions(p *vipPool, r *Request) string {
	var namespaces, services []string
	for _, s := range p.serviceSelectors {
		services = append(services, fmt.Sprintf("Services with %q", s))
	}
	if r != nil && !r.Requester.isReservation() {
		if !a.poolAllowsNamespace(p, r.Requester.Namespace) {
			return "other namespaces"
		}
		return strings.Join(services, " or ")
	}
	if spec := p.object.Spec; len(spec.Namespaces) > 0 {
		namespaces = append(namespaces, "namespaces "+strings.Join(spec.Namespaces, ", "))
	}
	for _, s := range p.namespaceSelectors {
		namespaces = append(namespaces, fmt.Sprintf("namespaces with %q", s))
	}
	return strings.Join(slices.DeleteFunc([]string{strings.Join(namespaces, " or "),
		strings.Join(services, " or ")},
		func(s string) bool { return s == "" }), " and ")
}

// describeUser names the requester that has an address, or has a pending allocation of it. A message for a Service does
// not reveal names in other namespaces.
func (a *Allocator) describeUser(addr netip.Addr, r *Request) string {
	if vip := a.vips[addr]; vip != nil {
		ofOtherNamespace := func(f v1alpha1.Frontend) bool {
			return f.Service.Namespace != r.Requester.Namespace
		}
		if !r.Requester.isReservation() && slices.ContainsFunc(vip.Spec.Frontends, ofOtherNamespace) {
			return "a Service of another namespace"
		}
		return describeUsers(vip)
	}
	for _, other := range a.pendingByAddress[addr] {
		if other.Requester != r.Requester {
			return a.describeRequester(other.Requester, r)
		}
	}
	return "another Service"
}

// describeRequester names other in a message for the requester of r, without revealing names in other namespaces.
func (a *Allocator) describeRequester(other Requester, r *Request) string {
	if !r.Requester.isReservation() && !other.isReservation() &&
		other.Namespace != r.Requester.Namespace {
		return "a Service of another namespace"
	}
	return other.String()
}
