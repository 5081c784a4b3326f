package layer2

import (
	"net"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// NewOnWire returns an Announcer for a host on a simulated LAN. The Announcer sends each Ethernet frame by calling
// write with the name of the interface. Use Hear to deliver the frames of other hosts.
func NewOnWire(cfg Config, mac net.HardwareAddr, write func(name string, frame []byte)) *Announcer {
	cfg.transport = simulatedTransport{mac, write}
	return New(cfg)
}

// Hear delivers a frame from a simulated LAN to the Announcer. The frame must be one that arpFilter or ndpFilter
// accepts.
func (a *Announcer) Hear(name string, frame []byte) {
	a.claimMonitor.handleFrame(name, frame)
}

// simulatedTransport is a link without sockets.
type simulatedTransport struct {
	mac        net.HardwareAddr
	writeFrame func(name string, frame []byte)
}

func (w simulatedTransport) send(b model.Binding, form arpForm, allowed func(netip.Addr) bool) (sent bool, err error) {
	frames, err := announcementFrames(b.Addr, w.mac, false)
	if err != nil || !allowed(b.Addr) {
		return false, err
	}
	for _, frame := range form.selectFrames(frames) {
		w.writeFrame(b.Interface, frame)
	}
	return true, nil
}

// sendQuery sends an ARP or NDP request on the simulated LAN. If the request needs a source IP, it uses a link-local address
// that is derived from the host's MAC address.
func (w simulatedTransport) sendQuery(q addressQuery) error {
	sender := netip.AddrFrom16([16]byte{0xfe, 0x80, 15: w.mac[5]})
	if q.Addr.Is4() {
		sender = netip.AddrFrom4([4]byte{169, 254, 1, w.mac[5]})
	}
	frame, err := q.buildFrame(w.mac, sender)
	if err == nil {
		w.writeFrame(q.Interface, frame)
	}
	return err
}

func (w simulatedTransport) answerProbe(b model.Binding, to macAddr, allowed func(netip.Addr) bool) error {
	frame, err := arpProbeReply(b.Addr, w.mac, to[:])
	if err == nil && allowed(b.Addr) {
		w.writeFrame(b.Interface, frame)
	}
	return err
}

func (w simulatedTransport) isOwnMAC(mac macAddr) bool       { return mac == macAddr(w.mac) }
func (simulatedTransport) ensureSocket(string) (bool, error) { return false, nil }
func (simulatedTransport) readPendingFrames()                {}
func (simulatedTransport) close()                            {}
