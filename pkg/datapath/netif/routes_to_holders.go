package netif

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// holderRoutesPriority is the priority of the routing rules of SyncRoutesToHolders.
const holderRoutesPriority = 78

// SyncRoutesToHolders sets routes for VIPs that other nodes hold. If a packet for such a VIP arrives on the VIP's
// interface, this node forwards it through the same interface directly to the holder. Without these routes the packet
// would go back to the router. The result is the number of changes.
func (k *Kernel) SyncRoutesToHolders(vips []model.Binding) (changed int, err error) {
	for _, ipFamily := range []int{unix.AF_INET, unix.AF_INET6} {
		var routes []netlink.Route
		var names []string
		for _, vip := range vips {
			if addressFamily(vip.Addr) != ipFamily {
				continue
			}
			// A missing interface does not receive packets, so it needs no route.
			if link, err := k.linkByName(vip.Interface); err == nil {
				routes = append(routes, hostRoute(vip.Addr, link.Attrs().Index, unix.RT_SCOPE_LINK, unix.RTN_UNICAST))
				names = append(names, vip.Interface)
			}
		}

		made, failure := k.setRoutingTable(ipFamily, k.holderRoutesTable(), holderRoutesPriority, names, routes)
		changed += made
		err = errors.Join(err, failure)
	}
	if err != nil {
		err = fmt.Errorf("pass packets on to the holders of VIPs: %w", err)
	}
	return changed, err
}

// holderRoutesTable returns the routing table of SyncRoutesToHolders. The speaker and fairlead-lb use different tables,
// because they may share a host.
func (k *Kernel) holderRoutesTable() int {
	if k.RoutedName == DefaultRouted {
		return 7478
	}
	return 7479
}
