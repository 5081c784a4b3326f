package setup

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// A host with several subnets sends its replies to remote clients through its default route, unless a routing rule says
// otherwise. The checks in this file find the subnets for which replies would then leave through the wrong interface.

// checkNodeReturnPaths checks the return path of all subnets of a speaker's node, because the "check" command does not
// know which subnets have VIPs.
func checkNodeReturnPaths() sysctl.Finding {
	routes, err := findAsymmetricRoutes()
	return describeReturnPaths(routes, err,
		"add the router of %s to spec.gateways of the VIPPools in that subnet. If it is already set, or if no VIPPool is in that "+
			"subnet, ignore this note")
}

// checkFileReturnPaths checks the return path of the subnets in which lb.yaml has a VIP without a gateway.
func checkFileReturnPaths(find func() ([]netif.AsymmetricRoute, error), vips []*v1alpha1.VIP) sysctl.Finding {
	routes, err := find()
	routes = slices.DeleteFunc(routes, func(route netif.AsymmetricRoute) bool {
		return !slices.ContainsFunc(vips, func(vip *v1alpha1.VIP) bool { return repliesUseRoute(vip, route) })
	})
	return describeReturnPaths(routes, err, "in the configuration file, set the field \"gateway\" of these VIPs to the router of %s")
}

// repliesUseRoute reports whether replies from the VIP would take the given asymmetric route.
func repliesUseRoute(vip *v1alpha1.VIP, route netif.AsymmetricRoute) bool {
	addr, _ := netip.ParseAddr(vip.Spec.Address) // cannot fail: lb.yaml has been validated
	isOnInterface := slices.Contains(vip.Spec.Interfaces, route.Interface) && addr.Is4() == route.Network.Addr().Is4()
	return vip.Spec.Gateway == "" && (route.Network.Contains(addr) || isOnInterface)
}

// describeReturnPaths returns the "return paths" finding. remedy is a format string that takes the subnet.
func describeReturnPaths(routes []netif.AsymmetricRoute, err error, remedy string) sysctl.Finding {
	finding := sysctl.Finding{
		What:  "return paths",
		State: sysctl.OK,
		Why:   "replies to clients behind a router must leave through the interface that has the VIP",
	}
	if err != nil {
		finding.State, finding.Detail = sysctl.Note, err.Error()
		return finding
	}
	var details []string
	for _, route := range routes {
		effect := "have no route for replies to remote clients"
		if route.Answers != "" {
			effect = "send replies to remote clients through " + route.Answers + ", which is a different interface, " +
				"and routers or hosts with rp_filter=1 drop such replies"
		}
		details = append(details, fmt.Sprintf("VIPs in %s on %s %s", route.Network, route.Interface, effect))
		finding.State, finding.Remedy = sysctl.Note, fmt.Sprintf(remedy, route.Network)
	}
	finding.Detail = strings.Join(details, "; ")
	return finding
}

func findAsymmetricRoutes() ([]netif.AsymmetricRoute, error) {
	interfaces, err := netif.New(nil)
	if err != nil {
		return nil, err
	}
	defer interfaces.Close()
	return interfaces.AsymmetricRoutes()
}
