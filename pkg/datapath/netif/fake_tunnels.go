package netif

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/fairlead/fairlead/pkg/model"
)

// ConfigureDecap behaves like Kernel.ConfigureDecap.
func (f *Fake) ConfigureDecap(vips, endpoints []netip.Addr) (changed int, err error) {
	for _, endpoint := range endpoints {
		if slices.ContainsFunc(vips, func(vip netip.Addr) bool { return vip.Is4() == endpoint.Is4() }) {
			made, _ := f.BringUpTunnel(model.TunnelDevice(endpoint, endpoint)) // the fake never fails
			changed += made
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Equal(f.decapVIPs, vips) {
		return changed, nil
	}
	f.decapVIPs = slices.Clone(vips)
	return changed + 1, nil
}

// DecapVIPs returns the VIPs of the last call of ConfigureDecap.
func (f *Fake) DecapVIPs() []netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.decapVIPs
}

// BringUpTunnel behaves like Kernel.BringUpTunnel.
func (f *Fake) BringUpTunnel(name string) (changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Contains(f.tunnelsUp, name) {
		return 0, nil
	}
	f.tunnelsUp = append(f.tunnelsUp, name)
	return 1, nil
}

// ReleaseTunnels behaves like Kernel.ReleaseTunnels on a node whose tunnel devices no other program uses. If the
// function set by FailOn returns an error for a device that is up, ReleaseTunnels fails and all devices stay up.
func (f *Fake) ReleaseTunnels() (changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := 0; f.failOn != nil && i < len(f.tunnelsUp); i++ {
		if err := f.failOn(model.Binding{Interface: f.tunnelsUp[i]}); err != nil {
			return 0, err
		}
	}
	changed = len(f.tunnelsUp)
	f.tunnelsUp = nil
	return changed, nil
}

// TunnelsUp returns the tunnel devices that are up.
func (f *Fake) TunnelsUp() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.tunnelsUp)
}

// OwnTunnels behaves like Kernel.OwnTunnels.
func (f *Fake) OwnTunnels() []string { return tunnelNames }

// SharedTunnels behaves like Kernel.SharedTunnels on a node without fairlead-lb.
func (f *Fake) SharedTunnels() []string { return nil }

// OtherTunnels behaves like Kernel.OtherTunnels on a node without tunnel devices of other programs.
func (f *Fake) OtherTunnels() bool { return false }

// ForwardGuards behaves like Kernel.ForwardGuards on a host whose interfaces are all network cards.
func (f *Fake) ForwardGuards(changes []model.ForwardingChange) (guards []model.ForwardGuard, coversAll bool, err error) {
	interfaces, err := f.Interfaces()
	guards, coversAll = forwardGuardsOf(changes, model.Map(interfaces, func(i Interface) netlink.Link {
		return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: i.Name, EncapType: "ether"}}
	}))
	return guards, coversAll, err
}
