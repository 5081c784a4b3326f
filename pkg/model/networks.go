package model

import (
	"net/netip"
	"slices"
	"strings"
)

// Networks is a set of subnets of one IP family in text form, such as "10.0.0.0/8, 192.0.2.0/24". The text is canonical
// (the fewest prefixes, sorted), so sets can be compared with ==.
type Networks string

// NetworksOf returns the set of the IPv4 prefixes in a list if ipv4 is true, and otherwise the set of its IPv6
// prefixes.
func NetworksOf(prefixes []netip.Prefix, ipv4 bool) Networks {
	merged := Merge(prefixes, ipv4)
	list := make([]string, 0, len(merged))
	for _, prefix := range merged {
		list = append(list, prefix.String())
	}
	return Networks(strings.Join(list, ", "))
}

// Prefixes returns the subnets in sorted order.
func (n Networks) Prefixes() (prefixes []netip.Prefix) {
	for text := range strings.SplitSeq(string(n), ", ") {
		if prefix, err := netip.ParsePrefix(text); err == nil { // splitting an empty set yields one empty string
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}

// Merge returns the fewest prefixes that cover the same addresses as the given prefixes of one IP family. It joins the
// two halves of a prefix, and removes overlaps, which nftables would reject.
func Merge(prefixes []netip.Prefix, ipv4 bool) []netip.Prefix {
	var sorted []netip.Prefix
	for _, p := range prefixes {
		if p.IsValid() && p.Addr().Is4() == ipv4 {
			sorted = append(sorted, p.Masked())
		}
	}
	slices.SortFunc(sorted, netip.Prefix.Compare) // a prefix sorts before the prefixes that it contains

	var merged []netip.Prefix
	for _, p := range sorted {
		if n := len(merged); n > 0 && merged[n-1].Overlaps(p) {
			continue
		}
		merged = append(merged, p)
		for n := len(merged); n > 1 && siblings(merged[n-2], merged[n-1]); n = len(merged) {
			merged = append(merged[:n-2], parent(merged[n-1]))
		}
	}
	return merged
}

// FindOverlap returns the first prefix in a result of Merge that overlaps p.
func FindOverlap(merged []netip.Prefix, p netip.Prefix) (netip.Prefix, bool) {
	at, found := slices.BinarySearchFunc(merged, p, func(a, b netip.Prefix) int {
		if a.Overlaps(b) {
			return 0
		}
		return a.Addr().Compare(b.Addr())
	})
	if !found {
		return netip.Prefix{}, false
	}
	return merged[at], true
}

func parent(p netip.Prefix) netip.Prefix {
	return netip.PrefixFrom(p.Addr(), p.Bits()-1).Masked()
}

func siblings(a, b netip.Prefix) bool {
	return a.Bits() == b.Bits() && a.Bits() > 0 && parent(a) == parent(b)
}
