package datapath

import "github.com/fairlead/fairlead/pkg/model"

// requiredFeatures returns the kernel features that this Apply turns on. fairlead-lb gets only those that its VIPs need. A
// cluster node forwards packets and uses conntrack anyway, so it gets all features and is ready for any Service. The
// exception is IPv6 forwarding, which is on only with an IPv6 VIP or an isolated datapath, because the node may not be
// an IPv6 router.
func (s *applyStep) requiredFeatures() model.Needs {
	if s.kernel.Standalone {
		return s.requestedState.StandaloneNeeds()
	}
	needs := model.AllNeeds()
	needs.Forward6 = s.kernel.Isolated || s.requestedState.VIPs.HasIPv6()
	return needs
}

// limitToRequiredFeatures restricts the sysctls and nftables rules to the features that requiredFeatures returns.
func (s *applyStep) limitToRequiredFeatures() {
	needs := s.requiredFeatures()
	s.want.Plain = !needs.Conntrack
	if s.enabledFeatures != nil && *s.enabledFeatures == needs {
		return
	}
	s.enabledFeatures = &needs
	// The needed features have changed, so make this Apply set the sysctls again. Use cacheUnknown, because with
	// cacheStale the writes would be reported as repairs of another program's changes.
	s.cacheValidity[LayerSysctls] = cacheUnknown
	s.sysctlMu.Lock()
	defer s.sysctlMu.Unlock()
	s.kernel.Sysctls.LimitTo(needs)
}
