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

// reannounceAfterIsolation repeats the gratuitous ARP of a node that has heard no other speaker, or no witness, until now.
// Its link may have been silent without a loss of carrier.
func (s *Speaker) reannounceAfterIsolation(before, now nodeInputs) {
	foundPeer := !before.hasPeer(s.config.Node) && now.hasPeer(s.config.Node)
	if !foundPeer && before.returnedLinks == now.returnedLinks {
		return
	}
	for _, r := range s.table.all() {
		if r.bound != "" {
			s.config.Kernel.Announcer.Repeat(model.Binding{Addr: r.addr, Interface: r.bound})
		}
	}
}

func (in nodeInputs) hasPeer(self string) bool {
	for node := range in.speakers {
		if node != self && !slices.Contains(in.silent, node) {
			return true
		}
	}
	return false
}
