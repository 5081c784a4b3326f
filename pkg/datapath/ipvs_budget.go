package datapath

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// A Service with many ports and pods can keep IPVS busy all the time. Take 10 ports and 1,000 pods that change
// every 15 s. They need more than 1,000 writes a second. The scheduler mh computes its hash table again for each write.
//
// Other VIPs must not wait for such a Service. So each Apply has a time budget for IPVS. The next Apply follows at
// once. VIPs that used the least time in the last minute go first. Among equal VIPs, takeovers go first. During a
// takeover, the other VIPs have a smaller budget.

const (
	// ipvsBudget is how long one Apply changes IPVS services.
	ipvsBudget = 100 * time.Millisecond
	// budgetBesideTakeover replaces ipvsBudget for other VIPs while a VIP waits to be bound.
	budgetBesideTakeover = 10 * time.Millisecond
	// maxBudget limits the budget on a node that is too busy for ipvsBudget.
	maxBudget = time.Second
	// writesPerClockCheck is the number of writes between two checks of the clock. A write takes up to a
	// millisecond.
	writesPerClockCheck = 8
	// writesOfNewService replaces writesPerClockCheck at the start of a new virtual service. These writes take
	// effect together, and are faster: see ipvs.AddsHashedService.
	writesOfNewService = 64
	// usageWindow is how long the time that VIPs took counts.
	usageWindow = time.Minute
)

// ipvsProgress records how far the changes of IPVS are, and which VIPs used the budget lately.
type ipvsProgress struct {
	spent               map[netip.Addr]time.Duration
	since               time.Time               // when spent was last emptied
	waiting             map[netip.Addr]bool     // VIPs that cannot be bound yet, because they lack IPVS services
	stopped             time.Time               // when the last Apply postponed changes, or zero
	unfinishedFrontends map[model.Frontend]bool // frontends whose changes are made in part
	checkedAt           time.Time               // when isOver last read the clock
}

// vipChanges are the changed virtual services of one VIP.
type vipChanges struct {
	addr     netip.Addr
	changes  []serviceChange
	takeover bool // the VIP waits to be bound
	backends int
}

// groupByVIP groups changes by VIP, in the order in which IPVS gets them.
func (s *step) groupByVIP(changes []serviceChange, have []model.Binding) (out []vipChanges) {
	if now := time.Now(); s.spent == nil || now.Sub(s.since) >= usageWindow {
		s.spent = map[netip.Addr]time.Duration{}
		s.since = now
		s.unfinishedFrontends = map[model.Frontend]bool{}
	}
	takeovers := s.takeovers(have)
	for _, change := range changes {
		if last := len(out) - 1; last < 0 || out[last].addr != change.frontend.Addr {
			out = append(out, vipChanges{
				addr: change.frontend.Addr, takeover: takeovers[change.frontend.Addr],
			})
		}
		next := &out[len(out)-1]
		next.changes = append(next.changes, change)
		for _, service := range change.want {
			next.backends += len(service.Backends)
		}
	}
	slices.SortStableFunc(out, func(a, b vipChanges) int {
		return cmp.Or(cmp.Compare(s.spent[a.addr], s.spent[b.addr]),
			cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.backends, b.backends))
	})
	return out
}

// rank is 0 for takeovers, which come first.
func (c vipChanges) rank() int {
	if c.takeover {
		return 0
	}
	return 1
}

func anyAddress(netip.Addr) bool { return true }

// takeovers returns the VIPs that this Apply is going to bind. The result omits a VIP that the kernel has failed to
// bind. The kernel may reject that VIP forever.
func (s *step) takeovers(have []model.Binding) map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	if s.bindingsUnchanged {
		return out
	}
	there := model.SetOf(have)
	for _, binding := range s.want.Bindings {
		isNew := s.applied == nil || !model.Binds(s.applied.Bindings, binding.Addr)
		if !there[binding] && (isNew || s.waiting[binding.Addr]) {
			out[binding.Addr] = true
		}
	}
	return out
}

// syncIPVS changes the IPVS services to the wanted services, as far as the time allows.
func (s *step) syncIPVS(have []model.Binding) {
	changes, err := s.changedVirtualServices()
	if err != nil {
		s.errs = append(s.errs, err)
		for _, addr := range append(s.want.VIPs.Addrs(), s.obsolete...) {
			s.outcome.Failed[addr] = err
		}
		return
	}
	if s.applied == nil || len(diffVirtualServices(s.applied.VIPs, s.want.VIPs)) > 0 {
		s.expireConnections()
	}
	removed, rest := splitRemovals(changes)
	for _, vip := range s.groupByVIP(removed, have) {
		s.applyVIPChanges(vip, time.Time{})
	}
	untilTakeovers, untilOthers := s.budgetDeadlines(have)
	queue := s.groupByVIP(rest, have)
	s.waiting = map[netip.Addr]bool{}
	s.stopped = time.Time{}
	var postponed model.VIPs
	for _, vip := range queue {
		until := untilOthers
		if !s.synced { // nothing waits before the node has joined the election
			until = time.Time{}
		} else if vip.takeover {
			until = untilTakeovers
		}
		if unfinished := s.applyVIPChanges(vip, until); len(unfinished) > 0 {
			postponed = append(postponed, s.postponeChanges(s.want.VIPs.Find(vip.addr), unfinished))
		}
	}
	if len(postponed) > 0 {
		s.stopped = time.Now()
		s.reapplyAt(s.stopped)
	}
	s.want.VIPs = s.want.VIPs.With(postponed...)
	s.amend(s.excludeRejectedVIPs) // IPVS may have rejected further ones
}

// budgetDeadlines returns when this Apply stops changing the virtual services of takeovers and of other VIPs. If
// the last Apply postponed changes, the budget grows to the time since then. IPVS thus gets half of the time,
// and even a busy node comes to an end.
func (s *step) budgetDeadlines(have []model.Binding) (takeovers, others time.Time) {
	now := time.Now()
	budget := ipvsBudget
	if !s.stopped.IsZero() {
		budget = min(max(budget, now.Sub(s.stopped)), maxBudget)
	}
	takeovers = now.Add(budget)
	others = now.Add(budget)
	if len(s.takeovers(have)) > 0 {
		others = now.Add(budgetBesideTakeover)
	}
	return takeovers, others
}

// splitRemovals returns the removals of virtual services and the other changes. The budget never postpones a
// removal, which takes one write.
func splitRemovals(changes []serviceChange) (removed, rest []serviceChange) {
	for _, change := range changes {
		if len(change.want) == 0 {
			removed = append(removed, change)
		} else {
			rest = append(rest, change)
		}
	}
	return removed, rest
}

// applyVIPChanges changes the virtual services of a VIP until a deadline, or to the end if the deadline is zero.
// It returns the unfinished frontends, with their virtual services as they are in the kernel.
func (s *step) applyVIPChanges(vip vipChanges, until time.Time) map[model.Frontend][]model.VirtualService {
	unfinished := map[model.Frontend][]model.VirtualService{}
	var tried []ipvs.Change
	var failures []error
	for _, change := range vip.changes {
		if s.isOver(until) {
			unfinished[change.frontend] = change.have
			continue
		}
		started := time.Now()
		todo, err := s.ipvsWritesFor(&change)
		if err != nil {
			s.errs = append(s.errs, err)
			s.outcome.Failed[vip.addr] = err
			return nil
		}
		done, err := s.writeIPVS(todo, until)
		s.spent[vip.addr] += time.Since(started)
		tried = append(tried, todo...)
		failures = append(failures, err)
		s.unfinishedFrontends[change.frontend] = done < len(todo)
		if s.unfinishedFrontends[change.frontend] {
			unfinished[change.frontend] = ipvs.After(change.have, todo[:done])
		}
	}
	if err := errors.Join(failures...); err != nil {
		s.recordIPVSRejection(vip.addr, tried, err)
	}
	return unfinished
}

// isOver reports whether a deadline is set and has passed. It reads no clock for the thousands of VIPs that may come after it.
func (d *ipvsProgress) isOver(until time.Time) bool {
	if d.checkedAt.Before(until) {
		d.checkedAt = time.Now()
	}
	return !until.IsZero() && !d.checkedAt.Before(until)
}

// writeIPVS makes changes until a time, and returns how many it tried.
func (s *step) writeIPVS(changes []ipvs.Change, until time.Time) (tried int, err error) {
	if slices.ContainsFunc(changes, func(c ipvs.Change) bool { return c.Op == ipvs.DeleteBackend || c.Op == ipvs.DeleteService }) {
		s.expireConnections() // a repair may delete, too
	}
	for tried < len(changes) {
		chunk := firstChunk(changes[tried:])
		made, failure := s.kernel.IPVS.Apply(chunk)
		s.outcome.Writes += made
		tried += len(chunk)
		err = errors.Join(err, failure)
		if failure != nil && made == 0 {
			return len(changes), err // the virtual service could not be added, so its backends cannot either
		}
		if s.isOver(until) {
			break
		}
	}
	return tried, err
}

// firstChunk returns the changes to make before the next check of the clock.
func firstChunk(changes []ipvs.Change) []ipvs.Change {
	size := writesPerClockCheck
	if ipvs.AddsHashedService(changes) {
		size = writesOfNewService
	}
	return changes[:min(size, len(changes))]
}

// postponeChanges returns a VIP whose unfinished virtual services are as in the kernel.
func (s *step) postponeChanges(vip *model.VIP, unfinished map[model.Frontend][]model.VirtualService) *model.VIP {
	var services []model.VirtualService
	for _, service := range vip.VirtualServices {
		current, postponed := unfinished[service.Frontend]
		if !postponed {
			services = append(services, service)
			continue
		}
		services = append(services, current...)
		if !canServe(current, service) {
			s.waiting[service.Addr] = true
		}
	}
	return vip.WithVirtualServices(services)
}

// canServe reports whether a VIP may be bound with the current virtual service of a frontend: most of the
// wanted backends take connections already.
func canServe(current []model.VirtualService, want model.VirtualService) bool {
	serving := map[netip.AddrPort]bool{}
	for _, service := range current {
		for _, b := range service.Backends {
			serving[b.Addr] = b.Weight > 0
		}
	}
	balance := 0
	for _, b := range want.Backends {
		switch {
		case b.Weight == 0:
		case serving[b.Addr]:
			balance++
		default:
			balance--
		}
	}
	return len(current) > 0 && balance >= 0
}
