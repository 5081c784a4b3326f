package tunnelprobe

import (
	"encoding/binary"
	"hash/crc32"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/checksum"
	"github.com/fairlead/fairlead/pkg/model"
)

// The values by which pkg/datapath/nftables/rules/tunnel-probe.nft recognizes a tunnel probe. In the packet, the magic
// number is followed by a random number that identifies the probe.
const (
	probeMagic  = 0xfa7a11ed
	magicOffset = 36 // after the longest transport header: SCTP with the start of an INIT chunk
	probeTTL    = 255
	probePort   = 7475
)

const ipv4Header, ipv6Header = 20, 40

var be = binary.BigEndian

// Flags of TCP (RFC 9293, section 3.1).
const syn, ack = 0x02, 0x10

// packetSpec describes a probe packet.
type packetSpec struct {
	from, to netip.AddrPort
	proto    model.Protocol
	flags    byte // TCP flags
}

// clientPacket returns the first packet of a client's connection.
func clientPacket(p requestedPacket, number uint32, size int) []byte {
	return packetSpec{netip.AddrPortFrom(p.Client, probePort), netip.AddrPortFrom(p.VIP, p.Port), p.Proto, syn}.
		marshal(number, size)
}

// marshal returns the bytes of the packet, which number identifies. The packet is padded to size, if that is larger than
// the packet.
func (s packetSpec) marshal(number uint32, size int) []byte {
	from, to := s.from.Addr(), s.to.Addr()
	header := ipv4Header
	if to.Is6() {
		header = ipv6Header
	}
	body := make([]byte, max(size-header, magicOffset+8)&^3)
	be.PutUint16(body, s.from.Port())
	be.PutUint16(body[2:], s.to.Port())
	be.PutUint32(body[magicOffset:], probeMagic)
	be.PutUint32(body[magicOffset+4:], number)
	proto := byte(unix.IPPROTO_UDP)
	switch s.proto {
	case model.TCP:
		proto = unix.IPPROTO_TCP
		body[12] = 5 << 4 // data offset
		body[13] = s.flags
		body[14] = 0xff // window
		be.PutUint16(body[16:], checksum.OfSegment(pseudoHeader(from, to, proto, body), body))
	case model.SCTP: // a chunk INIT (RFC 9260) with a parameter of padding (RFC 4820)
		proto = unix.IPPROTO_SCTP
		body[12] = 1 // chunk type
		body[19] = 1 // initiate tag
		body[21] = 1 // receiver window
		body[25] = 1 // outbound streams
		body[27] = 1 // inbound streams
		be.PutUint16(body[14:], uint16(len(body)-12))
		be.PutUint32(body[32:], 0x8005<<16|uint32(len(body)-32))
		binary.LittleEndian.PutUint32(body[8:], crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
	default:
		be.PutUint16(body[4:], uint16(len(body)))
		be.PutUint16(body[6:], checksum.OfSegment(pseudoHeader(from, to, proto, body), body))
	}
	return withIPHeader(from, to, proto, body)
}

// encapsulate wraps a packet in an outer header of the same IP family (IPIP or IPv6-in-IPv6).
func encapsulate(from, to netip.Addr, packet []byte) []byte {
	if to.Is4() {
		return withIPHeader(from, to, unix.IPPROTO_IPIP, packet)
	}
	return withIPHeader(from, to, unix.IPPROTO_IPV6, packet)
}

// withIPHeader prepends an IP header to body. For IPv4 it sets Don't Fragment, so that the probe also tests the MTU.
func withIPHeader(from, to netip.Addr, proto byte, body []byte) []byte {
	if to.Is6() {
		start := append(be.AppendUint16([]byte{6 << 4, 0, 0, 0}, uint16(len(body))), proto, probeTTL)
		return slices.Concat(start, from.AsSlice(), to.AsSlice(), body)
	}
	const dontFragment = 0x40
	start := be.AppendUint16([]byte{4<<4 | ipv4Header/4, 0}, uint16(ipv4Header+len(body)))
	header := slices.Concat(start, []byte{0, 0, dontFragment, 0, probeTTL, proto, 0, 0}, from.AsSlice(), to.AsSlice())
	be.PutUint16(header[10:], checksum.Of(header))
	return append(header, body...)
}

func pseudoHeader(from, to netip.Addr, proto byte, body []byte) []byte {
	return be.AppendUint16(slices.Concat(from.AsSlice(), to.AsSlice(), []byte{0, proto}), uint16(len(body)))
}

// Send sends a packet with its IP header, by a raw socket.
func Send(packet []byte) error {
	family := unix.AF_INET
	var to unix.Sockaddr = &unix.SockaddrInet4{Addr: [4]byte(packet[16:])}
	if packet[0]>>4 == 6 {
		family = unix.AF_INET6
		to = &unix.SockaddrInet6{Addr: [16]byte(packet[24:])}
	}
	socket, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if err != nil {
		return err
	}
	defer unix.Close(socket) //nolint:errcheck // nothing is buffered
	return unix.Sendto(socket, packet, 0, to)
}
