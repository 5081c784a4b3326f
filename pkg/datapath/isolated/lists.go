package isolated

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// protocol is the routing protocol number that identifies the routes of this package (rtm_protocol in rtnetlink(7)).
// The kernel and routing daemons use lower numbers.
const protocol netlink.RouteProtocol = 214

// maxDumpAttempts bounds how often a list is read again because it changed while it was read.
const maxDumpAttempts = 10

// dumpWithRetry repeats list until the result is consistent (NLM_F_DUMP_INTR).
func dumpWithRetry[T any](list func() ([]T, error)) (all []T, err error) {
	for range maxDumpAttempts {
		all, err = list()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			return all, err
		}
	}
	return nil, err
}

// repairVethPair rebuilds the veth pair between the host and the namespace if another program removed it or took it down.
func (k *Kernel) repairVethPair() error {
	host, err := findLink(k.hostHandle, HostLink)
	if err != nil {
		return err
	}
	if host != nil && host.Attrs().Index == k.linkIndices.hostVeth &&
		host.Attrs().RawFlags&unix.IFF_UP != 0 {
		return nil
	}
	k.vethRebuilt = true
	return k.ensureVethPair()
}

// hostRoutes returns the addresses that the host routes into the namespace.
func (k *Kernel) hostRoutes() (map[netip.Addr]bool, error) {
	routes, err := dumpWithRetry(func() ([]netlink.Route, error) {
		return k.hostHandle.RouteListFiltered(netlink.FAMILY_ALL,
			&netlink.Route{LinkIndex: k.linkIndices.hostVeth, Protocol: protocol},
			netlink.RT_FILTER_OIF|netlink.RT_FILTER_PROTOCOL)
	})
	if err != nil {
		return nil, fmt.Errorf("list the routes through %s: %w", HostLink, err)
	}
	return routeDestinations(routes), nil
}

// localRoutes returns the addresses that are local in the namespace because of our routes.
func (k *Kernel) localRoutes() (map[netip.Addr]bool, error) {
	routes, err := dumpWithRetry(func() ([]netlink.Route, error) {
		return k.namespaceHandle.RouteListFiltered(netlink.FAMILY_ALL,
			&netlink.Route{Table: unix.RT_TABLE_LOCAL, Protocol: protocol},
			netlink.RT_FILTER_TABLE|netlink.RT_FILTER_PROTOCOL)
	})
	if err != nil {
		return nil, fmt.Errorf("list the local addresses of network namespace %s: %w",
			k.namespace.path, err)
	}
	return routeDestinations(routes), nil
}

func routeDestinations(routes []netlink.Route) map[netip.Addr]bool {
	found := map[netip.Addr]bool{}
	for _, route := range routes {
		if route.Dst == nil {
			continue
		}
		if addr, ok := netip.AddrFromSlice(route.Dst.IP); ok {
			if ones, bits := route.Dst.Mask.Size(); ones == bits {
				found[addr.Unmap()] = true
			}
		}
	}
	return found
}

// proxyEntries returns all proxy neighbour entries of the host, including foreign ones.
func (k *Kernel) proxyEntries() ([]netlink.Neigh, error) {
	var all []netlink.Neigh
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		entries, err := dumpWithRetry(func() ([]netlink.Neigh, error) {
			return k.hostHandle.NeighProxyList(0, family)
		})
		if err != nil {
			return nil, fmt.Errorf("list the proxy neighbour entries: %w", err)
		}
		all = append(all, entries...)
	}
	return all, nil
}

// proxyBindings returns the proxy neighbour entries as bindings.
func (k *Kernel) proxyBindings() ([]model.Binding, error) {
	neighbours, err := k.proxyEntries()
	if err != nil || len(neighbours) == 0 {
		return nil, err
	}

	links, err := dumpWithRetry(k.hostHandle.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list the interfaces: %w", err)
	}
	names := make(map[int]string, len(links))
	for _, l := range links {
		names[l.Attrs().Index] = l.Attrs().Name
	}

	var bindings []model.Binding
	for _, n := range neighbours {
		if addr, ok := netip.AddrFromSlice(n.IP); ok {
			bindings = append(bindings,
				model.Binding{Addr: addr.Unmap(), Interface: names[n.LinkIndex]})
		}
	}
	return bindings, nil
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

// singleIPNet returns the /32 or /128 subnet that contains only addr.
func singleIPNet(addr netip.Addr) *net.IPNet { return ipNet(netip.PrefixFrom(addr, addr.BitLen())) }
