package netif

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// PodLinks returns the sorted names of the interfaces that lead only to pods and containers of this node. It asks the
// kernel, because many network plugins ignore the podCIDRs of the Node.
//
// Such an interface is a veth or netkit device that leads into another network namespace and has no subnet, or a bridge
// whose ports all lead into other namespaces. A node that is itself a container reaches its LAN through the same kinds
// of interfaces, so an interface that leads to a router does not count.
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
		if _, hasNetwork := onLinkSubnet(a); hasNetwork {
			delete(found, a.LinkIndex)
		}
	}
	for _, link := range links {
		if a := link.Attrs(); link.Type() == "bridge" && bridged[a.Index] {
			found[a.Index] = a.Name
		}
	}

	return k.linksWithoutGateway(found)
}

// linksWithoutGateway returns the sorted names of the interfaces that no route with a gateway uses.
func (k *Kernel) linksWithoutGateway(links map[int]string) (names []string, err error) {
	if len(links) == 0 {
		return nil, nil
	}

	_, err = dumpWithRetry(func() ([]struct{}, error) {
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

// PodLink returns the index of the interface or bridge port that leads to a pod, or 0 if it is unknown. The caller
// passes the previous result for the pod as last. For a pod behind a bridge, PodLink keeps returning that port while it
// has a carrier, because the bridge forgets which port an idle pod is on.
func (k *Kernel) PodLink(pod netip.Addr, last int) int {
	routes, err := k.handle.RouteGet(pod.AsSlice())
	if err != nil || len(routes) == 0 || routes[0].Gw != nil {
		return 0
	}
	link, err := k.handle.LinkByIndex(routes[0].LinkIndex)
	if err == nil && link.Type() == "bridge" {
		if last == 0 {
			return k.bridgePortOf(link, pod)
		}
		link, err = k.handle.LinkByIndex(last)
	}
	if err != nil || link.Attrs().RawFlags&unix.IFF_LOWER_UP == 0 {
		return 0
	}
	return link.Attrs().Index
}

// bridgePortOf returns the index of the port on which a bridge has learned a neighbour, or 0.
func (k *Kernel) bridgePortOf(bridge netlink.Link, addr netip.Addr) int {
	pod := model.VIPGateway{Addr: addr, Interface: bridge.Attrs().Name}
	// Send an ARP or NDP probe, because the bridge does not know a pod that has not sent anything yet. Errors are
	// ignored, because the next call tries again.
	_, _ = k.ProbeGateway(pod)
	_, neighbour, _ := k.neighbourEntry(pod)
	learned, _ := k.handle.NeighList(0, unix.AF_BRIDGE)
	for _, entry := range learned {
		if entry.MasterIndex == bridge.Attrs().Index && slices.Equal(entry.HardwareAddr, neighbour.HardwareAddr) {
			return entry.LinkIndex
		}
	}
	return 0
}
