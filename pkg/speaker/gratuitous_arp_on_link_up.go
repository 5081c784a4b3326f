package speaker

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// reannounce sends gratuitous ARP and unsolicited neighbor advertisements at once for the VIPs on interfaces that
// came up or changed their MAC address. Otherwise the VIPs would wait for the announcer's next refresh, up to 30
// s.
func (s *Speaker) reannounce(now []model.Interface) {
	for _, item := range now {
		known := slices.ContainsFunc(s.interfaces, func(before model.Interface) bool {
			return before.Name == item.Name && before.MAC == item.MAC
		})
		if known {
			continue
		}
		for _, r := range s.table.all() {
			if r.bound == item.Name {
				s.config.Kernel.Announcer.Repeat(model.Binding{Addr: r.addr, Interface: r.bound})
			}
		}
	}
}
