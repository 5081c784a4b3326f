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

// A host with several subnets replies to clients behind routers through its default route, unless a routing rule says otherwise.

// checkNodeReturnPaths checks all subnets of a speaker's node, because the command does not know the VIPs.
func checkNodeReturnPaths() sysctl.Finding {
	routes, err := findAsymmetricRoutes()
	return describeReturnPaths(routes, err,
		"add the router of %s to spec.gateways of the VIPPools in that subnet. If it is already set, or if no VIPPool is in that "+
			"subnet, ignore this note")
}

// checkFileReturnPaths checks the subnets that have a VIP of fairlead-lb without a gateway.
func checkFileReturnPaths(find func() ([]netif.AsymmetricRoute, error), vips []*v1alpha1.VIP) sysctl.Finding {
	routes, err := find()
	routes = slices.DeleteFunc(routes, func(route netif.AsymmetricRoute) bool {
		return !slices.ContainsFunc(vips, func(vip *v1alpha1.VIP) bool { return repliesUseRoute(vip, route) })
	})
	return describeReturnPaths(routes, err, "in the configuration file, set the field \"gateway\" of these VIPs to the router of %s")
}

// repliesUseRoute reports whether the replies from a VIP take an asymmetric route.
func repliesUseRoute(vip *v1alpha1.VIP, route netif.AsymmetricRoute) bool {
	addr, _ := netip.ParseAddr(vip.Spec.Address) // the file is valid
	isOnInterface := slices.Contains(vip.Spec.Interfaces, route.Interface) && addr.Is4() == route.Network.Addr().Is4()
	return vip.Spec.Gateway == "" && (route.Network.Contains(addr) || isOnInterface)
}

// describeReturnPaths returns the row of the table. remedy is a format for the subnet.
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
