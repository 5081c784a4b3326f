package sysctl

// ConfigureGateways makes the reverse path filter of the given interfaces take firewall marks into account
// (src_valid_mark), and returns the changes like Apply. Without that, a strict filter would drop the requests that
// arrive from a VIP's gateway and are then DNATed.
func (s *Sysctls) ConfigureGateways(interfaces []string) (changed []string, err error) {
	var all []setting
	for _, name := range interfaces {
		all = append(all, validMark.forInterface(name))
	}
	return s.setAll(s.filterExistingDevices(all))
}
