package speaker

import (
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/model"
)

// localNetwork caches the interfaces and addresses of this node. Only readInterfaces updates it.
type localNetwork struct {
	// interfaces has the interfaces that are up, and those that were up but have lost their carrier.
	interfaces []model.Interface
	// upInterfaces has only the interfaces that have a carrier.
	upInterfaces []model.Interface
	// addresses has the node's own addresses, without the VIPs of this speaker.
	addresses []netip.Addr
	// proxyUsesIPVS is true if kube-proxy runs in ipvs mode.
	proxyUsesIPVS bool

	// stale is true if the next reconcile must read the other fields from the kernel again. Any goroutine may set it.
	stale atomic.Bool
}

// readInterfaces reads the node's interfaces and its own addresses, if they may have changed.
func (s *Speaker) readInterfaces() (err error) {
	if !s.network.stale.Swap(false) {
		return nil
	}
	defer func() {
		if err != nil {
			s.network.stale.Store(true)
		}
	}()
	found, err := s.config.Kernel.Addresses.Interfaces()
	if err != nil {
		return err
	}
	own, err := s.config.Kernel.Addresses.Own()
	if err != nil {
		return err
	}
	bound, err := s.config.Kernel.Addresses.Bound()
	if err != nil {
		return err
	}
	if foreign := s.datapath.Foreign(bound); len(foreign) > 0 {
		own = append(own, foreign...)
		slices.SortFunc(own, netip.Addr.Compare)
	}
	links := interfacesForPlan(found, s.network.interfaces)
	s.backendRoutes.invalidateIfInterfacesChanged(s.network.interfaces, links)
	s.network.interfaces = links
	interfaces := interfacesWithCarrier(s.network.interfaces)
	s.reannounceOnLinkUp(interfaces)
	s.network.upInterfaces = interfaces
	// When the node's addresses change, as when the network plugin starts, its routes may have changed too.
	if !slices.Equal(s.network.addresses, own) {
		s.deadNodes.RoutesChanged()
	}
	s.network.addresses = own
	s.network.proxyUsesIPVS = hasKubeProxyDevice(found)
	s.datapath.Invalidate(datapath.LayerAddresses)
	return nil
}

// interfacesForPlan returns the interfaces that have a carrier, and the previously known interfaces that have lost it.
// The latter are included so that their VIPs, backends and routes stay: when a switch restarts, all nodes lose their
// carrier at once. Such an interface keeps its last known subnets, because some network managers remove the addresses
// while there is no carrier.
func interfacesForPlan(found []netif.Interface, before []model.Interface) []model.Interface {
	links := []model.Interface{}
	for _, item := range found {
		if item.Up {
			links = append(links, model.Interface{Name: item.Name, Prefixes: item.Prefixes, MAC: item.MAC.String()})
			continue
		}
		i := slices.IndexFunc(before, func(link model.Interface) bool { return link.Name == item.Name })
		if i >= 0 && !item.Disabled {
			link := before[i]
			link.NoCarrier = true
			links = append(links, link)
		}
	}
	return links
}

func interfacesWithCarrier(links []model.Interface) []model.Interface {
	return slices.DeleteFunc(slices.Clone(links), func(link model.Interface) bool { return link.NoCarrier })
}

func (s *Speaker) lacksCarrier(name string) bool {
	return slices.ContainsFunc(s.network.interfaces, func(link model.Interface) bool { return link.NoCarrier && link.Name == name })
}
