package tickle

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/checksum"
)

// sendBuffer is the size of the socket's send buffer, where packets stay while they wait for ARP or NDP. With the
// default size, one unreachable client could block the packets to all others.
const sendBuffer = 8 << 20

// Sender sends tickle ACKs through raw sockets, which it opens on first use. The sockets do not receive packets.
type Sender struct {
	mu      sync.Mutex
	sockets map[int]int // by address family
}

// Send sends one tickle ACK to a client. It passes the source address to the route lookup, because a VIP may have its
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
// but would drop a bare ACK outside the TCP window. The kernel fills in the length and the checksum of an IPv4 header.
func ticklePacket(from, to netip.AddrPort) []byte {
	const length, synAck, window, ttl = 20, 0x12, 1024, 64
	segment := make([]byte, length)
	binary.BigEndian.PutUint16(segment, from.Port())
	binary.BigEndian.PutUint16(segment[2:], to.Port())
	binary.BigEndian.PutUint64(segment[4:], rand.Uint64())
	binary.BigEndian.PutUint16(segment[12:], length/4<<12|synAck)
	binary.BigEndian.PutUint16(segment[14:], window)
	addresses := slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice())
	pseudoHeader := slices.Concat(addresses, []byte{0, unix.IPPROTO_TCP, 0, length})
	binary.BigEndian.PutUint16(segment[16:], checksum.OfSegment(pseudoHeader, segment))
	if to.Addr().Is6() {
		return slices.Concat([]byte{0x60, 0, 0, 0, 0, length, unix.IPPROTO_TCP, ttl}, addresses, segment)
	}
	return slices.Concat([]byte{0x45, 0, 0, 0, 0, 0, 0, 0, ttl, unix.IPPROTO_TCP, 0, 0}, addresses, segment)
}
