package ipam

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// remedyForNoPool returns the smallest change after which a pool has addresses for a requester that names no pool. It
// does not name the pools of other namespaces.
func (a *Allocator) remedyForNoPool(r *Request, family iprange.Family) string {
	find := func(matches func(*vipPool) bool) string {
		for _, p := range a.pools {
			if !p.deleting() && a.poolAllowsNamespace(p, r.Requester.Namespace) && matches(p) {
				return p.name()
			}
		}
		return ""
	}
	if name := find(func(p *vipPool) bool { return p.usable() && p.hasFamily(family) && a.poolAllows(p, r) }); name != "" {
		return fmt.Sprintf("Set the annotation %s=%s on the Service, or set the pool's spec.autoAssign to true", viprequest.AnnotationPool, name)
	}
	if name := find(func(p *vipPool) bool { return !p.usable() }); name != "" {
		return fmt.Sprintf("Correct the problem in the Ready condition of VIPPool %q", name)
	}
	if name := find(func(p *vipPool) bool { return p.autoAssign() && p.hasFamily(family) }); name != "" {
		return fmt.Sprintf("Add the labels that VIPPool %q requires to the Service, or create another pool", name)
	}
	if name := find(func(p *vipPool) bool { return p.autoAssign() && a.poolAllows(p, r) }); name != "" {
		return fmt.Sprintf("Add an %s range to spec.addresses of VIPPool %q", family, name)
	}
	if slices.ContainsFunc(a.pools, func(p *vipPool) bool { return !a.poolAllowsNamespace(p, r.Requester.Namespace) }) {
		return fmt.Sprintf("Allow namespace %s in a pool, or create a pool for it", r.Requester.Namespace)
	}
	return "Create a pool with " + string(family) + " addresses"
}

// remedyForNotInPool returns the remedy for a requested address that no pool contains. If the Service has had that
// address, clients probably depend on it.
func (a *Allocator) remedyForNotInPool(r *Request, want *AddressRequest) string {
	switch {
	case len(a.pools) == 0:
		return "No VIPPool exists. Create one that contains the address"
	case want.Previous == want.Address:
		return "Add it to a pool's spec.addresses, or request an address from a pool. " + a.describePools(r)
	}
	return "Request an address from a pool, or add it to a pool's spec.addresses. " + a.describePools(r)
}

// remedyForUnknownPool returns the remedy for a request that names a pool which does not exist.
func (a *Allocator) remedyForUnknownPool(r *Request) string {
	if len(a.pools) == 0 {
		return "Create the pool"
	}
	return "Correct the name, or create the pool. " + a.describePools(r)
}

// couldShare reports whether a Service could share an address if both it and the address's users had a sharing key. It
// reveals nothing about the ports of other namespaces.
func (a *Allocator) couldShare(addr netip.Addr, r *Request) bool {
	vip := a.vips[addr]
	return vip == nil || !slices.ContainsFunc(vip.Spec.Frontends, func(other v1alpha1.Frontend) bool {
		overlaps := func(mine v1alpha1.Frontend) bool { return mine.Overlaps(&other) }
		return other.Service.Namespace != r.Requester.Namespace || slices.ContainsFunc(r.Frontends, overlaps)
	})
}
