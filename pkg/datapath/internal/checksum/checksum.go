// Package checksum computes the Internet checksum (RFC 1071) of the packets that Fairlead builds itself.
package checksum

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// Of returns the checksum of an even number of bytes.
func Of(data []byte) uint16 {
	var sum uint32
	for word := range slices.Chunk(data, 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	return ^uint16((sum-1)%0xffff + 1)
}

// OfSegment returns the checksum for TCP or UDP. It never returns 0, because in UDP 0 means "no checksum".
func OfSegment(pseudoHeader, segment []byte) uint16 {
	return cmp.Or(Of(slices.Concat(pseudoHeader, segment)), 0xffff)
}
