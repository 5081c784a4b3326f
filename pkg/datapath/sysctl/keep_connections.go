package sysctl

// KeepConnections sets whether IPVS keeps the connections of a removed backend (expire_nodest_conn=0), so that they
// continue if the backend is added again. After a call with keep set to true, Apply no longer corrects this sysctl, so
// another program that uses IPVS can override it. KeepConnections does nothing if the sysctl is read-only, or for an
// isolated datapath.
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
