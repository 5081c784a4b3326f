package tunnelprobe

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/ippacket"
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

const ipv4Header, ipv6Header = ippacket.IPv4HeaderLen, ippacket.IPv6HeaderLen

var be = binary.BigEndian

const syn, ack = ippacket.SYN, ippacket.ACK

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
	case model.SCTP: // a chunk INIT (RFC 9260) with a parameter of padding (RFC 4820)
		proto = unix.IPPROTO_SCTP
		body[12] = 1 // chunk type
		body[19] = 1 // initiate tag
		body[21] = 1 // receiver window
		body[25] = 1 // outbound streams
		body[27] = 1 // inbound streams
		be.PutUint16(body[14:], uint16(len(body)-12))
		be.PutUint32(body[32:], 0x8005<<16|uint32(len(body)-32))
	default:
		be.PutUint16(body[4:], uint16(len(body)))
	}

	return ippacket.New(from, to, proto, probeTTL, body)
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
