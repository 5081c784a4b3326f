package load

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"

	"golang.org/x/sys/unix"
)

// flowBatch is the number of SYN packets in flight. A device's backlog has room for more
// (net.core.netdev_max_backlog).
const flowBatch = 64

// firstPort is the lowest source port.
const firstPort = 1024

// flows creates TCP connections that end with the refusal of their first packet (RFC 9293, section
// 3.5.2).
type flows struct {
	fd     int
	source netip.AddrPort // port: of the next packet
	target netip.AddrPort
}

// newFlows opens a raw socket. If from is invalid, the kernel chooses the source.
func newFlows(protocol int, from netip.Addr, target netip.AddrPort) (*flows, error) {
	family, to := socketAddress(netip.AddrPortFrom(target.Addr(), 0))
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return nil, fmt.Errorf("raw socket: %w", err)
	}
	f := &flows{fd: fd, target: target}
	timeout := unix.NsecToTimeval(operationTimeout.Nanoseconds())
	err = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout)
	if err == nil && from.IsValid() {
		_, source := socketAddress(netip.AddrPortFrom(from, 0))
		err = unix.Bind(fd, source)
	}
	if err == nil {
		err = unix.Connect(fd, to)
	}
	if err == nil {
		var name unix.Sockaddr
		name, err = unix.Getsockname(fd)
		if err == nil {
			f.source = netip.AddrPortFrom(addressOf(name).Addr(), uint16(firstPort+rand.IntN(60000)))
		}
	}
	if err != nil {
		f.close()
		return nil, fmt.Errorf("raw socket to %s: %w", target.Addr(), err)
	}
	return f, nil
}

func socketAddress(to netip.AddrPort) (family int, name unix.Sockaddr) {
	if to.Addr().Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}
	}
	return unix.AF_INET6, &unix.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())}
}

func addressOf(name unix.Sockaddr) netip.AddrPort {
	switch name := name.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(name.Addr), uint16(name.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(name.Addr), uint16(name.Port))
	}
	return netip.AddrPort{}
}

func (f *flows) close() { _ = unix.Close(f.fd) }

// batch sends SYN packets of flowBatch connections and waits until all of them are refused.
func (f *flows) batch() (int64, error) {
	for range flowBatch {
		if _, err := unix.Write(f.fd, syn(f.source, f.target)); err != nil {
			return 0, fmt.Errorf("send: %w", err)
		}
		f.nextPort()
	}
	var packet [256]byte
	for refused := 0; refused < flowBatch; {
		n, err := unix.Read(f.fd, packet[:])
		if err != nil {
			return 0, fmt.Errorf("%d of %d connections were not refused: %w",
				flowBatch-refused, flowBatch, err)
		}
		if f.isRefusal(packet[:n]) {
			refused++
		}
	}
	return flowBatch, nil
}

func (f *flows) nextPort() {
	f.source = netip.AddrPortFrom(f.source.Addr(), max(f.source.Port()+1, firstPort))
}

// isRefusal reports whether a packet from the socket is a reset of the target.
func (f *flows) isRefusal(packet []byte) bool {
	if f.target.Addr().Is4() {
		// A raw socket of IPv6 leaves the IP header out (raw(7), RFC 3542, section 3)
		packet = payload(packet)
	}
	return isReset(packet, f.target.Port())
}

// Offsets in a TCP header without options (RFC 9293, section 3.1).
const (
	tcpHeader   = 20
	flagSYN     = 0x02
	flagRST     = 0x04
	flagACK     = 0x10
	protocolTCP = 6
)

// syn returns a TCP header with the SYN flag.
func syn(source, target netip.AddrPort) []byte {
	return segment(source, target, flagSYN, rand.Uint32(), 0)
}

// segment returns a TCP header.
func segment(source, target netip.AddrPort, flags byte, seq, ack uint32) []byte {
	header := make([]byte, tcpHeader)
	binary.BigEndian.PutUint16(header, source.Port())
	binary.BigEndian.PutUint16(header[2:], target.Port())
	binary.BigEndian.PutUint32(header[4:], seq)
	binary.BigEndian.PutUint32(header[8:], ack)
	header[12], header[13] = tcpHeader/4<<4, flags
	binary.BigEndian.PutUint16(header[14:], 64240)
	binary.BigEndian.PutUint16(header[16:], checksum(protocolTCP, source.Addr(), target.Addr(), header))
	return header
}

// checksum covers the addresses, the length and the protocol, for IPv4 and IPv6 alike (RFC 9293, section
// 3.1; RFC 8200, section 8.1). It is never 0, which UDP reserves.
func checksum(protocol int, source, target netip.Addr, header []byte) uint16 {
	sum := uint32(protocol + len(header))
	for _, words := range [][]byte{source.AsSlice(), target.AsSlice(), header} {
		for i := 0; i < len(words); i += 2 {
			sum += uint32(binary.BigEndian.Uint16(words[i:]))
		}
	}
	return uint16(0xffff - sum%0xffff)
}

// payload returns the data after the header of an IPv4 packet.
func payload(packet []byte) []byte {
	if len(packet) == 0 {
		return nil
	}
	return packet[min(int(packet[0]&0x0f)*4, len(packet)):]
}

// isReset reports whether a TCP header is a reset from a port.
func isReset(header []byte, port uint16) bool {
	return len(header) >= tcpHeader && binary.BigEndian.Uint16(header) == port &&
		header[13]&flagRST != 0
}
