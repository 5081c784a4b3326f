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
func (r *Result) KeepAvoidedAddresses(addresses []ServiceAddress) (notes []string) {
	used := model.SortedUnique(model.Map(addresses, func(a ServiceAddress) netip.Addr { return a.Addr }), netip.Addr.Compare)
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

		static := r.splitPool(i, "static", avoided)
		notes = append(notes, fmt.Sprintf("VIPPool/%s was added, so that Services keep the addresses that spec.avoidBuggyIPs removes from VIPPool %q",
			static.Name, pool.Name))
	}
	return notes
}

// splitPool moves addresses from the pool at an index to a new pool with the same settings, and returns the new pool.
// Only Services that already have or request these addresses get them.
func (r *Result) splitPool(index int, suffix string, addresses []v1alpha1.AddressRange) *v1alpha1.VIPPool {
	source := &r.Pools[index]
	pool := source.DeepCopy()
	for slices.ContainsFunc(r.Pools, func(p v1alpha1.VIPPool) bool { return p.Name == pool.Name }) {
		pool.Name += "-" + suffix
	}
	pool.Spec.Addresses, pool.Spec.Exclude = addresses, nil
	pool.Spec.AvoidBuggyIPs, pool.Spec.AutoAssign = false, new(false)
	source.Spec.Exclude = unique(slices.Concat(source.Spec.Exclude, addresses)) // or the two pools would overlap

	for _, names := range []*[]string{&r.ProxyPools, &r.kubeVIPPools} {
		if slices.Contains(*names, source.Name) {
			*names = append(*names, pool.Name)
		}
	}
	r.Pools = append(r.Pools, *pool)
	return &r.Pools[len(r.Pools)-1]
}
