package datapath

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// A connection continues through another node only if that node chooses the same backend. All nodes therefore keep the
// backends of mh in ascending order (ipvs/order.go). That is a separate step after syncIPVS, because no change of the
// backends may wait for it, and because it needs the opposite value of expire_nodest_conn.

const (
	// expiryDuration is how long the kernel may need to end the connections of a deleted backend. It does so in a work
	// queue, which cannot be observed, and which ends the connections of every backend that is missing at that moment.
	expiryDuration = 250 * time.Millisecond
	// sortPause limits how often a virtual service is sorted while it grows, because sorting drops a few packets.
	sortPause = time.Second
	// sortBudget is how long one Apply may spend sorting. The next Apply continues at once.
	sortBudget = 50 * time.Millisecond
)

// backendOrder records the virtual services whose backends may be out of order.
type backendOrder struct {
	dueAt    map[model.Frontend]time.Time // when each of these services may be sorted
	sortedAt map[model.Frontend]time.Time // when backends were last moved, if that was within sortPause
	// expiryEndsAt is when the kernel has surely ended the connections of the deleted backends.
	expiryEndsAt time.Time
	// expiryRequested is true from enableConnExpiry until the deletions that follow it have been made.
	expiryRequested bool
	// expirySuspended is true while expire_nodest_conn is 0 only for sorting. sysctlMu guards it.
	expirySuspended bool
}

// needsSortedBackends reports whether the order of a virtual service's backends decides if connections survive a move.
//
// With persistence, a client that connects while its backend is being moved would lose that backend for good. With the
// tunnels of externalTrafficPolicy Local, each node has other backends anyway.
func needsSortedBackends(vip *model.VIP, service model.VirtualService) bool {
	isLocalTunnels := service.Mark.IsOutside() && vip.IsLocalPort(service.ByAddress())
	if service.Scheduler.Name != model.Maglev.Name || service.Persistence > 0 || isLocalTunnels {
		return false
	}

	serving, skipsNAT := 0, false
	for _, b := range service.Backends {
		serving += int(min(b.Weight, 1))
		skipsNAT = skipsNAT || b.Forwarding != model.Masquerade
	}
	backendSeesVIP := func(snat model.SNAT) bool {
		return snat.Source == model.FromVIP && slices.ContainsFunc(service.Backends, func(b model.Backend) bool {
			return b.Addr.Addr() == snat.Backend.Addr()
		})
	}
	return serving > 1 && (skipsNAT || slices.ContainsFunc(vip.SNATs, backendSeesVIP))
}

// addsBackend reports whether a change adds a backend to an existing virtual service.
func (c serviceChange) addsBackend() bool {
	for have := range model.Pairs(c.have[0].Backends, c.want[0].Backends, model.Backend.Compare) {
		if len(have) == 0 {
			return true
		}
	}
	return false
}

// queueUnsortedServices records the virtual services that this Apply may have put out of order, or whose order is unknown.
func (s *applyStep) queueUnsortedServices() {
	order := &s.backendOrder
	maps.DeleteFunc(order.sortedAt, func(_ model.Frontend, at time.Time) bool { return time.Since(at) >= sortPause })

	var before model.VIPs
	isKnown := s.cacheValidity[LayerIPVS] == cacheValid
	if isKnown {
		before = s.appliedState.VIPs
	}
	for _, c := range diffVirtualServices(before, s.want.VIPs) {
		addr := c.frontend.Addr
		if len(c.want) == 0 || !needsSortedBackends(s.want.VIPs.Find(addr), c.want[0]) {
			delete(order.dueAt, c.frontend)
			continue
		}
		staysSorted := len(c.have) == 0 || (needsSortedBackends(before.Find(addr), c.have[0]) && !c.addsBackend())
		if !isKnown || !staysSorted {
			order.dueAt[c.frontend] = order.sortedAt[c.frontend].Add(sortPause)
		}
	}
}

// sortBackends moves the misplaced backends, as far as that is safe and the time allows. During a takeover it sorts
// only the VIPs that arrive, because their connections are about to be hashed again.
func (s *applyStep) sortBackends(bound []model.Binding) {
	if !s.holdersKnown {
		return
	}
	s.sysctlMu.Lock()
	defer s.sysctlMu.Unlock()

	order, now := &s.backendOrder, time.Now()
	if order.expiryRequested {
		order.expiryRequested, order.expiryEndsAt = false, now.Add(expiryDuration)
	}
	s.queueUnsortedServices()
	var takeovers map[netip.Addr]bool
	if len(order.dueAt) > 0 {
		takeovers = s.vipsToTakeOver(bound)
	}

	for _, f := range slices.SortedFunc(maps.Keys(order.dueAt), model.Frontend.Compare) {
		isDue := !now.Before(order.dueAt[f])
		if len(takeovers) > 0 {
			isDue = takeovers[f.Addr] && !now.Before(order.expiryEndsAt)
		}
		if !isDue || slices.Contains(s.postponedVIPs, f.Addr) {
			s.requestReapplyAt(order.dueAt[f])
			continue
		}

		isDone, err := s.sortService(f, now.Add(sortBudget))
		if err != nil {
			s.vipErrs = append(s.vipErrs, fmt.Errorf("sort the IPVS backends of VIP %s: %w", f.Addr, err))
			s.Invalidate(LayerIPVS) // a backend may be missing
		} else if !isDone {
			s.requestReapplyAt(order.expiryEndsAt)
			return
		}
		delete(order.dueAt, f)
	}

	if order.expirySuspended {
		order.expirySuspended = false
		if err := s.kernel.Sysctls.KeepConnections(false); err != nil {
			s.errs = append(s.errs, err)
		}
	}
}

// sortService moves the misplaced backends of one virtual service until a deadline. The caller holds sysctlMu.
func (s *applyStep) sortService(f model.Frontend, until time.Time) (isDone bool, err error) {
	if time.Now().After(until) {
		return false, nil
	}
	added, err := s.kernel.IPVS.BackendsAsAdded(f)
	if err != nil {
		return false, err
	}

	order := &s.backendOrder
	for i, changes := range ipvs.Reinsertions(f, added) {
		isOutOfTime := i > 0 && time.Now().After(until)
		if isOutOfTime || time.Now().Before(order.expiryEndsAt) {
			return false, nil
		}

		wasOn, err := s.kernel.Sysctls.SuspendConnExpiry()
		if errors.Is(err, errors.ErrUnsupported) {
			return true, nil
		} else if err != nil {
			return false, err
		}
		order.expirySuspended = order.expirySuspended || wasOn
		if wasOn && !s.ownsAllIPVSServices.Load() {
			// Another program, such as kube-proxy, may just have deleted a backend.
			order.expiryEndsAt = time.Now().Add(expiryDuration)
			return false, nil
		}

		if err := s.kernel.IPVS.ApplyAtOnce(changes); err != nil {
			return false, err
		}
		s.outcome.Writes += len(changes)
		order.sortedAt[f] = time.Now()
	}
	return true, nil
}
