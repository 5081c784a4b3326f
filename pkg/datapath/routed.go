package datapath

import (
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Routers send some VIPs to this node and to others. Such a VIP is on a dummy device, and the
// caller announces the route after Apply has returned the VIP in Outcome.Routed. Before Apply
// removes a VIP, the caller must have withdrawn the route.

const (
	// RoutedLifetime is how long the kernel keeps a routed VIP of a dead speaker. The routers still
	// send packets for the VIP while they wait for the next speaker (bgp.RestartTime).
	RoutedLifetime = 40 * time.Second
	// routedRefresh is how often Refresh prolongs the lifetimes.
	routedRefresh = 5 * time.Second
)

// routed records the VIPs that routers may send to this node.
type routed struct {
	placed    []netip.Addr // sorted, on the dummy device
	refreshed time.Time
}

// serves reports whether the node has an address as a routed VIP.
func (r *routed) serves(addr netip.Addr) bool { return model.Has(r.placed, addr) }

// dropRouted removes the unwanted VIPs from the node, before the lower layers forget them.
func (s *step) dropRouted() {
	if s.settled && (s.trust[LayerAddresses] != trusted || !slices.Equal(s.placed, s.want.Routed)) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.placeRouted(s.want.Routed, 0)
	}
	s.outcome.Routed = s.placed // even if a lower layer fails
}

// addRouted puts the wanted VIPs on the node, except VIPs with a failed lower layer.
func (s *step) addRouted() {
	if !s.settled {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	vips := s.want.Routed
	fails := func(vip netip.Addr) bool { return s.outcome.Failed[vip] != nil || s.waiting[vip] }
	if slices.ContainsFunc(vips, fails) {
		vips = slices.DeleteFunc(slices.Clone(vips), fails)
	}
	if s.trust[LayerAddresses] != trusted || !slices.Equal(s.placed, vips) {
		for _, vip := range vips {
			if !s.serves(vip) {
				s.newlyBound = append(s.newlyBound, vip)
			}
		}
		if s.placeRouted(vips, RoutedLifetime); len(vips) > 0 {
			changed, err := s.kernel.Sysctls.Receive()
			if s.outcome.Writes += len(changed); err != nil {
				s.vipErrs = append(s.vipErrs, err)
			}
		}
	}
	s.outcome.Routed = s.placed
}

// placeRouted changes the VIPs on the dummy device. The caller holds mu.
func (s *step) placeRouted(vips []netip.Addr, lifetime time.Duration) {
	changed, err := s.kernel.Addresses.Route(vips, lifetime)
	s.outcome.Writes += changed
	switch {
	case err != nil:
		s.vipErrs = append(s.vipErrs, err)
		s.Doubt(LayerAddresses)
		s.placed = nil // no route without the address
	case lifetime > 0:
		s.placed, s.refreshed = vips, time.Now()
	default:
		s.placed = slices.DeleteFunc(slices.Clone(s.placed),
			func(vip netip.Addr) bool { return !model.Has(vips, vip) })
	}
}

// refreshRouted prolongs the lifetimes, and restores VIPs that another program removed. The caller
// holds mu.
func (d *Datapath) refreshRouted() (Repairs, error) {
	if len(d.placed) == 0 || time.Since(d.refreshed) < routedRefresh {
		return nil, nil
	}
	restored, err := d.kernel.Addresses.Route(d.placed, RoutedLifetime)
	if err != nil {
		return nil, err
	}
	d.refreshed = time.Now()
	repairs := Repairs{}
	if restored > 0 {
		repairs[LayerAddresses] = Repair{Count: restored, Example: "VIPs that routers send here"}
	}
	return repairs, nil
}
