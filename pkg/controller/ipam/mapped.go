package ipam

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// Mapping is a ConfigMap entry that maps an address to a Service. Although the ConfigMap uses the address, that Service
// may still be allocated it. Otherwise, if a restore from a backup created the ConfigMap first, the Service could not
// get its own address back.
type Mapping struct {
	ConfigMap Requester
	Address   netip.Addr
}

// competingFrontends returns the frontends of a VIP that could conflict with a Service that wants to use the VIP too. A
// Service needs no sharing key to share with a ConfigMap that maps the address to it. So the frontends of such a
// ConfigMap are left out, except those that give one of the requested ports to another Service.
func competingFrontends(vip *v1alpha1.VIP, r *Request) []v1alpha1.Frontend {
	naming := configMapsThatMap(vip, r)
	if len(naming) == 0 {
		return vip.Spec.Frontends
	}
	return slices.DeleteFunc(slices.Clone(vip.Spec.Frontends), func(f v1alpha1.Frontend) bool {
		overlaps := slices.ContainsFunc(r.Frontends, func(mine v1alpha1.Frontend) bool { return mine.Overlaps(&f) })
		takesPort := overlaps && !r.isServiceOf(f)
		return slices.Contains(naming, RequesterOfFrontend(f)) && !takesPort
	})
}

// IsMappedTo reports whether a ConfigMap owns the VIP and maps it to the requesting Service.
func IsMappedTo(vip *v1alpha1.VIP, r *Request) bool {
	return hasConfigMapOwner(vip) && len(configMapsThatMap(vip, r)) > 0
}

// isMappedToAbsentServices reports whether a ConfigMap maps a VIP only to other Services than the requester, and none
// of them currently has a frontend on the VIP. The address stays reserved for those Services, because a waiting Service
// would otherwise take it while they are being recreated.
func isMappedToAbsentServices(vip *v1alpha1.VIP, r *Request) bool {
	servesOther := func(f v1alpha1.Frontend) bool { return !r.isServiceOf(f) }
	return hasConfigMapOwner(vip) && !IsMappedTo(vip, r) && !slices.ContainsFunc(vip.Spec.Frontends, servesOther)
}

func hasConfigMapOwner(vip *v1alpha1.VIP) bool {
	return slices.ContainsFunc(vip.Spec.Owners, func(o v1alpha1.Owner) bool { return o.Kind == v1alpha1.OwnerConfigMap })
}

// configMapsThatMap returns the ConfigMaps that map a VIP to the requesting Service. It checks both r.Mappings and the
// VIP's frontends: a new Service has no frontend yet, and a new controller may not have read the ConfigMaps yet.
func configMapsThatMap(vip *v1alpha1.VIP, r *Request) (naming []Requester) {
	for _, m := range r.Mappings {
		if addr, _ := AddressOf(vip); addr == m.Address {
			naming = append(naming, m.ConfigMap)
		}
	}
	for _, f := range vip.Spec.Frontends {
		if f.ConfigMap != "" && r.isServiceOf(f) {
			naming = append(naming, RequesterOfFrontend(f))
		}
	}
	return slices.Compact(naming)
}

func (r *Request) isServiceOf(f v1alpha1.Frontend) bool {
	return f.Service.Namespace == r.Requester.Namespace && f.Service.Name == r.Requester.Name
}

// findMapped finds an address in the pools that a ConfigMap maps to the Service. It is the last resort when the pools
// are full. The Service would have been allocated this address if it had been created before the ConfigMap.
func (a *Allocator) findMapped(r *Request, want *AddressRequest, pools []*vipPool) (Allocation, bool) {
	for _, m := range r.Mappings {
		inPools := slices.ContainsFunc(pools, func(p *vipPool) bool { return p.allocatable.Contains(m.Address) })
		if !inPools || iprange.FamilyOf(m.Address) != want.Family {
			continue
		}
		named := *want
		named.Address = m.Address
		if allocation, fail := a.findRequested(r, &named); fail == nil {
			return allocation, true
		}
	}
	return Allocation{}, false
}
