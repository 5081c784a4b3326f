package speaker

import (
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/model"
)

// networkCache caches the localNetwork between reconciles. Only view.refreshNetworkIfStale updates it.
type networkCache struct {
	localNetwork
	// stale is true if the next reconcile must read the network from the kernel again. Any goroutine may set it.
	stale atomic.Bool
}

// localNetwork has the interfaces and addresses of this node.
type localNetwork struct {
	// interfaces contains the interfaces that have a carrier, and those that had a carrier earlier and have lost it.
	interfaces []model.Interface
	// interfacesWithCarrier is the subset of `interfaces` that currently has a carrier.
	interfacesWithCarrier []model.Interface
	// nodeAddresses has the node's own addresses, without the VIPs of this speaker.
	nodeAddresses []netip.Addr
	// kubeProxyUsesIPVS is true if kube-proxy runs in ipvs mode.
	kubeProxyUsesIPVS bool
	calico            model.Calico
}

// readLocalNetwork reads the node's interfaces and its own addresses from the kernel.
func readLocalNetwork(addresses datapath.Addresses, path *datapath.Datapath, previous localNetwork) (localNetwork, error) {
	found, err := addresses.Interfaces()
	if err != nil {
		return localNetwork{}, err
	}

	own, err := addresses.Own()
	if err != nil {
		return localNetwork{}, err
	}
	bound, err := addresses.Bound()
	if err != nil {
		return localNetwork{}, err
	}
	if foreign := path.Foreign(bound); len(foreign) > 0 {
		own = append(own, foreign...)
		slices.SortFunc(own, netip.Addr.Compare)
	}

	links := interfacesThatHaveOrLostCarrier(found, previous.interfaces)
	return localNetwork{
		interfaces:            links,
		interfacesWithCarrier: interfacesWithCarrier(links),
		nodeAddresses:         own,
		kubeProxyUsesIPVS:     hasKubeProxyIPVSDevice(found),
		calico:                model.CalicoOf(model.Map(found, func(i netif.Interface) string { return i.Name })),
	}, nil
}

func (n *localNetwork) lacksCarrier(interfaceName string) bool {
	return slices.ContainsFunc(n.interfaces, func(link model.Interface) bool { return link.NoCarrier && link.Name == interfaceName })
}

// interfacesThatHaveOrLostCarrier returns the interfaces that have a carrier, and the interfaces in `previous` that
// have lost it.
//
// An interface that lost its carrier is included so that its VIPs, backends and routes stay configured. Moving the VIPs
// to another node might not help, because all nodes lose their carrier at once when a switch restarts.
//
// Such an interface keeps its last known subnets, because some network managers remove the addresses while there is no
// carrier.
func interfacesThatHaveOrLostCarrier(current []netif.Interface, previous []model.Interface) []model.Interface {
	links := []model.Interface{}
	for _, item := range current {
		if item.Up {
			links = append(links, model.Interface{Name: item.Name, Prefixes: item.Prefixes, MAC: item.MAC.String()})
			continue
		}
		i := slices.IndexFunc(previous, func(link model.Interface) bool { return link.Name == item.Name })
		if i >= 0 && !item.Disabled {
			link := previous[i]
			link.NoCarrier = true
			links = append(links, link)
		}
	}
	return links
}

func interfacesWithCarrier(links []model.Interface) []model.Interface {
	return slices.DeleteFunc(slices.Clone(links), func(link model.Interface) bool { return link.NoCarrier })
}

// withoutPodInterfaces removes the interfaces that cannot affect any VIP, such as those of pods. With these interfaces,
// every pod that starts or stops would make the speaker plan all VIPs again. An interface is kept if any of these is
// true:
//   - It has a subnet.
//   - A VIP lists it in spec.interfaces.
//   - It is the IPv6 zone in the address of a VIP's gateway or of a BGP router.
func withoutPodInterfaces(links []model.Interface, vips []*v1alpha1.VIP, routers []netip.Addr) []model.Interface {
	named := map[string]bool{}
	for _, vip := range vips {
		for _, name := range vip.Spec.Interfaces {
			named[name] = true
		}
		if _, zone, hasZone := strings.Cut(string(vip.Spec.Gateway), "%"); hasZone {
			named[zone] = true
		}
	}
	for _, router := range routers {
		named[router.Zone()] = true
	}
	return slices.DeleteFunc(slices.Clone(links), func(link model.Interface) bool { return len(link.Prefixes) == 0 && !named[link.Name] })
}

// hasKubeProxyIPVSDevice reports whether kube-proxy runs in ipvs mode, in which it creates a dummy device.
func hasKubeProxyIPVSDevice(interfaces []netif.Interface) bool {
	return slices.ContainsFunc(interfaces, func(i netif.Interface) bool { return i.Name == model.KubeProxyDevice })
}

// interfacesForHeartbeat returns the interfaces to list in this node's heartbeat Lease. These are the interfaces that
// have a subnet or appear in a VIP's spec.interfaces, because only they can get a VIP. If there are more than
// maxHeartbeatInterfaces, it prefers the interfaces of existing VIPs.
func interfacesForHeartbeat(rows []*vipStateRow, interfaces []model.Interface) []model.Interface {
	named := map[string]bool{}
	for _, r := range rows {
		for _, name := range r.vip.Spec.Interfaces {
			named[name] = true
		}
	}

	all := slices.DeleteFunc(slices.Clone(interfaces),
		func(item model.Interface) bool { return !named[item.Name] && len(item.Prefixes) == 0 })
	if len(all) <= maxHeartbeatInterfaces {
		return all
	}

	var used, others []model.Interface
	for _, item := range all {
		if named[item.Name] || slices.ContainsFunc(rows, func(r *vipStateRow) bool {
			return slices.ContainsFunc(item.Prefixes, func(network netip.Prefix) bool { return network.Contains(r.addr) })
		}) {
			used = append(used, item)
		} else {
			others = append(others, item)
		}
	}
	return append(used, others...)[:maxHeartbeatInterfaces]
}
