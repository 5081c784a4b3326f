package controller

import (
	"fmt"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// gatewayFor returns the gateway of a pool in the family of a VIP. While an entry is invalid, the VIP keeps its gateway.
func gatewayFor(vip *v1alpha1.VIPSpec, gateways []v1alpha1.GatewayAddress) (found v1alpha1.GatewayAddress) {
	addr, _ := netip.ParseAddr(vip.Address) // a reservation may have no address yet
	for _, gateway := range gateways {
		router, _, err := gateway.Parse()
		if err != nil {
			found = vip.Gateway
		} else if addr.IsValid() && router.Is4() == addr.Is4() {
			return gateway
		}
	}
	return found
}

// gatewayProblems names the invalid gateways and cluster networks of a pool, and the ranges that its gateways leave out.
// Only speakers know whether a gateway answers.
func gatewayProblems(spec *v1alpha1.VIPPoolSpec) (problems []string) {
	served := map[iprange.Family]bool{}
	for _, gateway := range spec.Gateways {
		router, _, err := gateway.Parse()
		if err != nil {
			problems = append(problems, "spec.gateways: "+err.Error())
			continue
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
	for _, network := range spec.ClusterNetworks {
		if _, err := network.Parse(); err != nil {
			problems = append(problems, "spec.clusterNetworks: "+err.Error())
		}
	}
	return problems
}
