package netif

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// IsLocal reports whether the kernel delivers packets for an address locally.
func (k *Kernel) IsLocal(addr netip.Addr) bool {
	routes, err := k.handle.RouteGet(addr.AsSlice())
	return err == nil && len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL
}

// Reroute makes connected IPv6 sockets look up their route again, after this node has bound a VIP. The VIP's new route
// is in the local table, so it does not invalidate the route that the sockets have cached from the main table. Any
// change to the main table does (net/ipv6/ip6_fib.c, fib6_update_sernum_upto_root), so Reroute adds a route there and
// deletes it again.
func (k *Kernel) Reroute(vip netip.Addr) error {
	route := &netlink.Route{Dst: netlinkAddr(model.Binding{Addr: vip}).IPNet, Type: unix.RTN_THROW, Priority: math.MaxInt32}
	if err := errors.Join(k.handle.RouteAdd(route), k.handle.RouteDel(route)); err != nil {
		return fmt.Errorf("renew the cached routes to %s: %w", vip, err)
	}
	return nil
}

// LocalClients returns the addresses of clients on this node: the node's own addresses (see Own), and the subnets that
// are routed to its pods (see PodLinks).
func (k *Kernel) LocalClients() ([]netip.Prefix, error) {
	own, err := k.Own()
	if err != nil {
		return nil, err
	}
	hosts := model.Map(own, func(addr netip.Addr) netip.Prefix { return netip.PrefixFrom(addr, addr.BitLen()) })
	pods, err := k.podRoutes()
	return slices.Concat(hosts, pods), err
}

func (k *Kernel) podRoutes() ([]netip.Prefix, error) {
	names, err := k.PodLinks()
	if err != nil || len(names) == 0 {
		return nil, err
	}

	links, err := k.links()
	if err != nil {
		return nil, err
	}
	leadsToPods := map[int]bool{}
	for _, link := range links {
		leadsToPods[link.Attrs().Index] = slices.Contains(names, link.Attrs().Name)
	}

	networks, err := dumpWithRetry(func() (found []netip.Prefix, err error) {
		err = k.handle.RouteListFilteredIter(netlink.FAMILY_ALL, &netlink.Route{}, 0, func(route netlink.Route) bool {
			if network, valid := prefixOf(route.Dst); valid && leadsToPods[route.LinkIndex] {
				found = append(found, network)
			}
			return true
		})
		return found, err
	})
	if err != nil {
		return nil, fmt.Errorf("list the routes to pods: %w", err)
	}
	return networks, nil
}
