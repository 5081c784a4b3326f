package speaker

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/model"
)

// linksToPlan returns the interfaces with a carrier, and those of the last plan that have lost theirs. A switch that
// restarts takes the carrier from all nodes, so the VIPs, backends and routes of such an interface stay. It keeps its last
// networks, because some network managers remove the addresses meanwhile.
func linksToPlan(found []netif.Interface, before []model.Interface) []model.Interface {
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

func withCarrier(links []model.Interface) []model.Interface {
	return slices.DeleteFunc(slices.Clone(links), func(link model.Interface) bool { return link.NoCarrier })
}

func (s *Speaker) lacksCarrier(name string) bool {
	return slices.ContainsFunc(s.links, func(link model.Interface) bool { return link.NoCarrier && link.Name == name })
}
