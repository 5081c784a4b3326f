package liveness

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// OnLinkTTL is the TTL or hop limit of all datagrams. Every router lowers the value, so only
	// datagrams from the LAN arrive with OnLinkTTL (RFC 5082).
	OnLinkTTL = 255
	// MaxDatagramSize is the largest datagram of UDP over IPv4 (RFC 768, RFC 791).
	MaxDatagramSize = 65507
	// The kernel reports refusals of earlier datagrams at the next system call, whatever the call is for.
	// maxSkippedErrors bounds how many such errors a read or a send skips.
	maxSkippedErrors = 8
	// maxReadAtOnce bounds the time for which a flood can hold up a caller of CatchUp. The default buffer of a socket holds
	// fewer datagrams.
	maxReadAtOnce = 512
	// pauseAfterError is the pause after the poller could not wait for a socket.
	pauseAfterError = 10 * time.Millisecond
)

// Datagram is a received datagram, or the ICMP error by which a host refused one.
type Datagram struct {
	// From is the sender, or the host that refused a datagram.
	From netip.Addr
	// PortUnreachable says that no program listens on the port of the host. Then Hops and Data mean nothing.
	PortUnreachable bool
	// Hops is the TTL or hop limit on arrival: see OnLinkTTL.
	Hops int
	// Data is valid until the handler returns.
	Data []byte
}

// Socket exchanges datagrams with other hosts, always on the same port. The source port is the
// destination port: firewalls that allow answers then allow all datagrams.
type Socket struct {
	conn   *net.UDPConn
	raw    syscall.RawConn
	handle func(Datagram)

	mu        sync.Mutex // held while datagrams are read and handled
	data, oob []byte
}

// Listen opens a socket on an address of this host. The socket calls handle for one datagram after
// the other.
func Listen(
	ctx context.Context, addr netip.AddrPort, handle func(Datagram),
) (*Socket, error) {
	network := "udp4"
	if addr.Addr().Is6() {
		network = "udp6"
	}
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		return setOptions(network, raw)
	}}
	packets, err := config.ListenPacket(ctx, network, addr.String())
	if err != nil {
		return nil, err
	}
	conn := packets.(*net.UDPConn) // as the network says
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &Socket{
		conn: conn, raw: raw, handle: handle, data: make([]byte, MaxDatagramSize), oob: make([]byte, 256),
	}, nil
}

// setOptions makes the socket send with OnLinkTTL, and report the hops and refusals of datagrams.
func setOptions(network string, raw syscall.RawConn) (err error) {
	level, options := unix.IPPROTO_IP, [][2]int{
		{unix.IP_TTL, OnLinkTTL}, {unix.IP_RECVTTL, 1}, {unix.IP_RECVERR, 1},
	}
	if network == "udp6" {
		level, options = unix.IPPROTO_IPV6, [][2]int{
			{unix.IPV6_UNICAST_HOPS, OnLinkTTL}, {unix.IPV6_RECVHOPLIMIT, 1}, {unix.IPV6_RECVERR, 1},
		}
	}
	failed := raw.Control(func(fd uintptr) {
		for _, option := range options {
			err = errors.Join(err, unix.SetsockoptInt(int(fd), level, option[0], option[1]))
		}
	})
	return errors.Join(failed, err)
}

// Run handles datagrams until the socket is closed.
func (s *Socket) Run() {
	for {
		err := s.raw.Read(func(fd uintptr) bool { return s.read(int(fd)) })
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			time.Sleep(pauseAfterError)
		}
	}
}

// CatchUp handles everything that has arrived so far. Run may be late on a busy host, and silence means nothing while
// datagrams wait in the socket.
func (s *Socket) CatchUp() {
	_ = s.raw.Control(func(fd uintptr) { s.read(int(fd)) }) // fails only for a closed socket
}

// read handles the waiting datagrams, and then the refusals. It reports whether more may wait.
func (s *Socket) read(fd int) (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, queue := range []int{0, unix.MSG_ERRQUEUE} {
		for read, failed := 0, 0; failed < maxSkippedErrors; read++ {
			if read == maxReadAtOnce {
				more = true
				break
			}
			// Recvmsg of package unix would make a second system call for the sender.
			size, oobSize, _, from, err := syscall.Recvmsg(fd, s.data, s.oob, queue|unix.MSG_DONTWAIT)
			if errors.Is(err, unix.EAGAIN) {
				break
			}
			if err != nil {
				failed++
				continue
			}
			if d, ok := parse(from, s.data[:size], s.oob[:oobSize], queue != 0); ok {
				s.handle(d)
			}
		}
	}
	return more
}

// parse returns a datagram with its control messages. ok is false for errors that are no refusals.
func parse(from syscall.Sockaddr, data, oob []byte, failed bool) (d Datagram, ok bool) {
	switch from := from.(type) {
	case *syscall.SockaddrInet4:
		d.From = netip.AddrFrom4(from.Addr)
	case *syscall.SockaddrInet6:
		d.From = netip.AddrFrom16(from.Addr)
	}
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return Datagram{}, false
	}
	for _, m := range messages {
		ip, ip6 := m.Header.Level == unix.IPPROTO_IP, m.Header.Level == unix.IPPROTO_IPV6
		switch kind := m.Header.Type; {
		case ip && kind == unix.IP_RECVERR, ip6 && kind == unix.IPV6_RECVERR:
			d.PortUnreachable = isPortUnreachableFrom(m.Data, d.From)
		case ip && kind == unix.IP_TTL, ip6 && kind == unix.IPV6_HOPLIMIT:
			d.Hops = int(binary.NativeEndian.Uint32(m.Data))
		}
	}
	d.Data = data
	return d, d.PortUnreachable == failed
}

// isPortUnreachableFrom reports whether an error says that a host itself refused a datagram. data is a struct
// sock_extended_err (linux/errqueue.h), followed by the address of the host that sent the error.
// Routers and firewalls on the way do not count.
func isPortUnreachableFrom(data []byte, host netip.Addr) bool {
	const (
		origin   = 4
		address4 = 16 + 4 // struct sockaddr_in
		address6 = 16 + 8 // struct sockaddr_in6
	)
	if len(data) <= origin || binary.NativeEndian.Uint32(data) != uint32(unix.ECONNREFUSED) {
		return false
	}
	var at int
	switch data[origin] {
	case unix.SO_EE_ORIGIN_ICMP:
		at = address4
	case unix.SO_EE_ORIGIN_ICMP6:
		at = address6
	default:
		return false
	}
	return len(data) >= at && bytes.HasPrefix(data[at:], host.AsSlice())
}

// Send sends a datagram.
func (s *Socket) Send(to netip.AddrPort, data []byte) (err error) {
	for range maxSkippedErrors {
		_, err = s.conn.WriteToUDPAddrPort(data, to)
		if err == nil {
			return nil
		}
	}
	return err
}

// Close ends Run.
func (s *Socket) Close() error { return s.conn.Close() }
