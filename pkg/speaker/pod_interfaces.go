package speaker

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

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
