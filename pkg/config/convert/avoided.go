package convert

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// KeepAvoidedAddresses adds pools for the used addresses that spec.avoidBuggyIPs removes from a pool, and returns a note
// for each new pool. kube-vip never assigns such an address by itself, but serves it on request.
func (r *Result) KeepAvoidedAddresses(used []netip.Addr) (notes []string) {
	used = slices.Compact(model.Sorted(slices.Clone(used), netip.Addr.Compare))
	for i, pool := range r.Pools {
		if !pool.Spec.AvoidBuggyIPs {
			continue
		}
		all, _ := iprange.Parse(pool.Spec.Addresses) // a converted pool has only valid entries
		var avoided []v1alpha1.AddressRange
		for _, addr := range used {
			if all.Contains(addr) && !all.Avoiding(iprange.AvoidBuggy).Contains(addr) {
				avoided = append(avoided, v1alpha1.AddressRange(addr.String()))
			}
		}
		if len(avoided) == 0 {
			continue
		}
		static := pool.DeepCopy()
		for slices.ContainsFunc(r.Pools, func(p v1alpha1.VIPPool) bool { return p.Name == static.Name }) {
			static.Name += "-static"
		}
		static.Spec.Addresses, static.Spec.Exclude = avoided, nil
		static.Spec.AvoidBuggyIPs, static.Spec.AutoAssign = false, new(false)
		r.Pools[i].Spec.Exclude = slices.Concat(pool.Spec.Exclude, avoided) // or the two pools would overlap
		r.Pools = append(r.Pools, *static)
		if slices.Contains(r.ProxyPools, pool.Name) {
			r.ProxyPools = append(r.ProxyPools, static.Name)
		}
		notes = append(notes, fmt.Sprintf("VIPPool/%s was added, so that Services keep the addresses that spec.avoidBuggyIPs removes from VIPPool %q",
			static.Name, pool.Name))
	}
	return notes
}
