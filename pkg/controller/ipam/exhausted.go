package ipam

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// exhaustedFailure says that none of the pools has a free address.
func (a *Allocator) exhaustedFailure(r *Request, want *AddressRequest, pools []*vipPool) *Failure {
	var counts []string
	remedy := "Add a range to the pool's spec.addresses, or delete a Service that no longer needs its address"
	var freed []*v1alpha1.VIP
	for _, p := range pools[:min(len(pools), maxItemsInMessage)] {
		u := p.free.Usage(want.Family)
		text := fmt.Sprintf("VIPPool %q has %s of %s allocated", p.name(), u.Allocated, u.Capacity)
		if kept := a.inReuseDelay(p, want.Family); len(kept) > 0 {
			freed = append(freed, kept...)
			text += fmt.Sprintf(", of which %d were recently released and stay reserved for their previous namespaces for %d seconds", len(kept),
				p.reuseDelaySeconds())
		}
		if listed := a.countExternalIPs(p, want.Family); listed > 0 {
			text += fmt.Sprintf(", and %d in spec.externalIPs of Services", listed)
		}
		counts = append(counts, text)
	}
	if len(freed) > 0 {
		oldest := slices.MinFunc(freed, func(a, b *v1alpha1.VIP) int {
			return cmp.Or(a.Spec.FreedAt.Compare(b.Spec.FreedAt.Time), cmp.Compare(a.Name, b.Name))
		})
		remedy = "Wait until that time has passed, or add a range to the pool's spec.addresses. " + adviseEndingDelay(oldest.Name)
	} else if want.Pool != "" {
		if advice := a.adviseMovingService(pools[0], r, want.Family); advice != "" {
			remedy = advice
		}
	}
	return &Failure{Family: want.Family, Result: ResultExhausted, Message: fmt.Sprintf("no %s address is free (%s). %s",
		want.Family, model.JoinFew(counts, ", ", maxItemsInMessage, len(pools)), remedy)}
}

// adviseMovingService returns the advice for a requester of a full pool, if a Service that requests nothing has an
// address of that pool, and could get one from another pool. Otherwise it returns "".
func (a *Allocator) adviseMovingService(full *vipPool, r *Request, family iprange.Family) string {
	addr, service, target := a.findMovableService(full, family)
	if target == nil {
		return ""
	}
	name := target.name()
	if !r.Requester.isReservation() && !a.poolAllowsNamespace(target, r.Requester.Namespace) {
		name = "POOL" // the names of other teams' pools are not revealed
	}
	cause := fmt.Sprintf("%s is in use by %s, which did not request the pool", addr, a.describeRequester(service, r))
	move := fmt.Sprintf("give that Service another address with the annotation %s=%s", viprequest.AnnotationPool, name)
	if capacity := full.free.Usage(family).Capacity; !capacity.IsInt64() || capacity.Int64() > 1 {
		// Only a pool of one address shows that the requester needs that particular address, which justifies moving a Service.
		return fmt.Sprintf("Add a range to the pool's spec.addresses. %s. If its clients can change their address, you can instead %s", cause, move)
	}
	if full.autoAssign() {
		return fmt.Sprintf("%s. Set the pool's spec.autoAssign to false, and %s. If it must keep its address, add a range to the pool", cause, move)
	}
	return fmt.Sprintf("%s. To free the address, %s. If it must keep its address, add a range to the pool", cause, move)
}

// findMovableService finds the lowest address of a pool whose only user is a Service that accepts any address, and
// another pool that has a free address for this Service. target is nil if there is no such Service.
func (a *Allocator) findMovableService(full *vipPool, family iprange.Family) (lowest netip.Addr, service Requester, target *vipPool) {
	others := slices.DeleteFunc(slices.Clone(a.pools), func(p *vipPool) bool {
		return p == full || !p.usable() || !p.autoAssign() || p.isFull(family)
	})
	if len(others) == 0 {
		return lowest, service, nil
	}
	for addr, vip := range a.vips {
		if iprange.FamilyOf(addr) != family || target != nil && lowest.Less(addr) || !full.allocatable.Contains(addr) {
			continue
		}
		users := RequestersOf(vip)
		if len(users) != 1 || !a.claims[users[0]].TakesAny {
			continue
		}
		user := &Request{Requester: users[0], Labels: a.claims[users[0]].Labels}
		if at := slices.IndexFunc(others, func(p *vipPool) bool { return a.poolAllows(p, user) }); at >= 0 {
			lowest, service, target = addr, users[0], others[at]
		}
	}
	return lowest, service, target
}

func (p *vipPool) isFull(family iprange.Family) bool {
	return p.free.Usage(family).Available.Sign() == 0
}
