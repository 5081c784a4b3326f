package netif

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func hostRoute(to netip.Addr, link int, scope netlink.Scope, kind int) netlink.Route {
	return netlink.Route{
		LinkIndex: link, Scope: scope, Type: kind,
		Dst: &net.IPNet{IP: to.AsSlice(), Mask: net.CIDRMask(to.BitLen(), to.BitLen())},
	}
}

// setRoutingTable sets the routes of a table of Fairlead, and the interfaces whose packets use the table.
func (k *Kernel) setRoutingTable(family, table, priority int, from []string, routes []netlink.Route) (changed int, err error) {
	changed, err = k.setRoutes(family, table, routes)
	made, failure := k.setRules(family, table, priority, ruleSelector{inputInterfaces: from})
	return changed + made, errors.Join(err, failure)
}

// setRoutes sets the permanent routes of a table. Fairlead's rules and routes use the protocol RTPROT_KERNEL, because
// systemd-networkd removes other programs' rules and routes unless they have that protocol.
func (k *Kernel) setRoutes(family, table int, routes []netlink.Route) (changed int, err error) {
	have, err := dumpWithRetry(func() ([]netlink.Route, error) {
		return k.handle.RouteListFiltered(family, &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE)
	})
	if err != nil {
		if len(routes) == 0 {
			return 0, nil // a node without IPv6 has no IPv6 routes to remove
		}
		return 0, fmt.Errorf("list routing table %d: %w", table, err)
	}

	others := map[string]netlink.Route{}
	for _, route := range have {
		if route.CacheInfo == nil || route.CacheInfo.Expires == 0 {
			others[route.Dst.String()] = route
		}
	}

	for _, route := range routes {
		route.Table = table
		route.Protocol = unix.RTPROT_KERNEL
		old := others[route.Dst.String()]
		delete(others, route.Dst.String())
		if old.LinkIndex == route.LinkIndex && old.Protocol == route.Protocol && old.Gw.Equal(route.Gw) {
			continue
		}
		changed++
		if failure := k.handle.RouteReplace(&route); failure != nil {
			err = errors.Join(err, fmt.Errorf("add %s to routing table %d: %w", route.Dst, table, failure))
		}
	}

	for _, route := range others {
		changed++
		// Clear status flags such as linkdown, which the kernel reports but rejects in a request.
		route.Flags &= unix.RTNH_F_ONLINK
		err = errors.Join(err, k.handle.RouteDel(&route))
	}
	return changed, err
}
