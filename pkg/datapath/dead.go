package datapath

import "slices"

// noteDeadBackends notes for Divert which backends this Apply has found dead. Only a node that serves a VIP has
// connections to them.
func (s *step) noteDeadBackends() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for old, vip := range s.want.VIPs.Since(s.before) {
		if old == nil || vip == nil || !s.holding[vip.Addr] {
			continue
		}
		for _, dead := range vip.Dead {
			if !slices.Contains(old.Dead, dead) {
				s.died = append(s.died, dead)
			}
		}
	}
}
