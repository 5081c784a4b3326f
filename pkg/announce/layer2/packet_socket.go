package layer2

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/mdlayher/packet"

	"github.com/fairlead/fairlead/pkg/model"
)

// link sends announcements and probes.
type link interface {
	// ensureSocket makes sure that the socket matches the current state of the interface. It
	// reports whether it replaced a socket: neighbours may then know an old MAC address or have
	// missed announcements.
	ensureSocket(name string) (changed bool, err error)
	// send announces a binding. It calls allowed before every packet and returns false if it was
	// not allowed. Call ensureSocket first.
	send(b model.Binding, form form, allowed func(netip.Addr) bool) (sent bool, err error)
	// ask sends an ARP or NDP request for an address, and from then on listens for other hosts that use the address.
	// Call ensureSocket first.
	ask(q question) error
	// answerProbe tells a host that probes for a binding's address that the address is taken, if
	// allowed.
	answerProbe(b model.Binding, to macAddr, allowed func(netip.Addr) bool) error
	// catchUp handles all frames that have arrived so far.
	catchUp()
	// isOwnMAC reports whether a MAC address belongs to this host.
	isOwnMAC(mac macAddr) bool
	close()
}

// sendTimeout bounds how long a packet may wait for room in the socket's buffer. It must be short, because
// Announcer.Set is blocked while a packet is being sent.
const sendTimeout = 100 * time.Millisecond

// packetLink is the link of the real kernel. Each interface has one packet socket for sending and
// one for listening per address family. Packet sockets, unlike ARP or ICMPv6 sockets, need no
// address on the interface and allow full control over the frame.
type packetLink struct {
	monitor    *monitor
	sockets    map[string]*socket
	readers    sync.WaitGroup
	macs       map[macAddr]bool // MAC addresses of this host
	macsReadAt time.Time
}

type socket struct {
	conn   *packet.Conn // nil after a failure
	index  int
	mac    net.HardwareAddr
	router bool
	arp    *listener // nil until needed
	ndp    *listener // nil until needed

	addresses   []netip.Prefix // the interface's addresses without VIPs, cached by readAddresses
	addressesAt time.Time
}

func newPacketLink(
	monitor *monitor,
) *packetLink {
	return &packetLink{monitor: monitor, sockets: map[string]*socket{}}
}

func (p *packetLink) ensureSocket(name string) (changed bool, err error) {
	ifi, err := interfaceByName(name)
	if err == nil {
		err = checkEthernet(ifi)
	}
	s, existed := p.sockets[name]
	if err != nil {
		if existed {
			s.close()
		}
		return false, fmt.Errorf("announce on %s: %w", name, err)
	}
	isOpen := existed && s.conn != nil
	if isOpen && s.index == ifi.Index && bytes.Equal(s.mac, ifi.HardwareAddr) {
		s.router = isIPv6Router(name)
		return false, nil
	}
	if existed {
		s.close()
	}
	// With protocol 0 the socket receives nothing.
	conn, err := packet.Listen(ifi, packet.Raw, 0, nil)
	if err != nil {
		return false, fmt.Errorf("announce on %s: open a packet socket (needs CAP_NET_RAW): %w",
			name, err)
	}
	if err := conn.SetWriteDeadline(time.Now().Add(sendTimeout)); err != nil {
		return false,
			errors.Join(fmt.Errorf("announce on %s: set the send timeout: %w", name, err),
				conn.Close())
	}
	p.sockets[name] = &socket{
		conn: conn, index: ifi.Index, mac: ifi.HardwareAddr, router: isIPv6Router(name),
	}
	return existed, nil
}

func checkEthernet(ifi *net.Interface) error {
	switch {
	case len(ifi.HardwareAddr) != len(broadcast):
		return fmt.Errorf(
			"the interface has no MAC address. Layer 2 mode only works on Ethernet interfaces",
		)
	case ifi.Flags&net.FlagUp == 0 || ifi.Flags&net.FlagRunning == 0:
		return fmt.Errorf("the interface is down")
	default:
		return nil
	}
}

func (p *packetLink) send(b model.Binding, form form, allowed func(netip.Addr) bool) (sent bool, err error) {
	s, err := p.socket(b)
	if err != nil {
		return false, err
	}
	all, err := announcementFrames(b.Addr, s.mac, s.router)
	if err != nil {
		return false, err
	}
	for _, frame := range form.pick(all) {
		if !allowed(b.Addr) {
			return false, nil
		}
		if err := s.write(frame); err != nil {
			return false, fmt.Errorf("announce %s on %s: %w", b.Addr, b.Interface, err)
		}
	}
	return true, p.listenFor(s, b)
}

func (p *packetLink) ask(q question) error {
	b := q.Binding
	s, err := p.socket(b)
	if err != nil {
		return err
	}
	if err := p.listenFor(s, b); err != nil {
		return err
	}
	if q.ordinary {
		s.readAddresses()
	}
	frame, err := q.frame(s.mac, senderFor(q.Addr, s.addresses))
	if err != nil {
		return err
	}
	if err := s.write(frame); err != nil {
		return fmt.Errorf("probe for %s on %s: %w", b.Addr, b.Interface, err)
	}
	return nil
}

func (p *packetLink) answerProbe(
	b model.Binding, to macAddr, allowed func(netip.Addr) bool,
) error {
	s, err := p.socket(b)
	if err != nil || !allowed(b.Addr) {
		return err
	}
	frame, err := arpProbeReply(b.Addr, s.mac, to[:])
	if err != nil {
		return err
	}
	return s.write(frame)
}

func (p *packetLink) socket(b model.Binding) (*socket, error) {
	s := p.sockets[b.Interface]
	if s == nil || s.conn == nil {
		return nil, fmt.Errorf("announce %s on %s: the packet socket failed", b.Addr, b.Interface)
	}
	return s, nil
}

// write sends a frame. After an error such as ENETDOWN or ENXIO it closes the socket, so that the next call of
// ensureSocket opens a new one. A timeout does not mean that the socket is broken: the write deadline is not renewed
// for every frame, because that would cost more than sending. The deadline may also expire while the process waits for
// a CPU. So after a timeout, write sets a new deadline and tries again, at most twice.
func (s *socket) write(frame []byte) (err error) {
	to := &packet.Addr{HardwareAddr: net.HardwareAddr(frame[:len(broadcast)])}
	_, err = s.conn.WriteTo(frame, to)
	for tries := 0; tries < 2 && errors.Is(err, os.ErrDeadlineExceeded); tries++ {
		err = s.conn.SetWriteDeadline(time.Now().Add(sendTimeout))
		if err == nil {
			_, err = s.conn.WriteTo(frame, to)
		}
	}
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		s.close()
	}
	return err
}

// close closes the sockets. It ignores errors, because there is no buffered data to lose.
func (s *socket) close() {
	if s.conn != nil {
		_ = s.conn.Close()
	}
	s.arp.close()
	s.ndp.close()
	s.conn = nil
	s.arp = nil
	s.ndp = nil
}

func (p *packetLink) close() {
	for _, s := range p.sockets {
		s.close()
	}
	p.readers.Wait()
}

// isIPv6Router reports whether the node forwards IPv6 on the interface. An advertisement has to
// say so (RFC 4861, section 4.4), otherwise hosts that use the node as their router stop doing so.
func isIPv6Router(name string) bool {
	value, err := os.ReadFile("/proc/sys/net/ipv6/conf/" + name + "/forwarding")
	return err == nil && len(value) > 0 && value[0] != '0'
}
