package ippacket

import (
	"cmp"
	"net/netip"

	"golang.org/x/sys/unix"
)

// The flags of TCP, and the position of the acknowledgment number in its header (RFC 9293, section 3.1).
const (
	SYN       = 0x02
	RST       = 0x04
	ACK       = 0x10
	AckOffset = 8
)

// DefaultTTL is the TTL of the packets that Linux sends.
const DefaultTTL = 64

// Segment is a TCP segment without data.
type Segment struct {
	From, To netip.AddrPort
	Seq, Ack uint32
	Flags    byte
	Window   uint16
	// TTL is only for sending. 0 means DefaultTTL.
	TTL byte
}

// IsReplyTo reports whether s accepts or refuses the connection that syn opens.
func (s Segment) IsReplyTo(syn Segment) bool {
	isReverse := s.From == syn.To && s.To == syn.From
	acknowledgesSYN := s.Flags&ACK != 0 && s.Ack == syn.Seq+1
	return isReverse && acknowledgesSYN
}

// Packet returns the segment with its IP header. A SYN without ACK includes the MSS option, because SYN flood filters
// drop SYNs without it.
func (s Segment) Packet() []byte {
	tcp := make([]byte, TCPHeaderLen)
	if s.Flags == SYN {
		const kindMSS, length, mss = 2, 4, 1220
		tcp = be.AppendUint16(append(tcp, kindMSS, length), mss)
	}
	be.PutUint16(tcp, s.From.Port())
	be.PutUint16(tcp[2:], s.To.Port())
	be.PutUint32(tcp[4:], s.Seq)
	be.PutUint32(tcp[AckOffset:], s.Ack)
	tcp[12] = byte(len(tcp) / 4 << 4)
	tcp[13] = s.Flags
	be.PutUint16(tcp[14:], s.Window)
	return New(s.From.Addr(), s.To.Addr(), unix.IPPROTO_TCP, cmp.Or(s.TTL, DefaultTTL), tcp)
}

// ParseSegment returns the zero segment for anything but a TCP packet without IP options.
func ParseSegment(packet []byte) Segment {
	var addresses, tcp []byte
	switch {
	case len(packet) >= IPv4HeaderLen+TCPHeaderLen && packet[0] == 0x45 && packet[9] == unix.IPPROTO_TCP:
		addresses, tcp = packet[12:IPv4HeaderLen], packet[IPv4HeaderLen:]
	case len(packet) >= IPv6HeaderLen+TCPHeaderLen && packet[0]>>4 == 6 && packet[6] == unix.IPPROTO_TCP:
		addresses, tcp = packet[8:IPv6HeaderLen], packet[IPv6HeaderLen:]
	default:
		return Segment{}
	}

	from, _ := netip.AddrFromSlice(addresses[:len(addresses)/2])
	to, _ := netip.AddrFromSlice(addresses[len(addresses)/2:])
	return Segment{
		From:   netip.AddrPortFrom(from, be.Uint16(tcp)),
		To:     netip.AddrPortFrom(to, be.Uint16(tcp[2:])),
		Seq:    be.Uint32(tcp[4:]),
		Ack:    be.Uint32(tcp[AckOffset:]),
		Flags:  tcp[13],
		Window: be.Uint16(tcp[14:]),
	}
}
