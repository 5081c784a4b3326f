package speaker

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// withoutPodInterfaces returns only the interfaces that can affect a plan: those with a subnet, and those that are named by a
// VIP, by its gateway, or by the zone of a router's address. Otherwise every pod that starts or stops would make the speaker
// plan all VIPs again.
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
