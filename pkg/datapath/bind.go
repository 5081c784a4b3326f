package datapath

import (
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/model"
)

// readBoundVIPs lists the VIPs that are bound to interfaces. Listing thousands of addresses is slow, so it returns the
// cached list if the wanted bindings are unchanged, all of them were bound, and the cache is valid. If a VIP
// disappears, Refresh or a netlink event invalidates the cache.
func (s *step) readBoundVIPs() ([]model.Binding, error) {
	s.mu.Lock()
	bound := s.bound
	s.mu.Unlock()
	s.bindingsUnchanged = s.synced && s.cache[LayerAddresses] == cacheValid &&
		slices.Equal(s.want.Bindings, s.applied.Bindings) &&
		len(bound) == len(s.want.Bindings)
	if s.bindingsUnchanged {
		return bound, nil
	}
	have, err := s.kernel.Addresses.Bound()
	if err != nil {
		s.Invalidate(LayerAddresses)
	}
	return have, err
}

// unbindUnwantedVIPs stops the announcements of unwanted VIPs, and then unbinds the VIPs.
func (s *step) unbindUnwantedVIPs(have []model.Binding) {
	if s.bindingsUnchanged {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	staying := intersect(s.want.Bindings, have)
	s.kernel.Announcer.Set(staying)
	if !s.synced {
		return
	}
	s.bound = staying
	_, unbind := netif.Diff(s.want.Bindings, have, s.owned)
	failed := s.kernel.Addresses.Unbind(unbind)
	for addr, err := range failed {
		s.vipErrs = append(s.vipErrs, err)
		s.Invalidate(LayerAddresses)
		s.outcome.Failed[addr] = err
	}
	s.outcome.Writes += len(unbind) - len(failed)
	s.kernel.Announcer.Ask(
		slices.DeleteFunc(unbind, func(b model.Binding) bool { return failed[b.Addr] != nil }),
	)
}

// boundAtOnce is how many VIPs are bound in one batch before they are announced. The mutex Datapath.mu is held during a
// batch, so the value also limits how long Refresh has to wait before it can extend the address lifetimes.
const boundAtOnce = 64

// bindAndAnnounceVIPs binds and announces the wanted VIPs. It skips VIPs whose nftables rules or IPVS services have
// failed or are incomplete.
func (s *step) bindAndAnnounceVIPs(have []model.Binding) {
	if s.bindingsUnchanged {
		return
	}
	there := model.SetOf(have)
	bound := intersect(s.want.Bindings, have)
	missing := slices.DeleteFunc(slices.Clone(s.want.Bindings), func(b model.Binding) bool {
		return there[b] || s.outcome.Failed[b.Addr] != nil || s.waiting[b.Addr]
	})
	for chunk := range slices.Chunk(missing, boundAtOnce) {
		bound = s.bindChunk(bound, chunk)
		s.kernel.Announcer.Set(bound)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bound = intersect(s.want.Bindings, bound) // restores the order of want.Bindings
	s.outcome.Bound = s.bound
	s.kernel.Announcer.Set(s.bound)
}

// bindChunk binds the missing VIPs and returns all bound VIPs.
func (s *step) bindChunk(bound, missing []model.Binding) []model.Binding {
	s.mu.Lock()
	defer s.mu.Unlock()
	lifetime := s.lifetime()
	if lifetime <= 0 {
		// The time for which the election allows this node to announce VIPs (AnnounceUntil) has passed, so bind
		// nothing. The next plan will not contain these VIPs.
		return bound
	}
	if taken := s.lastHoldersOfSNATVIPs(missing); len(taken) > 0 {
		if err := s.kernel.Table.RecordTakeovers(taken); err != nil {
			s.errs = append(s.errs, err)
		}
	}
	failed := s.kernel.Addresses.Bind(missing, lifetime)
	for _, binding := range missing {
		if err := failed[binding.Addr]; err != nil {
			s.vipErrs = append(s.vipErrs, err)
			s.Invalidate(LayerAddresses)
			s.outcome.Failed[binding.Addr] = err
			continue
		}
		s.outcome.Writes++
		s.reportAddressRepair(binding)
		bound = append(bound, binding)
		s.stale.Bound = append(s.stale.Bound, binding.Addr)
	}
	s.bound = bound
	return bound
}

// queueReturnedVIPs makes the next FlushLocalConnections delete the stale conntrack entries of the VIPs that Refresh
// has bound again (restored). Connections that began while a VIP was missing have conntrack entries without SNAT, and
// would hang. If Refresh ran after the address lifetimes had ended, the VIPs whose lifetimes it extended (prolonged)
// are included too, because they may have been missing for a moment. The caller holds mu.
func (d *Datapath) queueReturnedVIPs(prolonged, restored []model.Binding) {
	if late := !d.livesUntil.IsZero() && time.Now().After(d.livesUntil); late {
		restored = slices.Concat(restored, prolonged)
	}
	for _, binding := range restored {
		d.stale.Bound = append(d.stale.Bound, binding.Addr)
	}
}

// lastHoldersOfSNATVIPs returns, by VIP, the addresses of the nodes that held the VIP before this node. It includes
// only VIPs that are the SNAT source address of connections to backends.
func (s *step) lastHoldersOfSNATVIPs(bindings []model.Binding) map[netip.Addr][]netip.Addr {
	taken := map[netip.Addr][]netip.Addr{}
	seesVIP := func(t model.SNAT) bool { return t.Source == model.FromVIP }
	for _, binding := range bindings {
		if vip := s.want.VIPs.Find(binding.Addr); vip != nil && slices.ContainsFunc(vip.SNATs, seesVIP) {
			if holders := s.lastHolders(binding.Addr); len(holders) > 0 {
				taken[binding.Addr] = holders
			}
		}
	}
	return taken
}

// reportAlreadyBound sets Outcome.Bound to the wanted VIPs that were bound before this Apply. It is called after a
// failed write of the nftables table, because these VIPs stay announced despite the failure.
func (s *step) reportAlreadyBound(have []model.Binding) {
	s.outcome.Bound = intersect(s.want.Bindings, have)
}

// intersect returns the bindings of want that are also in have, in the order of want.
func intersect(want, have []model.Binding) []model.Binding {
	out := slices.Clone(want)
	if slices.Equal(want, have) { // fast path for the usual case in Refresh
		return out
	}
	there := model.SetOf(have)
	return slices.DeleteFunc(out, func(b model.Binding) bool { return !there[b] })
}
