package speaker

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// withRoutesViaHolders returns a copy of the planned gateways with their ViaHolders. Plans do not know the holders of other nodes.
func (s *Speaker) withRoutesViaHolders(gateways []model.GatewayRoute) []model.GatewayRoute {
	gateways = slices.Clone(gateways)
	for i, gateway := range gateways {
		for _, vip := range gateway.VIPs {
			if _, err := plan.Interface(s.interfaces, vip, nil); err == nil {
				continue // the node reaches the VIP on its link
			}
			if route, found := s.routeViaHolder(vip); found {
				gateways[i].ViaHolders = append(gateways[i].ViaHolders, route)
			}
		}
	}
	return gateways
}

// routeViaHolder finds an address of a VIP's holder on a link of this node.
func (s *Speaker) routeViaHolder(vip netip.Addr) (route model.HolderRoute, found bool) {
	r := s.table.find(viprequest.VIPName(vip))
	if r.vip == nil || !r.vip.Spec.OnLAN() || r.held || r.routed {
		return route, false
	}
	holder := append(s.elector.Holders(r.vip.Name), "")[0]
	if latest := s.cluster.VIP(r.vip.Name); latest != nil && s.role.resting { // a resting speaker has no Leases
		holder = latest.Status.Node
	}
	at, known := slices.BinarySearchFunc(s.nodes.all, holder, func(n plan.NodeInfo, name string) int { return strings.Compare(n.Name, name) })
	if !known || holder == s.config.Node {
		return route, false
	}
	for _, addr := range s.nodes.all[at].Addresses {
		if link, err := plan.Interface(s.interfaces, addr, nil); err == nil && addr.Is4() == vip.Is4() {
			return model.HolderRoute{VIP: vip, Holder: addr, Interface: link}, true
		}
	}
	return route, false
}
