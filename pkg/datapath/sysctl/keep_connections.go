package sysctl

// KeepConnections says whether IPVS keeps the connections of a removed backend. They go on when the backend returns.
// Meanwhile Apply leaves the sysctl alone, so another user of IPVS has the last word. KeepConnections does nothing
// if the sysctl is read-only, or for an isolated datapath.
func (s *Sysctls) KeepConnections(keep bool) error {
	if keep == s.keepsConnections || s.Side != "" || !s.isWritable(expireConnections) {
		return nil
	}
	s.keepsConnections = keep
	want := expireConnections
	if keep {
		want = keepConnections
	}
	_, err := s.set(want)
	return err
}
