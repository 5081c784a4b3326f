package netif

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// vipNetworkMetric is the metric that identifies the routes of SyncVIPNetworks. It is high, so that the host's own
// routes to the same subnet take precedence.
const vipNetworkMetric = 7476

// SyncVIPNetworks adds an on-link route to the subnet of each VIP, because VIPs are bound as /32 or /128 and so do not
// create one. It skips interfaces that are already in that subnet, removes routes that are no longer needed, and
// returns the number of changes.
func (k *Kernel) SyncVIPNetworks(networks map[model.Binding]netip.Prefix) (changed int, err error) {
	missing, err := k.vipNetworkRoutes(networks)
	if err != nil {
		return 0, err
	}
	have, err := dumpWithRetry(func() ([]netlink.Route, error) {
		return k.handle.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Protocol: unix.RTPROT_KERNEL}, netlink.RT_FILTER_PROTOCOL)
	})
	if err != nil {
		return 0, fmt.Errorf("list the routes: %w", err)
	}

	for _, route := range have {
		network, _ := prefixOf(route.Dst)
		switch want := missing[network]; {
		case route.Priority != vipNetworkMetric:
		case want.LinkIndex == route.LinkIndex && want.Src.Equal(route.Src):
			delete(missing, network)
		default:
			changed++
			// Clear status flags such as linkdown, which the kernel reports but rejects in a request.
			route.Flags = 0
			err = errors.Join(err, k.handle.RouteDel(&route))
		}
	}

	for network, route := range missing {
		changed++
		if failure := k.handle.RouteAdd(&route); failure != nil {
			err = errors.Join(err, fmt.Errorf("add the route to %s: %w", network, failure))
		}
	}
	return changed, err
}

func (k *Kernel) vipNetworkRoutes(networks map[model.Binding]netip.Prefix) (map[netip.Prefix]netlink.Route, error) {
	interfaces, err := k.Interfaces()
	routes := map[netip.Prefix]netlink.Route{}
	for _, vip := range slices.SortedFunc(maps.Keys(networks), model.Binding.Compare) {
		network := networks[vip]
		covers := func(own netip.Prefix) bool { return own.Bits() <= network.Bits() && own.Contains(vip.Addr) }
		i := slices.IndexFunc(interfaces, func(item Interface) bool { return item.Name == vip.Interface })
		if i < 0 || slices.ContainsFunc(interfaces[i].Prefixes, covers) {
			continue
		}
		routes[network] = netlink.Route{
			Dst:       &net.IPNet{IP: network.Addr().AsSlice(), Mask: net.CIDRMask(network.Bits(), vip.Addr.BitLen())},
			LinkIndex: interfaces[i].Index, Src: vip.Addr.AsSlice(), Scope: unix.RT_SCOPE_LINK,
			Protocol: unix.RTPROT_KERNEL, Priority: vipNetworkMetric, // systemd-networkd would remove the route if it had another protocol
		}
	}
	return routes, err
}
