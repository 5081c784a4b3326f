package model

import (
	"net/netip"
	"slices"
	"strings"
)

// Networks is a set of networks of one address family: "10.0.0.0/8, 192.0.2.0/24". The text lists
// the fewest prefixes that cover the set, in order. So two sets of the same addresses are equal.
type Networks string

// NetworksOf returns the set of the IPv4 prefixes in a list, or of the IPv6 prefixes.
func NetworksOf(prefixes []netip.Prefix, ipv4 bool) Networks {
	merged := Merge(prefixes, ipv4)
	list := make([]string, 0, len(merged))
	for _, prefix := range merged {
		list = append(list, prefix.String())
	}
	return Networks(strings.Join(list, ", "))
}

// Prefixes returns the networks in order.
func (n Networks) Prefixes() (prefixes []netip.Prefix) {
	for text := range strings.SplitSeq(string(n), ", ") {
		if prefix, err := netip.ParsePrefix(text); err == nil { // an empty set has one empty text
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}

// Merge returns the fewest prefixes of one address family that cover the same addresses. No
// prefixes overlap, because nft would refuse an overlap. Two halves of a prefix become one.
func Merge(prefixes []netip.Prefix, ipv4 bool) []netip.Prefix {
	var sorted []netip.Prefix
	for _, p := range prefixes {
		if p.IsValid() && p.Addr().Is4() == ipv4 {
			sorted = append(sorted, p.Masked())
		}
	}
	slices.SortFunc(sorted, netip.Prefix.Compare) // a prefix before what it contains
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

func parent(p netip.Prefix) netip.Prefix {
	return netip.PrefixFrom(p.Addr(), p.Bits()-1).Masked()
}

func siblings(a, b netip.Prefix) bool {
	return a.Bits() == b.Bits() && a.Bits() > 0 && parent(a) == parent(b)
}
