package iprange

import (
	"cmp"
	"encoding/binary"
	"math/big"
	"math/bits"
	"net/netip"
)

// uint128 is an address as a 128-bit number; IPv4 uses the lowest 32 bits.
type uint128 struct{ hi, lo uint64 }

func toUint128(addr netip.Addr) uint128 {
	if addr.Is4() {
		b := addr.As4()
		return uint128{0, uint64(binary.BigEndian.Uint32(b[:]))}
	}
	b := addr.As16()
	return uint128{binary.BigEndian.Uint64(b[:8]), binary.BigEndian.Uint64(b[8:])}
}

func (w uint128) addr(family Family) netip.Addr {
	if family == IPv4 {
		var b [4]byte
		binary.BigEndian.PutUint32(b[:], uint32(w.lo))
		return netip.AddrFrom4(b)
	}
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], w.hi)
	binary.BigEndian.PutUint64(b[8:], w.lo)
	return netip.AddrFrom16(b)
}

func (w uint128) compare(other uint128) int {
	return cmp.Or(cmp.Compare(w.hi, other.hi), cmp.Compare(w.lo, other.lo))
}

// next and prev wrap around at the ends of the address space. Callers must not be at an end.
func (w uint128) next() uint128 {
	lo, carry := bits.Add64(w.lo, 1, 0)
	return uint128{w.hi + carry, lo}
}

func (w uint128) prev() uint128 {
	lo, borrow := bits.Sub64(w.lo, 1, 0)
	return uint128{w.hi - borrow, lo}
}

// countAddrs returns the number of addresses from first to last. A big.Int is needed because the
// result may be 2^128.
func countAddrs(first, last uint128) *big.Int {
	n := last.big()
	return n.Sub(n, first.big()).Add(n, big.NewInt(1))
}

func (w uint128) big() *big.Int {
	n := new(big.Int).SetUint64(w.hi)
	return n.Lsh(n, 64).Or(n, new(big.Int).SetUint64(w.lo))
}
