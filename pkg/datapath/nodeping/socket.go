package nodeping

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

const (
	// bufferBytes is the size of the socket's send and receive buffers. It is large, because pings to a dead node stay
	// in the send buffer while they wait for ARP or NDP, and must not block the pings to live nodes.
	bufferBytes = 4 << 20
	// maxRepliesPerCall limits how many packets one call of Replies reads from a socket, so that an ICMP flood cannot
	// block it.
	maxRepliesPerCall = 20_000
	// icmpFilter is ICMP_FILTER of linux/icmp.h, and echoHeader the size of the header (RFC 792).
	icmpFilter, echoHeader = 1, 8
)

// Socket sends pings in both families, and never blocks. It works in the network namespace in which it
// was opened. Only one goroutine may use it at a time.
type Socket struct {
	fd4, fd6 int       // descriptors; v6 is negative on a kernel without IPv6
	echo     icmp.Echo // its random payload distinguishes our replies from other programs'
	usedFDs  []int     // the descriptors that have sent a ping
}

// Open opens raw ICMP sockets for IPv4 and IPv6. It needs CAP_NET_RAW.
func Open() (*Socket, error) {
	const kind = unix.SOCK_RAW | unix.SOCK_NONBLOCK | unix.SOCK_CLOEXEC
	v4, err := unix.Socket(unix.AF_INET, kind, unix.IPPROTO_ICMP)
	if err != nil {
		return nil, fmt.Errorf("open a socket for ICMP (needs CAP_NET_RAW): %w", err)
	}
	token := []byte(rand.Text())
	s := &Socket{fd4: v4, echo: icmp.Echo{ID: int(binary.BigEndian.Uint16(token)), Data: token}}
	s.fd6, err = unix.Socket(unix.AF_INET6, kind, unix.IPPROTO_ICMPV6)
	if err != nil && !errors.Is(err, unix.EAFNOSUPPORT) {
		s.Close()
		return nil, fmt.Errorf("open a socket for ICMPv6: %w", err)
	}
	s.setOptions()
	return s, nil
}

// setOptions filters out all ICMP types except echo replies, and enlarges the buffers. Errors are ignored, because the
// socket also works without these options.
func (s *Socket) setOptions() {
	_ = unix.SetsockoptInt(s.fd4, unix.SOL_RAW, icmpFilter, ^(1 << ipv4.ICMPTypeEchoReply))
	var blocked unix.ICMPv6Filter
	for i := range blocked.Data {
		blocked.Data[i] = ^uint32(0)
	}
	blocked.Data[ipv6.ICMPTypeEchoReply/32] &^= 1 << (ipv6.ICMPTypeEchoReply % 32)
	_ = unix.SetsockoptICMPv6Filter(s.fd6, unix.IPPROTO_ICMPV6, unix.ICMPV6_FILTER, &blocked)
	for _, fd := range []int{s.fd4, s.fd6} {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, bufferBytes)
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bufferBytes)
	}
}

// Send sends one ping. A missing route is not an error, so the ping counts as unanswered: if nodes learn their routes
// from each other, the route to a node disappears when that node dies.
func (s *Socket) Send(to netip.Addr) error {
	err := s.send(to)
	if errors.Is(err, unix.ENETUNREACH) || errors.Is(err, unix.EHOSTUNREACH) {
		return nil
	}
	return err
}

func (s *Socket) send(to netip.Addr) error {
	s.echo.Seq++
	fd := s.fd6
	message := icmp.Message{Type: ipv6.ICMPTypeEchoRequest, Body: &s.echo}
	var addr unix.Sockaddr = &unix.SockaddrInet6{Addr: to.As16()}
	if to.Unmap().Is4() {
		fd = s.fd4
		message.Type = ipv4.ICMPTypeEcho
		addr = &unix.SockaddrInet4{Addr: to.As4()}
	}
	if !slices.Contains(s.usedFDs, fd) {
		s.usedFDs = append(s.usedFDs, fd)
	}

	packet, err := message.Marshal(nil) // for IPv6 the kernel fills in the checksum
	if err != nil {
		return fmt.Errorf("ping %s: %w", to, err)
	}
	if err := unix.Sendto(fd, packet, 0, addr); err != nil {
		return fmt.Errorf("ping %s: %w", to, err)
	}
	return nil
}

// Replies returns the senders of all replies since the last call.
func (s *Socket) Replies() (senders []netip.Addr) {
	var buffer [128]byte
	for _, fd := range s.usedFDs {
		for range maxRepliesPerCall {
			// Use package syscall, because unix.Recvfrom makes a second system call.
			size, from, err := syscall.Recvfrom(fd, buffer[:], 0)
			if err != nil {
				break
			}
			sender, isOurs := s.parseReply(buffer[:size], from)
			if isOurs {
				senders = append(senders, sender)
			}
		}
	}
	return senders
}

// parseReply returns the sender of a packet, and whether it answers a ping of this socket. An IPv4 packet
// begins with its IP header.
func (s *Socket) parseReply(packet []byte, from syscall.Sockaddr) (sender netip.Addr, isOurs bool) {
	headers, found := bytes.CutSuffix(packet, s.echo.Data)
	if !found || len(headers) < echoHeader {
		return sender, false
	}
	kind := headers[len(headers)-echoHeader]
	switch from := from.(type) {
	case *syscall.SockaddrInet4:
		return netip.AddrFrom4(from.Addr), kind == byte(ipv4.ICMPTypeEchoReply)
	case *syscall.SockaddrInet6:
		return netip.AddrFrom16(from.Addr), kind == byte(ipv6.ICMPTypeEchoReply)
	}
	return sender, false
}

// Close closes the socket.
func (s *Socket) Close() {
	_ = unix.Close(s.fd4) // there is no buffered data
	_ = unix.Close(s.fd6)
}
