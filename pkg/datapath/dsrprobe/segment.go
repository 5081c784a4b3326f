package dsrprobe

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/checksum"
)

// The sizes of headers without options, and the layout of TCP (RFC 9293, section 3.1).
const (
	ipv4Header, ipv6Header, tcpHeader = 20, 40, 20
	acknowledgedOffset                = 8
	flagSYN, flagRST, flagACK         = 0x02, 0x04, 0x10
)

// tcpSegment is a TCP segment without data.
type tcpSegment struct {
	from, to            netip.AddrPort
	sequence, ackNumber uint32
	flags               byte
}

func (s tcpSegment) isReplyTo(syn tcpSegment) bool {
	return s.from == syn.to && s.to == syn.from && s.flags&flagACK != 0 && s.ackNumber == syn.sequence+1
}

// marshal returns the segment with its IP header. A SYN includes the MSS option, because SYN flood filters drop SYNs
// without it.
func (s tcpSegment) marshal() []byte {
	const window = 64240
	tcp := make([]byte, tcpHeader)
	if s.flags&flagSYN != 0 {
		const kindMSS, length, mss = 2, 4, 1220
		tcp = binary.BigEndian.AppendUint16(append(tcp, kindMSS, length), mss)
	}
	binary.BigEndian.PutUint16(tcp, s.from.Port())
	binary.BigEndian.PutUint16(tcp[2:], s.to.Port())
	binary.BigEndian.PutUint32(tcp[4:], s.sequence)
	binary.BigEndian.PutUint32(tcp[acknowledgedOffset:], s.ackNumber)
	tcp[12] = byte(len(tcp) / 4 << 4)
	tcp[13] = s.flags
	binary.BigEndian.PutUint16(tcp[14:], window)
	pseudoHeader := slices.Concat(s.from.Addr().AsSlice(), s.to.Addr().AsSlice(), []byte{0, unix.IPPROTO_TCP, 0, byte(len(tcp))})
	binary.BigEndian.PutUint16(tcp[16:], checksum.OfSegment(pseudoHeader, tcp))
	return withIPHeader(s.from.Addr(), s.to.Addr(), unix.IPPROTO_TCP, tcp)
}

// encapsulate wraps a packet in an outer IP header of the same IP family (IPIP, or IPv6 in IPv6).
func encapsulate(from, to netip.Addr, packet []byte) []byte {
	if to.Is4() {
		return withIPHeader(from, to, unix.IPPROTO_IPIP, packet)
	}
	return withIPHeader(from, to, unix.IPPROTO_IPV6, packet)
}

// withIPHeader prepends an IPv4 or IPv6 header. The payload must be shorter than 200 bytes, because only the low byte
// of the length field is set.
func withIPHeader(from, to netip.Addr, protocol byte, payload []byte) []byte {
	const ttl, dontFragment = 64, 0x40
	addresses := slices.Concat(from.AsSlice(), to.AsSlice())
	if to.Is6() {
		return slices.Concat([]byte{0x60, 0, 0, 0, 0, byte(len(payload)), protocol, ttl}, addresses, payload)
	}
	header := slices.Concat([]byte{0x45, 0, 0, byte(ipv4Header + len(payload)), 0, 0, dontFragment, 0, ttl, protocol, 0, 0}, addresses)
	binary.BigEndian.PutUint16(header[10:], checksum.Of(header))
	return append(header, payload...)
}

// parseSegment returns the zero segment for anything but a TCP packet without IP options.
func parseSegment(packet []byte) tcpSegment {
	var addresses, tcp []byte
	switch {
	case len(packet) >= ipv4Header+tcpHeader && packet[0] == 0x45 && packet[9] == unix.IPPROTO_TCP:
		addresses, tcp = packet[12:ipv4Header], packet[ipv4Header:]
	case len(packet) >= ipv6Header+tcpHeader && packet[0]>>4 == 6 && packet[6] == unix.IPPROTO_TCP:
		addresses, tcp = packet[8:ipv6Header], packet[ipv6Header:]
	default:
		return tcpSegment{}
	}
	from, _ := netip.AddrFromSlice(addresses[:len(addresses)/2])
	to, _ := netip.AddrFromSlice(addresses[len(addresses)/2:])
	return tcpSegment{
		from:      netip.AddrPortFrom(from, binary.BigEndian.Uint16(tcp)),
		to:        netip.AddrPortFrom(to, binary.BigEndian.Uint16(tcp[2:])),
		sequence:  binary.BigEndian.Uint32(tcp[4:]),
		ackNumber: binary.BigEndian.Uint32(tcp[acknowledgedOffset:]),
		flags:     tcp[13],
	}
}
