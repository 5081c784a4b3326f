package speaker

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// reannounceOnLinkUp sends gratuitous ARP and unsolicited neighbor advertisements at once for the VIPs on interfaces
// that came up or changed their MAC address. Otherwise neighbours would have to wait up to 30 s for the next periodic
// announcement.
func (s *Speaker) reannounceOnLinkUp(now []model.Interface) {
	for _, item := range now {
		known := slices.ContainsFunc(s.network.upInterfaces, func(before model.Interface) bool {
			return before.Name == item.Name && before.MAC == item.MAC
		})
		if known {
			continue
		}
		for _, r := range s.table.rowPairs() {
			if r.boundInterface == item.Name {
				s.config.Kernel.Announcer.Repeat(model.Binding{Addr: r.addr, Interface: r.boundInterface})
			}
		}
	}
}

// A node that hears no other speaker repeats its gratuitous ARP every isolatedReannounceInterval, for up to
// isolatedReannounceDuration. A node with more than maxIsolatedReannounceVIPs VIPs does not, because it would flood the
// LAN.
const isolatedReannounceInterval, isolatedReannounceDuration, maxIsolatedReannounceVIPs = 10 * time.Second, 2 * time.Minute, 100

// reannounceAfterIsolation repeats the gratuitous ARP while this node hears no other speaker, and once more when it
// hears one again. The node's link may have dropped all packets without losing carrier, so no link-up event would
// trigger an announcement.
func (s *Speaker) reannounceAfterIsolation(bound []model.Binding, now time.Time) {
	n := &s.nodes
	due := !n.isolatedSince.IsZero()
	if !n.peers.Alone(s.heartbeat.reconciledInfo.Unheard) {
		n.isolatedSince = time.Time{}
	} else {
		if n.isolatedSince.IsZero() {
			n.isolatedSince = now
		}
		if len(n.all) < 2 || len(bound) > maxIsolatedReannounceVIPs || now.Sub(n.isolatedSince) > isolatedReannounceDuration {
			return
		}
		if now.Before(n.nextReannounceAt) {
			due = false
		} else {
			n.nextReannounceAt = now.Add(isolatedReannounceInterval)
		}
		s.requeueAfter(n.nextReannounceAt.Sub(now))
	}
	if due {
		for _, binding := range bound {
			s.config.Kernel.Announcer.Repeat(binding)
		}
	}
}
