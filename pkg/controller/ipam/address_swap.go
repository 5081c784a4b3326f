package ipam

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// DeadlockedFamilies lists the families in which a Service is part of a cycle of waiting Services. A Service keeps
// its old address until it has the new address. So Services of one namespace block each other if they swap
// addresses: A asks for the address of B, and B for the address of A. The other Services can move after this
// Service gives up its old address.
func (a *Allocator) DeadlockedFamilies(service Requester) (families []iprange.Family) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if first := a.waitingByRequester[service]; first != nil {
		for i := range first.Addresses {
			if a.isInWaitCycle(first, &first.Addresses[i]) {
				families = append(families, first.Addresses[i].Family)
			}
		}
	}
	return families
}

// isInWaitCycle follows a chain: a Service waits for an address, and the user of that address waits for the
// next address. The chain counts only if the pools would give each Service the address that the Service wants.
func (a *Allocator) isInWaitCycle(r *Request, want *AddressRequest) bool {
	service, seen := r.Requester, map[netip.Addr]bool{}
	for want != nil && want.Replaces && want.Address.IsValid() && !seen[want.Address] {
		seen[want.Address] = true
		vip := a.vips[want.Address]
		if vip == nil {
			return false
		}
		// A Service that must leave the very address that it asks for waits for nobody else.
		users := RequestersOf(vip)
		if _, failure := a.poolOfRequested(r, want); failure != nil && !slices.Contains(users, r.Requester) {
			return false
		}
		if len(users) != 1 || users[0].Kind != KindService ||
			users[0].Namespace != service.Namespace {
			return false
		}
		if users[0] == service { // a Service that requests its own address from a misspelt pool keeps the address
			return len(seen) > 1 || a.coverageOf(want.Address, vip.Spec.Pool, r).Reassign
		}
		family := want.Family
		want = nil
		if next := a.waitingByRequester[users[0]]; next != nil {
			at := slices.IndexFunc(next.Addresses,
				func(w AddressRequest) bool { return w.Family == family })
			if at >= 0 {
				r, want = next, &next.Addresses[at]
			}
		}
	}
	return false
}
