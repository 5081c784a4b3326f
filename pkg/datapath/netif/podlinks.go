package netif

import (
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
)

// PodLinks returns the sorted interfaces behind which there are only pods and containers of this node.
// Many network plugins ignore the podCIDRs of a Node, so only the kernel knows.
//
// Such an interface is a link into another network namespace without a network of its own, or a bridge
// with only such links. A node that is a container itself reaches its LAN by the same kinds of interfaces.
// So an interface that leads to a router does not count.
func (k *Kernel) PodLinks() ([]string, error) {
	links, err := k.links()
	if err != nil {
		return nil, err
	}
	addresses, err := k.addresses()
	if err != nil {
		return nil, err
	}
	found, bridged := map[int]string{}, map[int]bool{}
	for _, link := range links {
		a := link.Attrs()
		leadsAway := (link.Type() == "veth" || link.Type() == "netkit") && a.NetNsID >= 0
		if all, known := bridged[a.MasterIndex]; a.MasterIndex != 0 {
			bridged[a.MasterIndex] = leadsAway && (all || !known)
		} else if leadsAway {
			found[a.Index] = a.Name
		}
	}
	for _, a := range addresses {
		if _, hasNetwork := onLink(a); hasNetwork {
			delete(found, a.LinkIndex)
		}
	}
	for _, link := range links {
		if a := link.Attrs(); link.Type() == "bridge" && bridged[a.Index] {
			found[a.Index] = a.Name
		}
	}
	return k.withoutRouters(found)
}

// withoutRouters returns the sorted names of the interfaces that no route with a gateway uses.
func (k *Kernel) withoutRouters(links map[int]string) (names []string, err error) {
	if len(links) == 0 {
		return nil, nil
	}
	_, err = dump(func() ([]struct{}, error) {
		return nil, k.handle.RouteListFilteredIter(netlink.FAMILY_ALL, &netlink.Route{}, netlink.RT_FILTER_TABLE,
			func(route netlink.Route) bool {
				if route.Gw != nil || route.Via != nil {
					delete(links, route.LinkIndex)
				}
				for _, hop := range route.MultiPath {
					delete(links, hop.LinkIndex)
				}
				return true
			})
	})
	if err != nil {
		return nil, fmt.Errorf("list the routes: %w", err)
	}
	for _, name := range links {
		names = append(names, name)
	}
	slices.Sort(names)
	return names, nil
}
