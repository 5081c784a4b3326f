package netif

import (
	"cmp"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Way returns the MTU and the source address of the route to another host. The MTU is 0 without such a
// route, and for an address of this node.
func (k *Kernel) Way(to netip.Addr) (mtu int, source netip.Addr) {
	route, link := k.routeTo(to)
	if link == nil {
		return 0, netip.Addr{}
	}
	source, _ = netip.AddrFromSlice(route.Src)
	return min(cmp.Or(route.MTU, link.Attrs().MTU), link.Attrs().MTU), source.Unmap()
}

// SourceTo returns the source address of the route to another host.
func (k *Kernel) SourceTo(to netip.Addr) netip.Addr {
	_, source := k.Way(to)
	return source
}

// GatewayTo returns the next hop of the route to another host, or an invalid address.
func (k *Kernel) GatewayTo(to netip.Addr) netip.Addr {
	routes, err := k.handle.RouteGet(to.AsSlice())
	if err != nil || len(routes) == 0 {
		return netip.Addr{}
	}
	gateway, _ := netip.AddrFromSlice(routes[0].Gw)
	return gateway.Unmap()
}

// LinkTo returns the interface of the route to another host. It is empty without such a route, and for an
// address of this node.
func (k *Kernel) LinkTo(to netip.Addr) string {
	if _, link := k.routeTo(to); link != nil {
		return link.Attrs().Name
	}
	return ""
}

// WayBack returns the interface and the gateway through which a reply from a VIP would reach a client. gateway is
// invalid for a client on the same link. The error says why the kernel does not have a route.
func (k *Kernel) WayBack(vip, client netip.Addr) (link string, gateway netip.Addr, err error) {
	routes, err := k.handle.RouteGetWithOptions(client.AsSlice(), &netlink.RouteGetOptions{SrcAddr: vip.AsSlice()})
	// The kernel may reject a source address that is not local, so retry without the VIP.
	if err != nil {
		routes, err = k.handle.RouteGet(client.AsSlice())
	}
	if err != nil || len(routes) == 0 {
		return "", gateway, err
	}
	gateway, _ = netip.AddrFromSlice(routes[0].Gw)
	if found, err := k.handle.LinkByIndex(routes[0].LinkIndex); err == nil {
		link = found.Attrs().Name
	}
	return link, gateway.Unmap(), nil
}

func (k *Kernel) routeTo(to netip.Addr) (netlink.Route, netlink.Link) {
	routes, err := k.handle.RouteGet(to.AsSlice())
	if err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_UNICAST {
		return netlink.Route{}, nil
	}
	link, err := k.handle.LinkByIndex(routes[0].LinkIndex)
	if err != nil {
		return netlink.Route{}, nil
	}
	return routes[0], link
}
