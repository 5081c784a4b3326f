// Package ippacket builds the IP packets that Fairlead sends through raw sockets and packet sockets.
package ippacket

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// The sizes of headers without options.
const (
	IPv4HeaderLen = 20
	IPv6HeaderLen = 40
	TCPHeaderLen  = 20
)

var be = binary.BigEndian

// New returns an IPv4 or IPv6 packet. For TCP, UDP and SCTP it sets the checksum in payload, which must be 0 before. An
// IPv4 packet has the flag Don't Fragment, so that a large probe also tests the MTU.
func New(from, to netip.Addr, protocol, ttl byte, payload []byte) []byte {
	addresses := slices.Concat(from.AsSlice(), to.AsSlice())
	setChecksum(addresses, protocol, payload)
	if to.Is6() {
		start := be.AppendUint16([]byte{6 << 4, 0, 0, 0}, uint16(len(payload)))
		return slices.Concat(start, []byte{protocol, ttl}, addresses, payload)
	}
	const dontFragment = 0x40
	start := be.AppendUint16([]byte{4<<4 | IPv4HeaderLen/4, 0}, uint16(IPv4HeaderLen+len(payload)))
	packet := slices.Concat(start, []byte{0, 0, dontFragment, 0, ttl, protocol, 0, 0}, addresses, payload)
	be.PutUint16(packet[10:], checksum(packet[:IPv4HeaderLen]))
	return packet
}

// Encapsulate wraps a packet in an outer header of the same IP family (IPIP, or IPv6 in IPv6).
func Encapsulate(from, to netip.Addr, ttl byte, packet []byte) []byte {
	if to.Is4() {
		return New(from, to, unix.IPPROTO_IPIP, ttl, packet)
	}
	return New(from, to, unix.IPPROTO_IPV6, ttl, packet)
}

func setChecksum(addresses []byte, protocol byte, payload []byte) {
	pseudoHeader := be.AppendUint16(slices.Concat(addresses, []byte{0, protocol}), uint16(len(payload)))
	sum := cmp.Or(checksum(slices.Concat(pseudoHeader, payload)), 0xffff) // in UDP, 0 means "no checksum"
	switch protocol {
	case unix.IPPROTO_TCP:
		be.PutUint16(payload[16:], sum)
	case unix.IPPROTO_UDP:
		be.PutUint16(payload[6:], sum)
	case unix.IPPROTO_SCTP:
		binary.LittleEndian.PutUint32(payload[8:], crc32.Checksum(payload, crc32.MakeTable(crc32.Castagnoli)))
	}
}

// checksum returns the Internet checksum (RFC 1071).
func checksum(data []byte) uint16 {
	var sum uint32
	for i, b := range data {
		sum += uint32(b) << (8 * (1 - i%2))
	}
	return ^uint16((sum-1)%0xffff + 1)
}
