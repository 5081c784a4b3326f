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
	set      Set
	families map[Family]*familySpace
}

// familySpace holds the addresses of one family.
type familySpace struct {
	capacity   *big.Int
	taken      map[netip.Addr]bool
	searchFrom netip.Addr // all lower addresses are taken, so Allocate starts here
}

// NewAllocator returns an allocator with all addresses free.
func NewAllocator(set Set) *Allocator {
	a := &Allocator{set: set, families: map[Family]*familySpace{}}
	for _, family := range []Family{IPv4, IPv6} {
		a.families[family] = &familySpace{capacity: set.Capacity(family), taken: map[netip.Addr]bool{}}
	}
	return a
}

// Allocate takes the lowest free address of a family. It returns false if no address is free. The first calls after a
// Release may have to scan all allocated addresses once.
func (a *Allocator) Allocate(family Family) (netip.Addr, bool) {
	s := a.families[family]
	for _, r := range a.set.ranges {
		if r.Family() != family {
			continue
		}
		if s.searchFrom.Less(r.First) {
			s.searchFrom = r.First
		}
		for addr := s.searchFrom; r.Contains(addr); addr = addr.Next() {
			s.searchFrom = addr
			if !s.taken[addr] && !a.set.avoid.excludes(addr) {
				s.taken[addr] = true
				return addr, true
			}
		}
	}
	return netip.Addr{}, false
}

// Take marks an address as allocated. The error wraps ErrNotInPool or ErrTaken.
func (a *Allocator) Take(addr netip.Addr) error {
	switch {
	case !a.Contains(addr):
		return fmt.Errorf("take %s: %w", addr, ErrNotInPool)
	case !a.Free(addr):
		return fmt.Errorf("take %s: %w", addr, ErrTaken)
	}
	a.families[FamilyOf(addr)].taken[addr] = true
	return nil
}

// Release marks an address as free. The error wraps ErrNotInPool or ErrFree.
func (a *Allocator) Release(addr netip.Addr) error {
	switch {
	case !a.Contains(addr):
		return fmt.Errorf("release %s: %w", addr, ErrNotInPool)
	case a.Free(addr):
		return fmt.Errorf("release %s: %w", addr, ErrFree)
	}
	s := a.families[FamilyOf(addr)]
	delete(s.taken, addr)
	if addr.Less(s.searchFrom) {
		s.searchFrom = addr
	}
	return nil
}

// Contains reports whether an address belongs to the pool, free or not.
func (a *Allocator) Contains(addr netip.Addr) bool { return a.set.Contains(addr) }

// Free reports whether an address of the pool is free.
func (a *Allocator) Free(addr netip.Addr) bool {
	return a.Contains(addr) && !a.families[FamilyOf(addr)].taken[addr]
}

// Usage counts the addresses of one family.
type Usage struct {
	Capacity, Allocated, Available *big.Int
}

// Usage returns the counts for a family. They are copies, which the caller may modify.
func (a *Allocator) Usage(family Family) Usage {
	s := a.families[family]
	used := big.NewInt(int64(len(s.taken)))
	return Usage{
		Capacity:  new(big.Int).Set(s.capacity),
		Allocated: used,
		Available: new(big.Int).Sub(s.capacity, used),
	}
}
