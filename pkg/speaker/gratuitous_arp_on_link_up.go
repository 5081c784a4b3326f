package speaker

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// reannounceVIPsOnLinkUp sends gratuitous ARP and unsolicited neighbor advertisements at once for the VIPs on
// interfaces that came up or changed their MAC address. Otherwise neighbours would have to wait up to 30 s for the next
// periodic announcement.
func (s *Speaker) reannounceVIPsOnLinkUp(upInterfaces []model.Interface) {
	for _, item := range upInterfaces {
		known := slices.ContainsFunc(s.localNetwork.interfacesWithCarrier, func(before model.Interface) bool {
			return before.Name == item.Name && before.MAC == item.MAC
		})
		if known {
			continue
		}
		for _, r := range s.vipStates.oldAndNewRows() {
			if r.boundInterface == item.Name {
				s.config.Kernel.Announcer.Repeat(model.Binding{Addr: r.addr, Interface: r.boundInterface})
			}
		}
	}
}

// While a node receives nothing from any other speaker, it repeats its gratuitous ARP every isolatedReannounceInterval,
// for up to isolatedReannounceDuration. A node with more than maxIsolatedReannounceVIPs VIPs skips these repetitions,
// because they would flood the LAN.
const isolatedReannounceInterval, isolatedReannounceDuration, maxIsolatedReannounceVIPs = 10 * time.Second, 2 * time.Minute, 100

// reannounceVIPsIfPeersWereSilent repeats the gratuitous ARP while this node receives nothing from any other speaker,
// and once more when contact is restored. The node's link may have dropped all packets without losing carrier. In that
// case there is no link-up event that would trigger an announcement.
func (s *Speaker) reannounceVIPsIfPeersWereSilent(boundVIPs []model.Binding, status election.Status, now time.Time) {
	n := &s.nodes
	// If the link already dropped all packets when this speaker started, the first reply shows that it works again.
	due := !n.noPeerHeardSince.IsZero() || n.awaitedFirstReply && !status.AwaitsFirstReply
	n.awaitedFirstReply = status.AwaitsFirstReply
	if !n.peerTableAtLastUpdate.Alone(s.heartbeat.nodeInfoFromLastReconcile.Unheard) {
		n.noPeerHeardSince = time.Time{}
	} else {
		if n.noPeerHeardSince.IsZero() {
			n.noPeerHeardSince = now
		}
		if len(n.all) < 2 || len(boundVIPs) > maxIsolatedReannounceVIPs || now.Sub(n.noPeerHeardSince) > isolatedReannounceDuration {
			return
		}
		if now.Before(n.nextGratuitousARPAt) {
			due = false
		} else {
			n.nextGratuitousARPAt = now.Add(isolatedReannounceInterval)
		}
		s.requeueAfter(n.nextGratuitousARPAt.Sub(now))
	}
	if due {
		for _, binding := range boundVIPs {
			s.config.Kernel.Announcer.Repeat(binding)
		}
	}
}
