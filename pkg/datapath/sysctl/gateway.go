package sysctl

// ConfigureGateways lets the reverse path filter of some interfaces see the marks of packets, and returns the changes like
// Apply. A strict filter then admits the requests that arrive from the gateway of a VIP and get DNAT.
func (s *Sysctls) ConfigureGateways(interfaces []string) (changed []string, err error) {
	var all []setting
	for _, name := range interfaces {
		all = append(all, validMark.on(name))
	}
	return s.setAll(s.ofExistingDevices(all))
}
