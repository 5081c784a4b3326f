package datapath

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// With direct server return (DSR), a backend node gets packets that still have the VIP as destination, and
// answers the client directly. So it needs the VIP as a local address, on a dummy device that answers no ARP or
// NDP.

// addDSRAddresses adds the VIPs for which this node becomes a DSR backend to the dummy device. It runs before this node
// unbinds the VIPs that it no longer holds, so that the node accepts packets from the next holder without a gap. A VIP
// that is not in the nftables table yet is left for syncDSRAddresses, because without the table's rules all ports of
// the node would be reachable at that address.
func (s *applyStep) addDSRAddresses() {
	if s.appliedState == nil {
		return
	}
	have := s.dsrAddresses
	want := slices.DeleteFunc(s.want.VIPs.DSRBackends(), func(b model.DSRBackend) bool { return s.tableContent.VIPs.Find(b.Addr) == nil })
	had := model.SetOf(have)
	if slices.ContainsFunc(want, func(b model.DSRBackend) bool { return !had[b] }) {
		s.setDSRAddresses(slices.Concat(have, want))
	}
}

// syncDSRAddresses puts exactly the VIPs for which this node is a DSR backend on the dummy device. Call it after the
// held VIPs are bound.
//
// A holder has its VIP on the dummy device only from the start of a transfer. Otherwise the VIP would stay local after
// its lifetime, and the chain ndp-fence would let the node of a frozen speaker answer NDP.
func (s *applyStep) syncDSRAddresses() {
	want := s.want.VIPs.DSRBackends()
	for _, backend := range s.dsrAddresses {
		if s.keepsDSRUntilBound(backend) {
			want = append(want, backend)
		}
	}
	want = s.withRoutedDSRBackends(want)
	if s.cacheValidity[LayerAddresses] != cacheValid || !slices.Equal(s.dsrAddresses, want) {
		s.setDSRAddresses(want)
	}
}

// withRoutedDSRBackends adds the VIPs that this node serves for BGP, and of which it is a DSR backend. Their routed addresses
// expire without a speaker, while the other announcers go on forwarding packets to this node.
func (s *applyStep) withRoutedDSRBackends(backends []model.DSRBackend) []model.DSRBackend {
	has := model.SetOf(model.Map(backends, func(b model.DSRBackend) netip.Addr { return b.Addr }))
	routed, _ := s.currentRoutedVIPs()
	for _, addr := range routed {
		vip := s.want.VIPs.Find(addr)
		if vip == nil || !vip.HasOwnDSRBackend {
			continue
		}
		if !has[addr] && !model.Binds(s.want.Bindings, addr) {
			backends = append(backends, model.DSRBackend{Frontend: model.Frontend{Addr: addr}})
		}
	}
	return backends
}

// keepsDSRUntilBound reports whether a VIP must stay on the dummy device for DSR although the plan no longer puts it there.
// That is the case if this node is to hold the VIP or announce it by BGP, but has not bound the VIP yet, for example
// because this Apply ran out of time for IPVS changes. The previous holder still forwards packets to this node. Without
// the address, the node would send them back, and they would circle until their TTL expires. A VIP that the node serves only
// for BGP is never bound, so its address stays (see withRoutedDSRBackends).
func (s *applyStep) keepsDSRUntilBound(backend model.DSRBackend) bool {
	vip := s.want.VIPs.Find(backend.Addr)
	if vip == nil || !vip.HasOwnDSRBackend || len(vip.DSRBackends) > 0 {
		return false
	}
	return !model.Binds(s.outcome.Bound, vip.Addr)
}

func (s *applyStep) setDSRAddresses(backends []model.DSRBackend) {
	made, err := s.kernel.Addresses.ConfigureDSR(backends)
	s.dsrAddresses = backends
	s.outcome.Writes += made
	works := func(r model.DSRBackend) bool { return model.FailureOf(err, r.Addr) == nil }
	if slices.ContainsFunc(backends, works) {
		err = cmp.Or(s.setDSRSysctls(), err)
	}
	if err != nil {
		s.failDSRBackends(backends, err)
	}
}

func (s *applyStep) setDSRSysctls() error {
	changed, err := s.kernel.Sysctls.ConfigureDSR()
	s.outcome.Writes += len(changed)
	return err
}

func (s *applyStep) failDSRBackends(backends []model.DSRBackend, err error) {
	s.vipErrs = append(s.vipErrs, err)
	s.Invalidate(LayerAddresses)
	for _, backend := range backends {
		if err := model.FailureOf(err, backend.Addr); err != nil {
			s.outcome.Failed[backend.Addr] = err
		}
	}
}
