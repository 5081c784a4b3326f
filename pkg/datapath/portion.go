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

// A Service with many ports and pods keeps IPVS busy for seconds, and perhaps all the time: 10 ports
// with 1,000 pods that change every 15 s are more than 1,000 writes a second, and for each write
// the scheduler mh computes its table again. Other VIPs must not wait. So one Apply changes IPVS
// for a limited time, and the next Apply follows at once. The VIPs that took the least time in the last
// minute go first, and of these the VIPs that wait to be bound. While a VIP waits, the others have
// even less time.

const (
	// portionTime is how long one Apply changes IPVS services.
	portionTime = 100 * time.Millisecond
	// portionBeside replaces portionTime for other VIPs while a VIP waits to be bound.
	portionBeside = 10 * time.Millisecond
	// longestPortion limits the portion on a node that is too busy for portionTime.
	longestPortion = time.Second
	// writesPerLook is the number of writes between two looks at the clock. A write takes up to a
	// millisecond.
	writesPerLook = 8
	// spentFor is how long the time that VIPs took counts.
	spentFor = time.Minute
)

// progress records how far the changes of IPVS are, and which VIPs took the time lately.
type progress struct {
	spent   map[netip.Addr]time.Duration
	since   time.Time               // when spent was last emptied
	waiting map[netip.Addr]bool     // VIPs that cannot be bound yet, because they lack IPVS services
	stopped time.Time               // when the last Apply postponed changes, or zero
	begun   map[model.Frontend]bool // frontends whose changes are made in part
}

// vipChanges are the changed servers of one VIP.
type vipChanges struct {
	addr     netip.Addr
	changes  []serverChange
	takeover bool // the VIP waits to be bound
	backends int
}

// byVIP groups changes by VIP, in the order in which IPVS gets them.
func (s *step) byVIP(changes []serverChange, have []model.Binding) (out []vipChanges) {
	if now := time.Now(); s.spent == nil || now.Sub(s.since) >= spentFor {
		s.spent, s.since, s.begun = map[netip.Addr]time.Duration{}, now, map[model.Frontend]bool{}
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
		for _, server := range change.want {
			next.backends += len(server.Backends)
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

// takeovers returns the VIPs that this Apply is going to bind. A VIP that the kernel refused to
// bind is no takeover, because it may be refused forever.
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

// applyServers changes the IPVS services to the wanted services, as far as the time allows.
func (s *step) applyServers(have []model.Binding) {
	changes, err := s.serverChanges()
	if err != nil {
		s.errs = append(s.errs, err)
		for _, addr := range append(s.want.VIPs.Addrs(), s.obsolete...) {
			s.outcome.Failed[addr] = err
		}
		return
	}
	removed, rest := separate(changes)
	for _, vip := range s.byVIP(removed, have) {
		s.applyVIP(vip, time.Time{})
	}
	untilTakeovers, untilOthers := s.portions(have)
	turns := s.byVIP(rest, have)
	s.waiting, s.stopped = map[netip.Addr]bool{}, time.Time{}
	var postponed model.VIPs
	for _, vip := range turns {
		until := untilOthers
		if !s.settled { // nothing waits before the node has joined the election
			until = time.Time{}
		} else if vip.takeover {
			until = untilTakeovers
		}
		if left := s.applyVIP(vip, until); len(left) > 0 {
			postponed = append(postponed, s.postpone(s.want.VIPs.Find(vip.addr), left))
		}
	}
	s.want.VIPs = s.want.VIPs.With(postponed...)
	s.excludeRefused()
}

// portions returns when this Apply stops to change the services of takeovers and of other VIPs. If
// the last Apply postponed changes, IPVS gets half of the time since then, so that even a busy node
// comes to an end.
func (s *step) portions(have []model.Binding) (takeovers, others time.Time) {
	now, portion := time.Now(), portionTime
	if !s.stopped.IsZero() {
		portion = min(max(portion, now.Sub(s.stopped)), longestPortion)
	}
	takeovers, others = now.Add(portion), now.Add(portion)
	if len(s.takeovers(have)) > 0 {
		others = now.Add(portionBeside)
	}
	return takeovers, others
}

// separate returns the removed servers and the rest. No time limit may postpone a removal, which
// takes one write.
func separate(changes []serverChange) (removed, rest []serverChange) {
	for _, change := range changes {
		if len(change.want) == 0 {
			removed = append(removed, change)
		} else {
			rest = append(rest, change)
		}
	}
	return removed, rest
}

// applyVIP changes the servers of a VIP until a time, or to the end if the time is zero. It returns
// the frontends without all changes, with their servers in the kernel.
func (s *step) applyVIP(vip vipChanges, until time.Time) map[model.Frontend][]model.VirtualService {
	started := time.Now()
	left := map[model.Frontend][]model.VirtualService{}
	var tried []ipvs.Change
	var failures []error
	for _, change := range vip.changes {
		if isOver(until) {
			left[change.frontend] = change.have
			continue
		}
		todo, err := s.writesFor(&change)
		if err != nil {
			s.errs, s.outcome.Failed[vip.addr] = append(s.errs, err), err
			return nil
		}
		done, err := s.writeServers(todo, until)
		tried, failures = append(tried, todo...), append(failures, err)
		s.begun[change.frontend] = done < len(todo)
		if s.begun[change.frontend] {
			left[change.frontend] = ipvs.After(change.have, todo[:done])
		}
	}
	if err := errors.Join(failures...); err != nil {
		s.refuseServers(vip.addr, tried, err)
	}
	s.spent[vip.addr] += time.Since(started)
	return left
}

func isOver(until time.Time) bool { return !until.IsZero() && !time.Now().Before(until) }

// writeServers makes changes until a time, and returns how many it tried.
func (s *step) writeServers(changes []ipvs.Change, until time.Time) (tried int, err error) {
	for chunk := range slices.Chunk(changes, writesPerLook) {
		made, failure := s.kernel.IPVS.Apply(chunk)
		s.outcome.Writes += made
		tried, err = tried+len(chunk), errors.Join(err, failure)
		if failure != nil && made == 0 {
			return len(changes), err // the server could not be added, so its backends cannot either
		}
		if isOver(until) {
			break
		}
	}
	return tried, err
}

// postpone returns a VIP with some servers as they are in the kernel. The next Apply follows at once.
func (s *step) postpone(vip *model.VIP, left map[model.Frontend][]model.VirtualService) *model.VIP {
	var servers []model.VirtualService
	for _, server := range vip.VirtualServices {
		current, postponed := left[server.Frontend]
		if !postponed {
			servers = append(servers, server)
			continue
		}
		servers = append(servers, current...)
		if !canServe(current, server) {
			s.waiting[server.Addr] = true
		}
	}
	s.stopped = time.Now()
	s.reapplyAt(s.stopped)
	return vip.WithVirtualServices(servers)
}

// canServe reports whether a VIP may be bound with the current server of a frontend: most of the
// wanted backends take connections already.
func canServe(current []model.VirtualService, want model.VirtualService) bool {
	serving := map[netip.AddrPort]bool{}
	for _, server := range current {
		for _, b := range server.Backends {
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
