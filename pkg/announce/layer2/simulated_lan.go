package layer2

import (
	"net"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// NewOnWire returns an Announcer for a host of a simulated LAN. It calls write with the name of an interface and an
// Ethernet frame. Hear passes the frames of other hosts.
func NewOnWire(cfg Config, mac net.HardwareAddr, write func(name string, frame []byte)) *Announcer {
	cfg.link = simulatedLink{mac, write}
	return New(cfg)
}

// Hear passes a frame of a simulated LAN that the filters of the sockets would accept.
func (a *Announcer) Hear(name string, frame []byte) {
	a.monitor.receive(name, frame)
}

// simulatedLink is a link without sockets.
type simulatedLink struct {
	mac   net.HardwareAddr
	write func(name string, frame []byte)
}

func (w simulatedLink) send(b model.Binding, allowed func(netip.Addr) bool) (sent bool, err error) {
	frames, err := announcementFrames(b.Addr, w.mac, false)
	if err != nil || !allowed(b.Addr) {
		return false, err
	}
	for _, frame := range frames {
		w.write(b.Interface, frame)
	}
	return true, nil
}

func (w simulatedLink) probe(b model.Binding) error {
	frame, err := probeFrame(b.Addr, w.mac)
	if err == nil {
		w.write(b.Interface, frame)
	}
	return err
}

func (w simulatedLink) answerProbe(b model.Binding, to macAddr, allowed func(netip.Addr) bool) error {
	frame, err := arpProbeReply(b.Addr, w.mac, to[:])
	if err == nil && allowed(b.Addr) {
		w.write(b.Interface, frame)
	}
	return err
}

func (w simulatedLink) isOwnMAC(mac macAddr) bool       { return mac == macAddr(w.mac) }
func (simulatedLink) ensureSocket(string) (bool, error) { return false, nil }
func (simulatedLink) catchUp()                          {}
func (simulatedLink) close()                            {}
