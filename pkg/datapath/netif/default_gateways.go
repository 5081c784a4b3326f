package netif

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Gateways returns the addresses of all DefaultGateways, sorted.
func (k *Kernel) Gateways() ([]netip.Addr, error) {
	gateways, err := k.DefaultGateways()
	return model.GatewayAddrs(gateways), err
}

// DefaultGateways returns the next hops of the namespace's default routes, sorted by address.
func (k *Kernel) DefaultGateways() (gateways []model.Gateway, err error) {
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		routes, err := dumpWithRetry(func() ([]netlink.Route, error) {
			return k.handle.RouteListFiltered(family, &netlink.Route{Table: unix.RT_TABLE_MAIN},
				netlink.RT_FILTER_TABLE)
		})
		if err != nil {
			return nil, fmt.Errorf("list the routes: %w", err)
		}
		routes = slices.DeleteFunc(routes, func(route netlink.Route) bool {
			p, ok := prefixOf(route.Dst)
			isSpecific := ok && p.Bits() > 0
			return isSpecific || route.Flags&unix.RTNH_F_DEAD != 0
		})

		for _, route := range routes {
			backup := slices.ContainsFunc(routes, func(r netlink.Route) bool { return r.Priority < route.Priority })
			for _, hop := range append(route.MultiPath,
				&netlink.NexthopInfo{Gw: route.Gw, Via: route.Via, LinkIndex: route.LinkIndex}) {
				if gateway, ok := gatewayOf(hop); ok {
					gateway.ForIPv6 = family == netlink.FAMILY_V6
					gateway.Backup = backup
					gateways = append(gateways, gateway)
				}
			}
		}
	}

	slices.SortStableFunc(gateways, func(a, b model.Gateway) int { return a.Addr.Compare(b.Addr) })
	return gateways, nil
}

func gatewayOf(hop *netlink.NexthopInfo) (gateway model.Gateway, ok bool) {
	ip := hop.Gw
	if via, mixed := hop.Via.(*netlink.Via); mixed { // an IPv4 route with an IPv6 next hop
		ip = via.Addr
	}
	addr, ok := netip.AddrFromSlice(ip)
	if !ok {
		return gateway, false
	}
	link, err := net.InterfaceByIndex(hop.LinkIndex)
	if err != nil {
		return gateway, false // the interface is gone, and its routes with it
	}
	addr = addr.Unmap()
	if addr.IsLinkLocalUnicast() {
		addr = addr.WithZone(link.Name)
	}
	return model.Gateway{Addr: addr, Interface: link.Name}, true
}

// AddressesOf returns the addresses of an interface, in the kernel's order.
func (k *Kernel) AddressesOf(name string) (all []netip.Addr, err error) {
	link, err := k.linkByName(name)
	if err != nil {
		return nil, err
	}
	addresses, err := dumpWithRetry(func() ([]netlink.Addr, error) { return k.handle.AddrList(link, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list the addresses of %s: %w", name, err)
	}
	for _, a := range addresses {
		if p, ok := prefixOf(a.IPNet); ok {
			all = append(all, p.Addr())
		}
	}
	return all, nil
}
