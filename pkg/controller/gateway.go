package controller

import (
	"fmt"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// gatewayForFamilyOf returns the gateway that has the same IP family as the VIP, or "".
func gatewayForFamilyOf(vip *v1alpha1.VIPSpec, gateways []v1alpha1.GatewayAddress) v1alpha1.GatewayAddress {
	addr, _ := netip.ParseAddr(vip.Address) // a reservation may have no address yet
	for _, gateway := range gateways {
		if router, _, err := gateway.Parse(); err == nil && addr.IsValid() && router.Is4() == addr.Is4() {
			return gateway
		}
	}
	return ""
}

// missingGatewayWarnings warns about each IP family for which a pool has addresses but no gateway, if the pool sets
// spec.gateways. It does not check whether a gateway is reachable, which only speakers can do.
func missingGatewayWarnings(spec *v1alpha1.VIPPoolSpec) (problems []string) {
	served := map[iprange.Family]bool{}
	for _, gateway := range spec.Gateways {
		router, _, err := gateway.Parse()
		if err != nil {
			return nil // the condition Ready has the error
		}
		served[iprange.FamilyOf(router)] = true
	}
	addresses, _ := iprange.Parse(spec.Addresses) // the condition Ready has the error
	for _, family := range []iprange.Family{iprange.IPv4, iprange.IPv6} {
		if len(served) > 0 && !served[family] && addresses.Capacity(family).Sign() > 0 {
			problems = append(problems, fmt.Sprintf("spec.gateways has no %s gateway, so replies from these VIPs use the nodes' normal routing "+
				"table. If clients in other subnets get no replies, add a gateway of that IP family", family))
		}
	}
	return problems
}
