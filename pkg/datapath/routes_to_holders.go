package datapath

import "slices"

// syncRoutesToHolders sets the routes by which this node reaches the holders of VIPs outside its subnets. An error is
// reported, but does not mark any VIP as failed.
func (s *applyStep) syncRoutesToHolders() {
	if !s.holdersKnown || s.cacheValidity[LayerAddresses] == cacheValid && slices.Equal(s.routesToHolders, s.want.RoutesToHolders) {
		return
	}
	changed, err := s.kernel.Addresses.SyncRoutesToHolders(s.want.RoutesToHolders)
	s.routesToHolders = s.want.RoutesToHolders
	s.outcome.Writes += changed
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
	}
}
