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

// transport sends announcements and probes.
type transport interface {
	// ensureSocket makes sure that the socket matches the current state of the interface. It
	// reports whether it replaced a socket: neighbours may then know an old MAC address or have
	// missed announcements.
	ensureSocket(name string) (changed bool, err error)
	// send announces a binding. It calls allowed before every packet and returns false if it was
	// not allowed. Call ensureSocket first.
	send(b model.Binding, form arpForm, allowed func(netip.Addr) bool) (sent bool, err error)
	// sendQuery sends an ARP or NDP request for an address, and from then on listens for other hosts that use the address.
	// Call ensureSocket first.
	sendQuery(q addressQuery) error
	// answerProbe tells a host that probes for a binding's address that the address is taken, if
	// allowed.
	answerProbe(b model.Binding, to macAddr, allowed func(netip.Addr) bool) error
	// readPendingFrames handles all frames that have arrived so far.
	readPendingFrames()
	// isOwnMAC reports whether a MAC address belongs to this host.
	isOwnMAC(mac macAddr) bool
	close()
}

// sendTimeout bounds how long a packet may wait for room in the socket's buffer. It must be short, because
// Announcer.Set is blocked while a packet is being sent.
const sendTimeout = 100 * time.Millisecond

// socketTransport is the link of the real kernel. Each interface has one packet socket for sending and
// one for listening per address family. Packet sockets, unlike ARP or ICMPv6 sockets, need no
// address on the interface and allow full control over the frame.
type socketTransport struct {
	monitor       *claimMonitor
	sockets       map[string]*interfaceSocket
	readers       sync.WaitGroup
	ownMACs       map[macAddr]bool // MAC addresses of this host
	ownMACsReadAt time.Time
}

type interfaceSocket struct {
	conn         *packet.Conn // nil after a failure
	ifIndex      int
	mac          net.HardwareAddr
	isIPv6Router bool
	arpListener  *listener // nil until needed
	ndpListener  *listener // nil until needed

	addresses       []netip.Prefix // the interface's addresses without VIPs, cached by readAddresses
	addressesReadAt time.Time
}

func newSocketTransport(
	monitor *claimMonitor,
) *socketTransport {
	return &socketTransport{monitor: monitor, sockets: map[string]*interfaceSocket{}}
}

func (p *socketTransport) ensureSocket(name string) (changed bool, err error) {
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
	if isOpen && s.ifIndex == ifi.Index && bytes.Equal(s.mac, ifi.HardwareAddr) {
		s.isIPv6Router = isIPv6Router(name)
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

	p.sockets[name] = &interfaceSocket{
		conn: conn, ifIndex: ifi.Index, mac: ifi.HardwareAddr, isIPv6Router: isIPv6Router(name),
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

func (p *socketTransport) send(b model.Binding, form arpForm, allowed func(netip.Addr) bool) (sent bool, err error) {
	s, err := p.socketFor(b)
	if err != nil {
		return false, err
	}
	all, err := announcementFrames(b.Addr, s.mac, s.isIPv6Router)
	if err != nil {
		return false, err
	}
	for _, frame := range form.selectFrames(all) {
		if !allowed(b.Addr) {
			return false, nil
		}
		if err := s.write(frame); err != nil {
			return false, fmt.Errorf("announce %s on %s: %w", b.Addr, b.Interface, err)
		}
	}
	return true, p.listenForAddress(s, b)
}

func (p *socketTransport) sendQuery(q addressQuery) error {
	b := q.Binding
	s, err := p.socketFor(b)
	if err != nil {
		return err
	}
	if err := p.listenForAddress(s, b); err != nil {
		return err
	}

	if q.fromOwnIP {
		s.readAddresses()
	}
	frame, err := q.buildFrame(s.mac, sourceIPFor(q.Addr, s.addresses))
	if err != nil {
		return err
	}

	if err := s.write(frame); err != nil {
		return fmt.Errorf("probe for %s on %s: %w", b.Addr, b.Interface, err)
	}
	return nil
}

func (p *socketTransport) answerProbe(
	b model.Binding, to macAddr, allowed func(netip.Addr) bool,
) error {
	s, err := p.socketFor(b)
	if err != nil || !allowed(b.Addr) {
		return err
	}
	frame, err := arpProbeReply(b.Addr, s.mac, to[:])
	if err != nil {
		return err
	}
	return s.write(frame)
}

func (p *socketTransport) socketFor(b model.Binding) (*interfaceSocket, error) {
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
func (s *interfaceSocket) write(frame []byte) (err error) {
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
func (s *interfaceSocket) close() {
	if s.conn != nil {
		_ = s.conn.Close()
	}
	s.arpListener.close()
	s.ndpListener.close()
	s.conn = nil
	s.arpListener = nil
	s.ndpListener = nil
}

func (p *socketTransport) close() {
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
