package ipam

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// DeadlockedFamilies lists the IP families in which a Service is part of a cycle of waiting Services. A Service keeps
// its old address until it has the new one, so Services of one namespace block each other if they swap addresses: A
// requests the address of B, and B the address of A. The caller breaks the cycle by releasing this Service's old
// address.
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

// isInWaitCycle follows the chain in which a Service waits for an address whose user waits for another address, and
// reports whether the chain leads back to the first Service. A chain counts only if the pools would allow each Service
// to have the address that it requests.
func (a *Allocator) isInWaitCycle(r *Request, want *AddressRequest) bool {
	service, seen := r.Requester, map[netip.Addr]bool{}
	for want != nil && want.Replaces && want.Address.IsValid() && !seen[want.Address] {
		seen[want.Address] = true
		vip := a.vips[want.Address]
		if vip == nil {
			return false
		}
		// A Service that may not have the requested address from any pool is not part of a cycle. The exception is a
		// Service that already has the address: whether that one must release it is decided below.
		users := RequestersOf(vip)
		if _, failure := a.poolOfRequested(r, want); failure != nil && !slices.Contains(users, r.Requester) {
			return false
		}
		if len(users) != 1 || users[0].Kind != KindService ||
			users[0].Namespace != service.Namespace {
			return false
		}
		if users[0] == service {
			// The chain has led back to the first Service. If it has only one address, the Service is waiting for the
			// address that it already has, for example because it misspelled the pool. That counts as a cycle only if
			// the Service must give the address up anyway (Coverage.Reassign).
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
