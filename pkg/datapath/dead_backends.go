package datapath

import "slices"

// queueDeadBackendFlush queues the backends whose node has newly been found dead, so that FlushLocalConnections deletes the
// conntrack entries of the connections that they never answered. It skips VIPs that this node does not serve, because
// the node has no connections for them.
func (s *applyStep) queueDeadBackendFlush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for old, vip := range s.want.VIPs.Since(s.previousVIPs) {
		if old == nil || vip == nil || !s.heldVIPs[vip.Addr] {
			continue
		}
		for _, dead := range vip.Dead {
			if !slices.Contains(old.Dead, dead) {
				s.flowsToFlush.Dead = append(s.flowsToFlush.Dead, dead)
			}
		}
	}
}
