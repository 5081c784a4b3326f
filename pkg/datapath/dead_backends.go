package datapath

import "slices"

// queueDeadBackends queues the backends whose node has newly been found dead, so that FlushLocalConnections deletes the
// conntrack entries of the connections that they never answered. It skips VIPs that this node does not serve, because
// the node has no connections for them.
func (s *step) queueDeadBackends() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for old, vip := range s.want.VIPs.Since(s.before) {
		if old == nil || vip == nil || !s.holding[vip.Addr] {
			continue
		}
		for _, dead := range vip.Dead {
			if !slices.Contains(old.Dead, dead) {
				s.stale.Dead = append(s.stale.Dead, dead)
			}
		}
	}
}
