package ipam

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// PoolWaitTimeout is how long a Service waits for the pool of its earlier address, from its own creation and from the last
// change of any pool. In a migration or a restore, pools and Services arrive one by one. The wait is well below the five
// minutes after which Helm gives up, because a Service may also come from a cluster with other addresses.
const PoolWaitTimeout = 2 * time.Minute

// findPrevious finds the earlier address of the Service, unless the status of another Service shows
// the address.
func (a *Allocator) findPrevious(r *Request, want *AddressRequest) (Allocation, bool) {
	addr := want.Previous
	_, published := a.publishedByOther(addr, r)
	if !addr.IsValid() || published || a.isBlockedByExternalIP(r.Requester, addr) {
		return Allocation{}, false
	}
	for _, p := range a.pools {
		isAsked := want.Pool == "" || want.Pool == p.name()
		if !isAsked || !p.isCandidate() || !p.allocatable.Contains(addr) {
			continue
		}
		allowed := a.poolAllows(p, r) && r.Size.DescribeExcess(p.object) == "" && !a.atNamespaceLimit(p, r, want, addr)
		if allowed && (p.free.Free(addr) || a.whyCannotJoin(addr, r) == "") {
			return Allocation{
				Family: want.Family, Address: addr, Pool: p.name(), MayJoin: true,
			}, true
		}
	}
	return Allocation{}, false
}

// remainingPoolWait returns how long a Service that did not get its earlier address still waits for it, or 0.
func (a *Allocator) remainingPoolWait(r *Request, want *AddressRequest) time.Duration {
	if !want.Previous.IsValid() || want.Replaces || a.isPreviousAddressLost(r, want) {
		return 0
	}
	now := a.Now()
	age := min(now.Sub(r.Created), now.Sub(a.poolsChangedAt))
	return max(0, PoolWaitTimeout-age)
}

// isPreviousAddressLost reports whether no further object would bring the earlier address back: somebody else has the address,
// or a person has decided against it.
func (a *Allocator) isPreviousAddressLost(r *Request, want *AddressRequest) bool {
	addr := want.Previous
	_, published := a.publishedByOther(addr, r)
	taken := published || a.isBlockedByExternalIP(r.Requester, addr) || a.whyCannotJoin(addr, r) != ""
	if taken || a.ownerConfirmed[addr] {
		return true
	}
	for _, p := range a.pools {
		if p.name() == want.Pool {
			return !p.allowedBySpec.Contains(addr)
		}
	}
	return false
}

// waitingForPoolFailure says that a Service waits for its earlier address. other says why it can get no other one, or is nil.
func (a *Allocator) waitingForPoolFailure(r *Request, want *AddressRequest, other *Failure) *Failure {
	text := fmt.Sprintf("waiting for a VIPPool that can allocate the Service's previous address %s", want.Previous)
	if owner, owned := a.addressOwners[want.Previous]; owned {
		text += ", which is " + owner.Describe(want.Previous)
	}
	if other != nil {
		text += ". " + other.Message
	} else {
		text += fmt.Sprintf(". Create that pool, or select another one with the annotation %[2]s. "+
			"If no VIPPool is created or changed within %.0[3]f minutes, the Service gets a new address. %[1]s",
			a.describePools(r), viprequest.AnnotationPool, PoolWaitTimeout.Minutes())
	}
	return &Failure{Family: want.Family, Result: ResultNoPool, Message: text}
}

// recordPoolChanges records the time if a pool is new, changed or gone.
func (a *Allocator) recordPoolChanges(pools []*vipPool) {
	same := func(p, q *vipPool) bool {
		return p.object.UID == q.object.UID && reflect.DeepEqual(&p.object.Spec, &q.object.Spec)
	}
	if !slices.EqualFunc(a.pools, pools, same) {
		a.poolsChangedAt = a.Now()
		a.poolsVersion++
	}
}

// ReplaceClaimed replaces the addresses that one Service had before or requests. Other Services get such addresses last.
func (a *Allocator) ReplaceClaimed(before, now []netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, addr := range now {
		a.claimCounts[addr]++
	}
	for _, addr := range before {
		a.claimCounts[addr]--
		if a.claimCounts[addr] <= 0 {
			delete(a.claimCounts, addr)
		}
	}
}
