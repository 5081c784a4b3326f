package model

import (
	"hash/fnv"
	"slices"
)

// With forwarding Transparent a frontend has up to three IPVS services with the same pods. IPVS finds
// the first by the address of the VIP, and the others by the mark of a packet:
//
//   - by address: clients inside the cluster. Pods see this node, as with Masquerade.
//   - Outside: clients outside the cluster. Packets to pods of other nodes go through tunnels.
//   - Decap: packets that arrived through a tunnel. They go to pods of this node only, so that
//     two nodes with different backends never send a packet to each other.
//
// A node that gets a VIP while a pod terminates has a fourth for a while: see ForSYNs.
//
// The marks exist only from shortly before until shortly after IPVS: see package nftables.

// Mark is the mark of a packet. The first byte and the last bit tell Fairlead's marks apart, and the rest is a hash of the
// frontend. Released speakers know both first bytes, so they remove any of these services after a downgrade.
type Mark uint32

const (
	markOwner  Mark = 0xfa << 24
	rangeOwner Mark = 0xfb << 24
	ownerMask  Mark = 0xff << 24
	decap      Mark = 1
	forSYNs         = rangeOwner | 1
	kindMask        = ownerMask | 1
)

// Outside returns the frontend for clients outside the cluster.
func (f Frontend) Outside() Frontend {
	h := fnv.New32a()
	h.Write(f.Addr.AsSlice())
	h.Write([]byte{byte(f.Port >> 8), byte(f.Port)})
	h.Write([]byte(f.Proto))
	f.Mark = markOwner | Mark(h.Sum32())&^(ownerMask|decap)
	return f
}

// Decap returns the frontend for packets that arrived through a tunnel.
func (f Frontend) Decap() Frontend {
	f = f.Outside()
	f.Mark |= decap
	return f
}

// Range returns the frontend for the packets to a port range that have no other mark: see PortRange.
func (f Frontend) Range() Frontend {
	f = f.Outside()
	f.Mark = rangeOwner | f.Mark&^ownerMask
	return f
}

// ForSYNs returns the frontend that takes the new connections of Outside while their port is in VIP.DivertedSYNs.
func (f Frontend) ForSYNs() Frontend {
	f = f.Outside()
	f.Mark = forSYNs | f.Mark&^kindMask
	return f
}

// ByAddress returns the frontend that IPVS finds by its address.
func (f Frontend) ByAddress() Frontend {
	f.Mark = 0
	return f
}

// IsOurs reports whether a mark may be one of Fairlead's.
func (m Mark) IsOurs() bool { return m&ownerMask == markOwner || m&ownerMask == rangeOwner }

// IsRange reports whether a mark is that of Frontend.Range.
func (m Mark) IsRange() bool { return m&kindMask == rangeOwner }

// IsOutside reports whether a mark is that of Frontend.Outside.
func (m Mark) IsOutside() bool { return m&kindMask == markOwner }

// IsForSYNs reports whether a mark is that of Frontend.ForSYNs.
func (m Mark) IsForSYNs() bool { return m&kindMask == forSYNs }

// IsDecap reports whether a mark is for packets that arrived through a tunnel.
func (m Mark) IsDecap() bool { return m&kindMask == markOwner|decap }

// Outside returns the mark without its last bit. A frontend owns both marks that differ only in this bit.
func (m Mark) Outside() Mark { return m &^ decap }

// next returns the mark to try if this one is taken.
func (m Mark) next() Mark { return m&ownerMask | (m+2)&^ownerMask }

// SeparateMarks gives each frontend marks of its own. Marks are hashes, so two frontends may have begun with the same
// ones. A frontend keeps the marks that it had before, and a new one takes the next that are free. The list then gets a
// changed copy of the frontend's VIP.
func (l VIPs) SeparateMarks(before VIPs) {
	owners := l.markOwners(before)
	for v, vip := range l {
		for i := range vip.VirtualServices {
			f := vip.VirtualServices[i].Frontend
			if f.Mark == 0 {
				continue
			}
			mark := markFor(f, owners)
			owners[mark.Outside()] = f.ByAddress()
			if mark != f.Mark {
				l[v] = vip.WithVirtualServices(slices.Clone(l[v].VirtualServices))
				l[v].VirtualServices[i].Mark = mark
			}
		}
	}
}

// markSearch is how many marks from its hash on are searched for the one that a frontend had before.
const markSearch = 8

// markFor returns the mark that a frontend owns, or else the first free one.
func markFor(f Frontend, owners map[Mark]Frontend) Mark {
	var free Mark
	for mark, tries := f.Mark, 0; free == 0 || tries < markSearch; mark, tries = mark.next(), tries+1 {
		owner, taken := owners[mark.Outside()]
		if owner == f.ByAddress() {
			return mark
		}
		if !taken && free == 0 {
			free = mark
		}
	}
	return free
}

// markOwners returns the frontend of each mark in an earlier state. A state from the kernel has marks without frontends.
// Such a mark belongs to the frontend with a near hash and a backend in common.
func (l VIPs) markOwners(before VIPs) map[Mark]Frontend {
	owners, unnamed := map[Mark]Frontend{}, map[Mark][]Backend{}
	for _, vip := range before {
		for i := range vip.VirtualServices {
			if s := &vip.VirtualServices[i]; s.Addr.IsUnspecified() {
				unnamed[s.Mark] = s.Backends
			} else if s.Mark != 0 {
				owners[s.Mark.Outside()] = s.ByAddress()
			}
		}
	}
	if len(unnamed) == 0 {
		return owners
	}
	for _, s := range l.VirtualServices() {
		isWanted := func(b Backend) bool {
			return slices.ContainsFunc(s.Backends, func(wanted Backend) bool { return wanted.Addr == b.Addr })
		}
		for mark, tries := s.Mark, 0; s.Mark != 0 && tries < markSearch; mark, tries = mark.next(), tries+1 {
			if slices.ContainsFunc(unnamed[mark], isWanted) {
				owners[mark.Outside()] = s.ByAddress()
				delete(unnamed, mark)
				break
			}
		}
	}
	return owners
}
