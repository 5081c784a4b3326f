package datapath

// prepareRelay sets the sysctl that the relay needs, once a VIP needs the relay. Without the sysctl the relay
// only takes fewer connections a second, so a failure concerns no VIP.
func (s *step) prepareRelay() {
	if !s.want.UsesRelay || s.reusesPorts && s.trust[LayerSysctls] == trusted {
		return
	}
	changed, err := s.kernel.Sysctls.ConfigureRelay()
	s.outcome.Writes += len(changed)
	s.reusesPorts = true
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
	}
}
