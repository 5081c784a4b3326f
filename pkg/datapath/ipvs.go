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

// syncIPVS changes the IPVS services to the wanted services, as far as the time allows.
func (s *applyStep) syncIPVS(have []model.Binding) {
	changes, err := s.changedVirtualServices()
	if err != nil {
		s.errs = append(s.errs, err)
		for _, addr := range append(s.want.VIPs.Addrs(), s.obsoleteVIPs...) {
			s.outcome.Failed[addr] = err
		}
		return
	}

	if s.appliedState == nil || slices.ContainsFunc(diffVirtualServices(s.appliedState.VIPs, s.want.VIPs), serviceChange.retiresBackend) {
		s.enableConnExpiry(expireConnsDuration)
	}

	removed, rest := splitRemovals(changes)
	for _, vip := range s.groupByVIP(removed, have) {
		s.applyVIPChanges(vip, time.Time{})
	}

	untilTakeovers, untilOthers := s.ipvsDeadlines(have)
	queue := s.groupByVIP(rest, have)
	s.incompleteVIPs = map[netip.Addr]bool{}
	s.postponedAt = time.Time{}
	var postponed model.VIPs
	for _, vip := range queue {
		until := untilOthers
		if !s.holdersKnown { // IPVS changes have no time limit until it is known which node holds each VIP
			until = time.Time{}
		} else if vip.isTakeover {
			until = untilTakeovers
		}
		if unfinished := s.applyVIPChanges(vip, until); len(unfinished) > 0 {
			postponed = append(postponed, s.postponeChanges(s.want.VIPs.Find(vip.addr), unfinished))
		}
	}

	if len(postponed) > 0 {
		s.postponedAt = time.Now()
		s.requestReapplyAt(s.postponedAt)
	}
	s.want.VIPs = s.want.VIPs.With(postponed...)
	s.postponedVIPs = postponed.Addrs()
	// IPVS may have rejected more VIPs in this Apply, so exclude those too.
	s.applyAmendment(s.excludeRejectedVIPs)
}

// serviceChange is a frontend whose virtual service changes. want holds the new virtual service, and is empty
// for a removed frontend. have holds the old one, and is empty for a new frontend.
type serviceChange struct {
	frontend   model.Frontend
	want, have []model.VirtualService
}

// retiresBackend reports whether a change removes a backend, or sets its weight to 0.
func (c serviceChange) retiresBackend() bool {
	if len(c.have) == 0 || len(c.want) == 0 {
		return len(c.want) == 0
	}
	byAddr := func(s model.VirtualService) []model.Backend { return model.Sorted(s.Backends, model.Backend.Compare) }
	for have, want := range model.Pairs(byAddr(c.have[0]), byAddr(c.want[0]), model.Backend.Compare) {
		if len(want) == 0 {
			return true
		}
		if len(have) > 0 && have[0].Weight > 0 && want[0].Weight == 0 {
			return true
		}
	}
	return false
}

// changedVirtualServices lists the frontends whose IPVS virtual services must change. Without a valid cache it reads
// and compares all virtual services. Otherwise it compares the wanted state with the state that the last Apply left, so
// that the cost of a change does not depend on the size of the IPVS table.
func (s *applyStep) changedVirtualServices() ([]serviceChange, error) {
	if s.cacheValidity[LayerIPVS] == cacheValid {
		changes := diffVirtualServices(s.appliedState.VIPs, s.want.VIPs)
		changes = slices.DeleteFunc(changes, s.removesKubeProxyService)
		return append(changes, s.sweepStaleKubeProxyServices()...), nil
	}

	have, err := s.kernel.IPVS.VirtualServices()
	if err != nil {
		return nil, err
	}
	wanted := s.want.VIPs.VirtualServices()
	have = s.ownedMarks.filterOwnServices(ipvs.Named(have, wanted))
	// The services of handovers belong to syncHandovers.
	have = slices.DeleteFunc(have, func(service model.VirtualService) bool { return service.Mark.IsHandover() })

	clear(s.ownedMarks) // rebuilt below, without the marks of removed services
	s.ownedMarks.addFromServices(have)
	s.ownedMarks.addFromServices(wanted)

	if !s.holdersKnown {
		have = slices.DeleteFunc(have, func(service model.VirtualService) bool {
			return slices.Contains(s.obsoleteVIPs, service.Addr) ||
				s.want.VIPs.Find(service.Addr).IsDSRBackend(service.Frontend)
		})
	}

	changes := diffVirtualServices(model.Serving(have...), s.want.VIPs)
	return slices.DeleteFunc(changes, func(c serviceChange) bool {
		removesForeignService := len(c.want) == 0 && !s.ownsAddress(c.frontend.Addr)
		return removesForeignService || s.removesKubeProxyService(c)
	}), nil
}

// ipvsWritesFor returns the IPVS writes that a frontend needs. It first reads the frontend's virtual service from the
// kernel. If the last Apply ran out of time in the middle of this frontend, it skips the read and continues from the
// remembered state, because reading a thousand backends takes as long as a hundred writes.
func (s *applyStep) ipvsWritesFor(change *serviceChange) ([]ipvs.Change, error) {
	if s.cacheValidity[LayerIPVS] != cacheValid {
		writes := ipvs.Diff(change.want, change.have, anyAddress)
		s.reportIPVSRepairs(writes)
		return writes, nil
	}

	if !s.unfinishedFrontends[change.frontend] {
		service, found, err := s.kernel.IPVS.VirtualService(change.frontend)
		if err != nil {
			return nil, err
		}
		change.have = nil
		if found {
			change.have = []model.VirtualService{service}
		}
	}
	return ipvs.Diff(change.want, change.have, anyAddress), nil
}

// diffVirtualServices lists the frontends whose virtual services differ between two states.
func diffVirtualServices(before, now model.VIPs) (out []serviceChange) {
	var none model.VIP
	for old, vip := range now.Since(before) {
		old = cmp.Or(old, &none)
		vip = cmp.Or(vip, &none)
		for have, want := range model.Pairs(old.VirtualServices, vip.VirtualServices, model.CompareVirtualServices) {
			if !slices.EqualFunc(have, want, model.VirtualService.Equal) {
				frontend := slices.Concat(have, want)[0].Frontend
				out = append(out, serviceChange{frontend: frontend, want: want, have: have})
			}
		}
	}
	return out
}

// A Service with many ports and pods can keep IPVS busy all the time. For example, a Service with 10 ports and 1,000
// pods needs more than 1,000 writes a second if the pods change every 15 s. Each write is slow, because the mh scheduler
// recomputes its hash table.
//
// Other VIPs must not wait for such a Service. So each Apply may spend only a limited time, its budget, on IPVS
// changes. The remaining changes are left to the next Apply, which follows at once. The VIPs whose changes took the
// least time in the last minute go first. If the times are equal, VIPs that this node is taking over go first. During a
// takeover, the other VIPs have a smaller budget.

const (
	// ipvsBudget is how long one Apply may spend changing IPVS services. If it is too long, a large Service delays the
	// changes of other VIPs. If it is too short, a large change needs many calls of Apply.
	ipvsBudget = 100 * time.Millisecond
	// budgetBesideTakeover is how long one Apply may spend on the IPVS changes of other VIPs while this node is taking
	// over a VIP. It is shorter than ipvsBudget, so that the new VIP is bound soon.
	budgetBesideTakeover = 10 * time.Millisecond
	// maxBudget is the longest time that one Apply may spend changing IPVS services. On a busy node, the function
	// ipvsDeadlines allows more than ipvsBudget, up to this limit.
	maxBudget = time.Second
	// writesPerClockCheck is the number of IPVS writes after which Apply checks again whether its time for IPVS changes
	// is used up. A write takes up to a millisecond.
	writesPerClockCheck = 8
	// writesOfNewService is how many of the first writes for a new virtual service are made before Apply checks whether
	// its time is used up. It is larger than writesPerClockCheck, because these writes are faster, and take effect
	// together (see ipvs.AddsHashedService).
	writesOfNewService = 64
	// usageWindow is how often the IPVS time that each VIP has used (ipvsProgress.timeSpentByVIP) is reset. VIPs that used less
	// time in the window are programmed first.
	usageWindow = time.Minute
)

// ipvsProgress records which IPVS changes are unfinished, and how much of the time budget each VIP has used recently.
type ipvsProgress struct {
	timeSpentByVIP      map[netip.Addr]time.Duration
	windowStart         time.Time               // when spent was last emptied
	incompleteVIPs      map[netip.Addr]bool     // VIPs that cannot be bound yet, because their IPVS services are incomplete
	postponedAt         time.Time               // when the last Apply postponed changes, or zero
	unfinishedFrontends map[model.Frontend]bool // frontends whose IPVS changes were only partly made
	clockReadAt         time.Time               // when isPastDeadline last read the clock
}

// vipChanges are the changed virtual services of one VIP.
type vipChanges struct {
	addr         netip.Addr
	changes      []serviceChange
	isTakeover   bool // true if this node is taking over the VIP and has not bound it yet
	hasClients   bool // true if this node holds the VIP, or serves it for BGP
	backendCount int
}

// groupByVIP groups changes by VIP, and sorts the groups in the order in which to apply them: least IPVS time used
// first, then by sortPriority, then fewest backends.
func (s *applyStep) groupByVIP(changes []serviceChange, have []model.Binding) (out []vipChanges) {
	if now := time.Now(); s.timeSpentByVIP == nil || now.Sub(s.windowStart) >= usageWindow {
		s.timeSpentByVIP = map[netip.Addr]time.Duration{}
		s.windowStart = now
		s.unfinishedFrontends = map[model.Frontend]bool{}
	}

	takeovers, routed := s.vipsToTakeOver(have), model.SetOf(s.want.Routed)
	for _, change := range changes {
		if last := len(out) - 1; last < 0 || out[last].addr != change.frontend.Addr {
			addr := change.frontend.Addr
			hasClients := routed[addr] || model.Binds(s.want.Bindings, addr)
			out = append(out, vipChanges{addr: addr, isTakeover: takeovers[addr], hasClients: hasClients})
		}
		next := &out[len(out)-1]
		next.changes = append(next.changes, change)
		for _, service := range change.want {
			next.backendCount += len(service.Backends)
		}
	}

	slices.SortStableFunc(out, func(a, b vipChanges) int {
		return cmp.Or(cmp.Compare(s.timeSpentByVIP[a.addr], s.timeSpentByVIP[b.addr]),
			cmp.Compare(a.sortPriority(), b.sortPriority()), cmp.Compare(a.backendCount, b.backendCount))
	})
	return out
}

// sortPriority returns the sort key that puts takeovers first, and the VIPs for which this node is only a standby last.
func (c vipChanges) sortPriority() int {
	switch {
	case c.isTakeover:
		return 0
	case c.hasClients:
		return 1
	}
	return 2
}

func anyAddress(netip.Addr) bool { return true }

// vipsToTakeOver returns the VIPs that this Apply is going to bind. It omits a VIP that an earlier Apply failed to bind.
// During a takeover, the other VIPs get less time for their IPVS changes, and a VIP that the kernel rejects forever
// must not slow them down forever.
func (s *applyStep) vipsToTakeOver(have []model.Binding) map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	if s.bindingsUnchanged {
		return out
	}
	there := model.SetOf(have)
	for _, binding := range s.want.Bindings {
		isNew := s.appliedState == nil || !model.Binds(s.appliedState.Bindings, binding.Addr)
		if !there[binding] && (isNew || s.incompleteVIPs[binding.Addr]) {
			out[binding.Addr] = true
		}
	}
	return out
}

// ipvsDeadlines returns when this Apply must stop changing IPVS. The first deadline is for the VIPs that this node is
// taking over, and the second is for the other VIPs.
//
// If the last Apply postponed changes, the budget grows to the time that has passed since that Apply, up to maxBudget.
// IPVS changes thus get half of the total time, so that even a busy node eventually finishes them.
func (s *applyStep) ipvsDeadlines(have []model.Binding) (takeovers, others time.Time) {
	now := time.Now()
	budget := ipvsBudget
	if !s.postponedAt.IsZero() {
		budget = min(max(budget, now.Sub(s.postponedAt)), maxBudget)
	}
	takeovers = now.Add(budget)
	others = now.Add(budget)
	if len(s.vipsToTakeOver(have)) > 0 {
		others = now.Add(budgetBesideTakeover)
	}
	return takeovers, others
}

// splitRemovals returns the removals of virtual services and the other changes. A removal takes only one write, so it
// is made even if this Apply has no time left for IPVS changes.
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
func (s *applyStep) applyVIPChanges(vip vipChanges, until time.Time) map[model.Frontend][]model.VirtualService {
	unfinished := map[model.Frontend][]model.VirtualService{}
	var tried []ipvs.Change
	var failures []error
	for _, change := range markedFirst(vip.changes) {
		if s.isPastDeadline(until) {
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
		s.timeSpentByVIP[vip.addr] += time.Since(started)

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

// markedFirst puts the changes of virtual services with a firewall mark before the others. While such a service is missing,
// IPVS gives the marked packets to the service with the VIP's address. That service would hide the client's IP.
func markedFirst(changes []serviceChange) []serviceChange {
	slices.SortStableFunc(changes, func(a, b serviceChange) int { return cmp.Compare(min(b.frontend.Mark, 1), min(a.frontend.Mark, 1)) })
	return changes
}

// isPastDeadline reports whether the deadline until is set and has passed. Once it has passed, isPastDeadline no longer reads the
// clock, because it may still be called for thousands of VIPs.
func (d *ipvsProgress) isPastDeadline(until time.Time) bool {
	if d.clockReadAt.Before(until) {
		d.clockReadAt = time.Now()
	}
	return !until.IsZero() && !d.clockReadAt.Before(until)
}

// writeIPVS applies changes until the deadline has passed, and returns how many of them it attempted.
func (s *applyStep) writeIPVS(changes []ipvs.Change, until time.Time) (tried int, err error) {
	if slices.ContainsFunc(changes, removesBackends) {
		// Set the sysctl expire_nodest_conn, so that the kernel ends the connections of deleted backends. syncIPVS does
		// that only if the plan has changed, but a repair can also delete backends.
		s.enableConnExpiry(expireConnsDuration)
	}

	for tried < len(changes) {
		chunk := nextWriteBatch(changes[tried:])
		made, failure := s.kernel.IPVS.Apply(chunk)
		s.outcome.Writes += made
		tried += len(chunk)
		err = errors.Join(err, failure)
		if failure != nil && made == 0 {
			// The virtual service could not be added, so skip its backends, which would fail too.
			return len(changes), err
		}
		if s.isPastDeadline(until) {
			break
		}
	}
	return tried, err
}

func removesBackends(c ipvs.Change) bool {
	return c.Op == ipvs.DeleteBackend || c.Op == ipvs.DeleteService
}

// nextWriteBatch returns the changes to make before the next check of the clock.
func nextWriteBatch(changes []ipvs.Change) []ipvs.Change {
	size := writesPerClockCheck
	if ipvs.AddsHashedService(changes) {
		size = writesOfNewService
	}
	return changes[:min(size, len(changes))]
}

// postponeChanges returns a copy of vip in which each unfinished virtual service has its current state in the kernel.
// It marks the VIP as waiting, which keeps it from being bound, if such a service has too few backends so far.
func (s *applyStep) postponeChanges(vip *model.VIP, unfinished map[model.Frontend][]model.VirtualService) *model.VIP {
	var services []model.VirtualService
	for _, service := range vip.VirtualServices {
		current, postponed := unfinished[service.Frontend]
		if !postponed {
			services = append(services, service)
			continue
		}
		services = append(services, current...)
		if !hasEnoughBackends(current, service) {
			s.incompleteVIPs[service.Addr] = true
		}
	}
	return vip.WithVirtualServices(services)
}

// hasEnoughBackends reports whether a virtual service is complete enough for its VIP to be bound: it exists in the kernel, and
// at least half of the wanted backends with a non-zero weight already take connections.
func hasEnoughBackends(current []model.VirtualService, want model.VirtualService) bool {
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

// markSet is the set of firewall marks (fwmark) of Fairlead's virtual services. It is used to distinguish these services
// from those of other programs with similar marks, for example when a speaker and fairlead-lb share a host. A frontend
// has a pair of marks that differ in the last bit. The set stores only one mark of each pair, the one that the method
// Mark.Outside returns.
type markSet map[model.Mark]bool

func newMarkSet(list ...model.Mark) markSet {
	m := markSet{}
	for _, mark := range list {
		m[mark.Outside()] = true
	}
	return m
}

func (m markSet) addFromServices(services []model.VirtualService) {
	for _, service := range services {
		if service.Mark != 0 {
			m[service.Mark.Outside()] = true
		}
	}
}

// filterOwnServices removes other programs' fwmark services from a list that was read from the kernel. A service belongs
// to another program if its mark is not in m and it still has the unspecified address, which means that the function
// ipvs.Named found no wanted frontend with that mark.
func (m markSet) filterOwnServices(have []model.VirtualService) []model.VirtualService {
	return slices.DeleteFunc(have, func(service model.VirtualService) bool {
		return service.Mark != 0 && service.Addr.IsUnspecified() && !m[service.Mark.Outside()]
	})
}
