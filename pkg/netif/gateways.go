package netif

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Gateways returns the default gateways of the namespace, sorted. A link-local address has its
// interface as zone.
func (k *Kernel) Gateways() ([]netip.Addr, error) {
	var gateways []netip.Addr
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		routes, err := dump(func() ([]netlink.Route, error) {
			return k.handle.RouteListFiltered(family, &netlink.Route{Table: unix.RT_TABLE_MAIN},
				netlink.RT_FILTER_TABLE)
		})
		if err != nil {
			return nil, fmt.Errorf("list the routes: %w", err)
		}
		for _, route := range routes {
			if p, ok := prefixOf(route.Dst); ok && p.Bits() > 0 {
				continue
			}
			for _, hop := range append(route.MultiPath,
				&netlink.NexthopInfo{Gw: route.Gw, LinkIndex: route.LinkIndex}) {
				addr, ok := netip.AddrFromSlice(hop.Gw)
				if !ok {
					continue
				}
				addr = addr.Unmap()
				if addr.IsLinkLocalUnicast() {
					link, err := net.InterfaceByIndex(hop.LinkIndex)
					if err != nil {
						continue // the interface is gone, and its routes with it
					}
					addr = addr.WithZone(link.Name)
				}
				gateways = append(gateways, addr)
			}
		}
	}
	slices.SortFunc(gateways, netip.Addr.Compare)
	return slices.Compact(gateways), nil
}
