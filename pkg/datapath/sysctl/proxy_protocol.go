package sysctl

// ConfigureRelay sets the sysctl for the relay of the PROXY protocol, and returns the changes like Apply. All its
// connections to a frontend have the same two addresses. A closed one would keep its port for a minute, which
// allows 470 connections a second. The host of an isolated datapath has no use for a relay.
func (s *Sysctls) ConfigureRelay() (changed []string, err error) {
	if s.Side != "" {
		return nil, nil
	}
	return s.setAll([]setting{reuseTimeWait})
}
