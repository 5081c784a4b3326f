package nftables

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"strings"

	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Frontends with the same source ranges share one chain, whose only rule accepts clients in these subnets. A map sends
// the packets of a frontend to its chain.
//
// The name of the chain is a hash of the subnets. The rule contains the subnets in an anonymous set, which nftables
// cannot change. So the chain's name and the rule's comment identify the ranges, and changed ranges get a new chain.
// For a moment a packet may reach the new chain before its rule is active. The packet is then dropped.

// rangesPrefix is the prefix of the names of chains with source ranges.
const rangesPrefix = "ranges-"

// rangesChainName returns the name of the chain for a list of subnets. Users choose the subnets, so the name needs a
// collision-resistant hash.
func rangesChainName(networks model.Networks) string {
	hash := sha256.Sum256([]byte(networks))
	return fmt.Sprintf("%s%x", rangesPrefix, hash[:16])
}

// cachedRangesChainName returns a version of rangesChainName that caches its last result. That avoids most hashing, because all
// frontends of a Service have the same source ranges.
func cachedRangesChainName() func(model.Networks) string {
	var last model.Networks
	var name string
	return func(networks model.Networks) string {
		if name == "" || networks != last {
			last = networks
			name = rangesChainName(networks)
		}
		return name
	}
}

// appendSourceRanges adds the elements that lead from the restricted frontends of a VIP to their chains.
func appendSourceRanges(elements []setElement, vip *model.VIP) []setElement {
	name := cachedRangesChainName()
	for _, r := range vip.SourceRanges {
		source := frontendElement(r.Frontend, sources4, sources6)
		source.value = "jump " + name(r.Networks)
		elements = append(elements, frontendElement(r.Frontend, restricted4, restricted6), source)
	}
	return elements
}

// sourceRanges is a list of source ranges of one address family.
type sourceRanges struct {
	networks model.Networks
	ipv4     bool
}

// rangesComment is the comment of the rule in a chain of source ranges.
const rangesComment = "source ranges"

// addSourceRangesChain adds a chain with the rule "ip saddr { NETWORKS } accept", or "ip6 saddr".
func (b *batch) addSourceRangesChain(chain, comment string, c sourceRanges) {
	key, family, offset := ipv6Field, byte(unix.NFPROTO_IPV6), uint32(8) // offset of the source address in the IP header
	if c.ipv4 {
		key, family, offset = ipv4Field, unix.NFPROTO_IPV4, 12
	}

	const anonymous = "__set%d" // the kernel chooses the number
	b.lastSetID++
	id := b.lastSetID
	b.add(unix.NFT_MSG_NEWSET, func(e *netlink.AttributeEncoder) {
		e.String(unix.NFTA_SET_NAME, anonymous)
		e.Uint32(unix.NFTA_SET_ID, id)
		e.Uint32(unix.NFTA_SET_FLAGS, unix.NFT_SET_ANONYMOUS|unix.NFT_SET_CONSTANT|unix.NFT_SET_INTERVAL)
		e.Uint32(unix.NFTA_SET_KEY_TYPE, uint32(key))
		e.Uint32(unix.NFTA_SET_KEY_LEN, uint32(key.paddedSize()))
	})

	var borders []rawElement
	for text := range strings.SplitSeq(string(c.networks), ", ") {
		network, err := netip.ParsePrefix(text)
		if err != nil {
			b.err = err
			return
		}
		more := intervalOf(network)
		if n := len(borders); n > 0 && bytes.Equal(borders[n-1].key, more[0].key) {
			// Merge adjacent subnets into one interval.
			borders = borders[:n-1]
			more = more[1:]
		}
		borders = append(borders, more...)
	}
	b.addEntries(unix.NFT_MSG_NEWSETELEM, anonymous, id, borders)

	b.addNamed(unix.NFT_MSG_NEWCHAIN, unix.NFTA_CHAIN_NAME, chain)
	b.addRule(chain, comment,
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{family}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset,
			Len: uint32(key.paddedSize())},
		&expr.Lookup{SourceRegister: 1, SetName: anonymous, SetID: id},
		&expr.Verdict{Kind: expr.VerdictAccept})
}

// intervalOf returns the interval boundaries of a subnet: its first address, and the first address after it unless the
// subnet ends at the highest address.
func intervalOf(network netip.Prefix) []rawElement {
	last := network.Addr().AsSlice()
	for bit := network.Bits(); bit < 8*len(last); bit++ {
		last[bit/8] |= 0x80 >> (bit % 8)
	}
	borders := []rawElement{{key: network.Addr().AsSlice()}}
	if end, _ := netip.AddrFromSlice(last); end.Next().IsValid() {
		borders = append(borders, rawElement{key: end.Next().AsSlice(), isIntervalEnd: true})
	}
	return borders
}
