package tickle

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/ippacket"
)

// sendBuffer is the size of the socket's send buffer, where packets stay while they wait for ARP or NDP. With the
// default size, one unreachable client could block the packets to all others.
const sendBuffer = 8 << 20

// Sender sends tickles through raw sockets, which it opens on first use. The sockets do not receive packets.
type Sender struct {
	mu      sync.Mutex
	sockets map[int]int // by address family
}

// Send sends one tickle to a client. It passes the source address to the route lookup, because a VIP may have its
// own gateway.
func (s *Sender) Send(from, to netip.AddrPort) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	family, source, destination := sendmsgArgs(from.Addr(), to.Addr())
	socket, err := s.open(family)
	if err != nil {
		return fmt.Errorf("open a raw socket: %w (needed: CAP_NET_RAW)", err)
	}
	if err := unix.Sendmsg(socket, ticklePacket(from, to), source, destination, 0); err != nil {
		return fmt.Errorf("send a SYN-ACK from %s to %s: %w", from, to, err)
	}
	return nil
}

// Inject sends a segment whose source may be another host. It is routed like a packet of this node.
func (s *Sender) Inject(segment ippacket.Segment) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	family, _, destination := sendmsgArgs(segment.From.Addr(), segment.To.Addr())
	socket, err := s.open(family)
	if err != nil {
		return fmt.Errorf("open a raw socket: %w (needed: CAP_NET_RAW)", err)
	}
	if err := unix.Sendto(socket, segment.Packet(), 0, destination); err != nil {
		return fmt.Errorf("send a TCP segment from %s to %s: %w", segment.From, segment.To, err)
	}
	return nil
}

func sendmsgArgs(from, to netip.Addr) (family int, source []byte, destination unix.Sockaddr) {
	if to.Is4() {
		return unix.AF_INET, unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: from.As4()}), &unix.SockaddrInet4{Addr: to.As4()}
	}
	return unix.AF_INET6, unix.PktInfo6(&unix.Inet6Pktinfo{Addr: from.As16()}), &unix.SockaddrInet6{Addr: to.As16()}
}

func (s *Sender) open(family int) (int, error) {
	if socket, isOpen := s.sockets[family]; isOpen {
		return socket, nil
	}

	socket, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if err != nil {
		return 0, err
	}

	// The error is ignored: a user namespace does not allow this option, and the socket also works without it.
	_ = unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, sendBuffer)
	if family == unix.AF_INET6 {
		// Allow a source address that is not local. If this option cannot be set, Sendmsg reports the error.
		_ = unix.SetsockoptInt(socket, unix.SOL_IPV6, unix.IPV6_FREEBIND, 1)
	}

	if s.sockets == nil {
		s.sockets = map[int]int{}
	}
	s.sockets[family] = socket
	return socket, nil
}

// Close closes the sockets.
func (s *Sender) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, socket := range s.sockets {
		_ = unix.Close(socket) // nothing is buffered
	}
	s.sockets = nil
}

// ticklePacket returns the tickle, which is a SYN-ACK with random sequence numbers. A stateful Linux firewall allows that,
// but would drop a bare ACK outside the TCP window.
func ticklePacket(from, to netip.AddrPort) []byte {
	return ippacket.Segment{From: from, To: to, Seq: rand.Uint32(), Ack: rand.Uint32(), Flags: ippacket.SYN | ippacket.ACK, Window: 1024}.Packet()
}
