package datapath

import "github.com/fairlead/fairlead/pkg/model"

// wantedNeeds returns the features of the kernel that this Apply provides. A node of a cluster forwards and tracks
// connections anyway, and is ready for any Service. But it may not be a router for IPv6.
func (s *step) wantedNeeds() model.Needs {
	if s.kernel.Standalone {
		return s.requested.StandaloneNeeds()
	}
	needs := model.AllNeeds()
	needs.Forward6 = s.kernel.Isolated || s.requested.VIPs.HasIPv6()
	return needs
}

// limitToNeeds keeps the sysctls and rules that no VIP needs out of the kernel.
func (s *step) limitToNeeds() {
	needs := s.wantedNeeds()
	s.want.Plain = !needs.Conntrack
	if s.needs != nil && *s.needs == needs {
		return
	}
	s.needs = &needs
	s.cache[LayerSysctls] = cacheUnknown // so the new values count as no repair
	s.sysctls.Lock()
	defer s.sysctls.Unlock()
	s.kernel.Sysctls.LimitTo(needs)
}
