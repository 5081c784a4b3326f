package datapath

import (
	"cmp"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// With direct server return (DSR), a backend node gets packets that still have the VIP as destination, and
// answers the client directly. So it needs the VIP as a local address, on a dummy device that answers no ARP or
// NDP.

// addDSRAddresses adds the VIPs of new DSR backends before this node, as the old holder, unbinds them. The node
// then accepts the packets from the next holder without a gap. A VIP that is new to the nftables table waits,
// because all ports of the node would be open at its address.
func (s *step) addDSRAddresses() {
	if s.applied == nil {
		return
	}
	have := s.applied.VIPs.DSRBackends()
	want := slices.DeleteFunc(s.want.VIPs.DSRBackends(), func(b model.DSRBackend) bool { return s.table.VIPs.Find(b.Addr) == nil })
	if len(want) > 0 && !slices.Equal(have, want) {
		s.setDSRAddresses(append(have, want...))
	}
}

// syncDSRAddresses makes the node the DSR backend of exactly the wanted VIPs. Call it after the held VIPs are
// bound.
func (s *step) syncDSRAddresses() {
	want := s.want.VIPs.DSRBackends()
	if s.cache[LayerAddresses] != cacheValid || !slices.Equal(s.applied.VIPs.DSRBackends(), want) {
		s.setDSRAddresses(want)
	}
}

func (s *step) setDSRAddresses(backends []model.DSRBackend) {
	made, err := s.kernel.Addresses.ConfigureDSR(backends)
	s.outcome.Writes += made
	works := func(r model.DSRBackend) bool { return model.FailureOf(err, r.Addr) == nil }
	if slices.ContainsFunc(backends, works) {
		err = cmp.Or(s.setDSRSysctls(), err)
	}
	if err != nil {
		s.failDSRBackends(backends, err)
	}
}

func (s *step) setDSRSysctls() error {
	changed, err := s.kernel.Sysctls.ConfigureDSR()
	s.outcome.Writes += len(changed)
	return err
}

func (s *step) failDSRBackends(backends []model.DSRBackend, err error) {
	s.vipErrs = append(s.vipErrs, err)
	s.Invalidate(LayerAddresses)
	for _, backend := range backends {
		if err := model.FailureOf(err, backend.Addr); err != nil {
			s.outcome.Failed[backend.Addr] = err
		}
	}
}
