package speaker

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// reannounce sends gratuitous ARP and unsolicited neighbor advertisements at once for the VIPs on interfaces that
// came up or changed their MAC address. Otherwise the VIPs would wait for the announcer's next refresh, up to 30
// s.
func (s *Speaker) reannounce(now []model.Interface) {
	for _, item := range now {
		known := slices.ContainsFunc(s.network.upInterfaces, func(before model.Interface) bool {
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

// A node that has lost all its peers repeats its gratuitous ARP every aloneRepeatEvery, for aloneRepeatFor. With more than
// aloneRepeatVIPs that would flood the LAN.
const aloneRepeatEvery, aloneRepeatFor, aloneRepeatVIPs = 10 * time.Second, 2 * time.Minute, 100

// reannounceAfterIsolation repeats the gratuitous ARP of a node that hears no other speaker, and once more when it hears
// one. Its link may have been silent without a loss of carrier.
func (s *Speaker) reannounceAfterIsolation(bound []model.Binding, now time.Time) {
	n := &s.nodes
	due := !n.aloneSince.IsZero()
	if !n.peers.Alone(s.heartbeat.lastReconciled.Unheard) {
		n.aloneSince = time.Time{}
	} else {
		if n.aloneSince.IsZero() {
			n.aloneSince = now
		}
		if len(n.all) < 2 || len(bound) > aloneRepeatVIPs || now.Sub(n.aloneSince) > aloneRepeatFor {
			return
		}
		if now.Before(n.repeatAt) {
			due = false
		} else {
			n.repeatAt = now.Add(aloneRepeatEvery)
		}
		s.replanIn(n.repeatAt.Sub(now))
	}
	if due {
		for _, binding := range bound {
			s.config.Kernel.Announcer.Repeat(binding)
		}
	}
}
