package iprange

import (
	"errors"
	"fmt"
	"math/big"
	"net/netip"
)

// Errors of Take and Release.
var (
	ErrNotInPool = errors.New("address is not in the pool")
	ErrTaken     = errors.New("address is already allocated")
	ErrFree      = errors.New("address is already free")
)

// Allocator tracks which addresses of a Set are free. An Allocator is not safe for concurrent use.
type Allocator struct {
	set    Set
	v4, v6 familySpace
}

// familySpace holds the addresses of one family.
type familySpace struct {
	family   Family
	avoid    Avoid
	capacity *big.Int
	used     uint64
	// free intervals are disjoint, do not touch, and never begin or end with an excluded address.
	free intervals
}

// NewAllocator returns an allocator with all addresses free.
func NewAllocator(set Set) *Allocator {
	a := &Allocator{set: set}
	for _, family := range []Family{IPv4, IPv6} {
		*a.space(family) = familySpace{
			family: family, avoid: set.avoid, capacity: set.Capacity(family), free: newIntervals(),
		}
	}
	for _, r := range set.ranges {
		s := a.space(r.Family())
		usable := interval{
			set.avoid.firstUsable(s.family, toUint128(r.First)),
			set.avoid.lastUsable(s.family, toUint128(r.Last)),
		}
		if usable.first.compare(usable.last) <= 0 {
			s.free.insert(usable)
		}
	}
	return a
}

func (a *Allocator) space(family Family) *familySpace {
	if family == IPv4 {
		return &a.v4
	}
	return &a.v6
}

// Allocate takes the lowest free address of a family, in O(log holes). The result is false if no
// address is free.
func (a *Allocator) Allocate(family Family) (netip.Addr, bool) {
	s := a.space(family)
	lowest := s.free.lowest()
	if lowest == nil {
		return netip.Addr{}, false
	}
	w := lowest.first
	s.takeFrom(lowest, w)
	return w.addr(family), true
}

// Take marks an address as allocated. The error wraps ErrNotInPool or ErrTaken.
func (a *Allocator) Take(addr netip.Addr) error {
	if !a.set.Contains(addr) {
		return fmt.Errorf("take %s: %w", addr, ErrNotInPool)
	}
	s, w := a.space(FamilyOf(addr)), toUint128(addr)
	free, _ := s.free.around(w)
	if free == nil || free.last.compare(w) < 0 {
		return fmt.Errorf("take %s: %w", addr, ErrTaken)
	}
	s.takeFrom(free, w)
	return nil
}

// takeFrom removes one address from the free interval that contains it.
func (s *familySpace) takeFrom(free *interval, w uint128) {
	s.used++
	switch {
	case free.first == free.last:
		s.free.remove(free.first)
	case free.first == w:
		free.first = s.after(w)
	case free.last == w:
		free.last = s.before(w)
	default:
		above := interval{s.after(w), free.last}
		free.last = s.before(w)
		s.free.insert(above)
	}
}

// after and before return the nearest address that is not excluded.
func (s *familySpace) after(w uint128) uint128  { return s.avoid.firstUsable(s.family, w.next()) }
func (s *familySpace) before(w uint128) uint128 { return s.avoid.lastUsable(s.family, w.prev()) }

// Release marks an address as free. The error wraps ErrNotInPool or ErrFree.
func (a *Allocator) Release(addr netip.Addr) error {
	if !a.set.Contains(addr) {
		return fmt.Errorf("release %s: %w", addr, ErrNotInPool)
	}
	s, w := a.space(FamilyOf(addr)), toUint128(addr)
	before, after := s.free.around(w)
	if before != nil && before.last.compare(w) >= 0 {
		return fmt.Errorf("release %s: %w", addr, ErrFree)
	}
	s.used--
	touchesBefore := before != nil && s.after(before.last) == w
	touchesAfter := after != nil && s.before(after.first) == w
	switch {
	case touchesBefore && touchesAfter:
		last := after.last
		s.free.remove(after.first)
		before.last = last
	case touchesBefore:
		before.last = w
	case touchesAfter:
		after.first = w
	default:
		s.free.insert(interval{w, w})
	}
	return nil
}

// Contains reports whether an address belongs to the pool, free or not.
func (a *Allocator) Contains(addr netip.Addr) bool { return a.set.Contains(addr) }

// Free reports whether an address of the pool is free.
func (a *Allocator) Free(addr netip.Addr) bool {
	if !a.set.Contains(addr) {
		return false
	}
	w := toUint128(addr)
	free, _ := a.space(FamilyOf(addr)).free.around(w)
	return free != nil && free.last.compare(w) >= 0
}

// Usage counts the addresses of one family.
type Usage struct {
	Capacity, Allocated, Available *big.Int
}

// Usage returns new counts for a family. The caller may change the counts. The String method of a
// count gives the text for a status.
func (a *Allocator) Usage(family Family) Usage {
	s := a.space(family)
	used := new(big.Int).SetUint64(s.used)
	return Usage{
		Capacity:  new(big.Int).Set(s.capacity),
		Allocated: used,
		Available: new(big.Int).Sub(s.capacity, used),
	}
}
