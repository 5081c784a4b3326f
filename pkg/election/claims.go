package election

// Claims names the VIPs that never had a holder, and that the node tries to acquire now. Another node
// may still be first.
func (s *State) Claims(now Instant) (vips []string) {
	if !s.vipsKnown {
		return nil
	}
	for _, move := range Decide(now, s.timing, s.view).Acquire {
		if _, known := s.view.Leases[move.VIP]; !known {
			vips = append(vips, move.VIP)
		}
	}
	return vips
}

// Claims calls State.Claims. It costs a decision.
func (e *Elector) Claims() (vips []string) {
	e.update(func(now Instant) { vips = e.state.Claims(now) })
	return vips
}
