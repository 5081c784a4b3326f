package layer2

import (
	"net"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// NewOnWire returns an Announcer for a simulated LAN. It calls send in the place of each announcement and
// each probe. Hear passes the packets of other hosts.
func NewOnWire(cfg Config, send func(b model.Binding, probing bool)) *Announcer {
	cfg.link = simulatedLink(send)
	return New(cfg)
}

// Hear passes a packet of a simulated LAN.
func (a *Announcer) Hear(s model.AddressClaim) {
	if mac, err := net.ParseMAC(s.MAC); err == nil {
		a.monitor.queueClaim(claimKey{model.Binding{Addr: s.Addr, Interface: s.Interface}, macAddr(mac), s.Probing})
	}
}

// simulatedLink is a link without sockets. The simulated kernel answers the probes of other hosts.
type simulatedLink func(b model.Binding, probing bool)

func (w simulatedLink) send(b model.Binding, allowed func(netip.Addr) bool) (sent bool, err error) {
	sent = allowed(b.Addr)
	if sent {
		w(b, false)
	}
	return sent, nil
}

func (w simulatedLink) probe(b model.Binding) error {
	w(b, true)
	return nil
}

func (simulatedLink) ensureSocket(string) (bool, error)                               { return false, nil }
func (simulatedLink) answerProbe(model.Binding, macAddr, func(netip.Addr) bool) error { return nil }
func (simulatedLink) catchUp()                                                        {}
func (simulatedLink) isOwnMAC(macAddr) bool                                           { return false }
func (simulatedLink) close()                                                          {}
