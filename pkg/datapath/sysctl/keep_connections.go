package sysctl

import "errors"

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

// SuspendConnExpiry is like KeepConnections(true), but also overrides another program, and reports whether the sysctl was 1.
// It returns errors.ErrUnsupported where KeepConnections does nothing.
func (s *Sysctls) SuspendConnExpiry() (wasOn bool, err error) {
	if s.Side != "" || !s.isWritable(expireConnections) {
		return false, errors.ErrUnsupported
	}
	s.keepsConnections = true
	return s.set(keepConnections)
}
