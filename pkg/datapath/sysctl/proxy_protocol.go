package sysctl

// ConfigureRelay sets tcp_tw_reuse for the PROXY protocol relay, and returns the changes like Apply. All of the relay's
// connections to one frontend have the same source and destination address. Without the sysctl, each closed connection
// would block its source port for a minute, which allows only 470 connections a second. An isolated datapath does not
// use the relay, so nothing is set for it.
func (s *Sysctls) ConfigureRelay() (changed []string, err error) {
	if s.Side != "" {
		return nil, nil
	}
	return s.setAll([]setting{reuseTimeWait})
}
