package netif

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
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

// SourceTo returns the source address of Way.
func (k *Kernel) SourceTo(to netip.Addr) netip.Addr {
	_, source := k.Way(to)
	return source
}

// LinkTo returns the interface of the route to another host. It is empty without such a route, and for an
// address of this node.
func (k *Kernel) LinkTo(to netip.Addr) string {
	if _, link := k.routeTo(to); link != nil {
		return link.Attrs().Name
	}
	return ""
}

// WayBack returns the interface and the gateway of the route from a VIP to a client. A client on the link has no
// gateway. The error says why the kernel would send nothing.
func (k *Kernel) WayBack(vip, client netip.Addr) (link string, gateway netip.Addr, err error) {
	routes, err := k.handle.RouteGetWithOptions(client.AsSlice(), &netlink.RouteGetOptions{SrcAddr: vip.AsSlice()})
	if err != nil { // the VIP may not be local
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

// passPriority is the priority of the routing rules of SyncRoutesToHolders.
const passPriority = 78

// SyncRoutesToHolders sends packets for VIPs that arrive at the interface of a VIP back through this interface, to the
// holder. Otherwise they would return to the router. The result is the number of changes.
func (k *Kernel) SyncRoutesToHolders(vips []model.Binding) (changed int, err error) {
	for _, ipFamily := range []int{unix.AF_INET, unix.AF_INET6} {
		var routes []netlink.Route
		var names []string
		for _, vip := range vips {
			if family(vip.Addr) != ipFamily {
				continue
			}
			if link, err := k.link(vip.Interface); err == nil { // else no packet arrives there
				routes = append(routes, hostRoute(vip.Addr, link.Attrs().Index, unix.RT_SCOPE_LINK, unix.RTN_UNICAST))
				names = append(names, vip.Interface)
			}
		}
		made, failure := k.setTable(ipFamily, k.passTable(), passPriority, names, routes)
		changed, err = changed+made, errors.Join(err, failure)
	}
	if err != nil {
		err = fmt.Errorf("pass packets on to the holders of VIPs: %w", err)
	}
	return changed, err
}

// passTable returns the routing table of SyncRoutesToHolders. Two programs on one node need two tables.
func (k *Kernel) passTable() int {
	if k.RoutedName == DefaultRouted {
		return 7478
	}
	return 7479
}

func hostRoute(to netip.Addr, link int, scope netlink.Scope, kind int) netlink.Route {
	return netlink.Route{
		LinkIndex: link, Scope: scope, Type: kind,
		Dst: &net.IPNet{IP: to.AsSlice(), Mask: net.CIDRMask(to.BitLen(), to.BitLen())},
	}
}

// setTable sets the routes of a table of Fairlead, and the interfaces whose packets use the table. Rules
// and routes have the kernel as their origin, because systemd-networkd removes others.
func (k *Kernel) setTable(family, table, priority int, from []string, routes []netlink.Route) (changed int, err error) {
	have, err := dump(func() ([]netlink.Route, error) {
		return k.handle.RouteListFiltered(family, &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE)
	})
	if err != nil {
		if len(routes) == 0 {
			return 0, nil // a node without IPv6
		}
		return 0, fmt.Errorf("list routing table %d: %w", table, err)
	}
	others := map[string]netlink.Route{}
	for _, route := range have {
		others[route.Dst.String()] = route
	}
	for _, route := range routes {
		route.Table, route.Protocol = table, unix.RTPROT_KERNEL
		old := others[route.Dst.String()]
		delete(others, route.Dst.String())
		if old.LinkIndex == route.LinkIndex && old.Protocol == route.Protocol {
			continue
		}
		changed++
		if failure := k.handle.RouteReplace(&route); failure != nil {
			err = errors.Join(err, fmt.Errorf("add %s to routing table %d: %w", route.Dst, table, failure))
		}
	}
	for _, route := range others {
		changed++
		err = errors.Join(err, k.handle.RouteDel(&route))
	}
	made, failure := k.setRules(family, table, priority, selector{from: from})
	return changed + made, errors.Join(err, failure)
}
