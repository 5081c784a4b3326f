package datapath

import "github.com/fairlead/fairlead/pkg/model"

// wantedNeeds returns the kernel features that this Apply turns on. fairlead-lb gets only those that its VIPs need. A
// cluster node forwards packets and uses conntrack anyway, so it gets all features and is ready for any Service. The
// exception is IPv6 forwarding, which is on only with an IPv6 VIP or an isolated datapath, because the node may not be
// an IPv6 router.
func (s *step) wantedNeeds() model.Needs {
	if s.kernel.Standalone {
		return s.requested.StandaloneNeeds()
	}
	needs := model.AllNeeds()
	needs.Forward6 = s.kernel.Isolated || s.requested.VIPs.HasIPv6()
	return needs
}

// limitToNeeds restricts the sysctls and nftables rules to the features that wantedNeeds returns.
func (s *step) limitToNeeds() {
	needs := s.wantedNeeds()
	s.want.Plain = !needs.Conntrack
	if s.needs != nil && *s.needs == needs {
		return
	}
	s.needs = &needs
	// The needed features have changed, so make this Apply set the sysctls again. Use cacheUnknown, because with
	// cacheStale the writes would be reported as repairs of another program's changes.
	s.cache[LayerSysctls] = cacheUnknown
	s.sysctls.Lock()
	defer s.sysctls.Unlock()
	s.kernel.Sysctls.LimitTo(needs)
}
