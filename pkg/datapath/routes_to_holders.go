package datapath

import "slices"

// syncRoutesToHolders sets the routes to the holders of VIPs outside the node's networks. A failure concerns no VIP.
func (s *step) syncRoutesToHolders() {
	if !s.synced || s.cache[LayerAddresses] == cacheValid && slices.Equal(s.routesToHolders, s.want.RoutesToHolders) {
		return
	}
	changed, err := s.kernel.Addresses.SyncRoutesToHolders(s.want.RoutesToHolders)
	s.routesToHolders = s.want.RoutesToHolders
	s.outcome.Writes += changed
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
	}
}
