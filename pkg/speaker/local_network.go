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
	interfaces    []model.Interface // includes those that have lost their carrier: see interfacesForPlan
	upInterfaces  []model.Interface // the interfaces that have a carrier
	addresses     []netip.Addr      // the node's own addresses, without the VIPs of this speaker
	proxyUsesIPVS bool              // kube-proxy runs in ipvs mode

	// stale makes the next reconcile read the other fields from the kernel again. Any goroutine may set it.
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
	if !slices.Equal(s.network.addresses, own) { // for example, the network plugin has started
		s.deadNodes.RoutesChanged()
	}
	s.network.addresses = own
	s.network.proxyUsesIPVS = hasKubeProxyDevice(found)
	s.datapath.Invalidate(datapath.LayerAddresses)
	return nil
}

// interfacesForPlan returns the interfaces that have a carrier, and those from the previous list that have lost it. When a
// switch restarts, all nodes lose their carrier, so the VIPs, backends and routes of such an interface must stay. It also keeps
// its last known subnets, because some network managers remove the addresses while there is no carrier.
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
