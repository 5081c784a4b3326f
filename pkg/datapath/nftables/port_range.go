package nftables

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
	"github.com/fairlead/fairlead/pkg/model"
)

// A lookup in a set with intervals is slower than one in a hash table. So the sets in frontendSets support intervals
// only while the node has a port range. The kernel cannot change the flags of a set, so the whole table is replaced
// when the first range is added or the last one is removed.

const (
	portRangesPart           = "port-ranges"
	portRanges4, portRanges6 = "portranges4", "portranges6"
)

// frontendSets are the sets that may have a port range.
var frontendSets = model.SetOf([]string{
	services4, services6, restricted4, restricted6, sources4, sources6, barred4, barred6, translations4, translations6,
	onesided4, onesided6, tunnelled4, tunnelled6, outside4, outside6, unwrapped4, unwrapped6, portRanges4, portRanges6,
	nearest4, nearest6, podless4, podless6, awaiting4, awaiting6, passTo4, passTo6,
})

// leaderSets are the sets that steer a frontend's packets to fwmark virtual services. With session affinity, all
// frontends of a Service use the virtual services of one frontend, their leader (model.PortRange.Leader). In these
// sets, the leader's elements are copied for each of the other frontends.
var leaderSets = model.SetOf([]string{
	onesided4, onesided6, tunnelled4, tunnelled6, outside4, outside6, unwrapped4, unwrapped6, portRanges4, portRanges6,
	podless4, podless6,
})

// Constants from linux/netfilter/nf_tables.h that package unix does not define.
const (
	setConcat     = 0x80 // NFT_SET_CONCAT
	setDescConcat = 2    // NFTA_SET_DESC_CONCAT
	setFieldLen   = 1    // NFTA_SET_FIELD_LEN
	elementKeyEnd = 10   // NFTA_SET_ELEM_KEY_END
)

// The offsets of the protocol in the headers of IPv4 and IPv6.
const protocolOffset, nextHeaderOffset = 9, 6

func hasPortRanges(parts ...[]string) bool {
	return slices.Contains(slices.Concat(parts...), portRangesPart)
}

// withIntervals returns a copy of the compiled set definitions in which the sets in frontendSets support intervals, as
// port ranges require.
func withIntervals(sets []compiledMessage) ([]compiledMessage, error) {
	sets = slices.Clone(sets)
	for i, m := range sets {
		info := parseSetInfo(m.attributes, 0)
		if !frontendSets[info.name] {
			continue
		}

		e := netlink.NewAttributeEncoder()
		e.ByteOrder = binary.BigEndian
		nfnetlink.EachAttribute(m.attributes, func(kind uint16, value []byte) {
			if kind != unix.NFTA_SET_FLAGS && kind != unix.NFTA_SET_DESC {
				e.Bytes(kind, value)
			}
		})
		e.Uint32(unix.NFTA_SET_FLAGS, uint32(nfnetlink.Number(m.attributes, unix.NFTA_SET_FLAGS))|unix.NFT_SET_INTERVAL|setConcat)
		nfnetlink.Nest(e, unix.NFTA_SET_DESC, func(e *netlink.AttributeEncoder) {
			nfnetlink.Nest(e, setDescConcat, func(e *netlink.AttributeEncoder) {
				for _, f := range info.keyTypes {
					nfnetlink.Nest(e, unix.NFTA_LIST_ELEM, func(e *netlink.AttributeEncoder) { e.Uint32(setFieldLen, f.length()) })
				}
			})
		})

		attributes, err := e.Encode()
		if err != nil {
			return nil, err
		}
		sets[i].attributes = attributes
	}
	return sets, nil
}

// withProtocolFromHeader rewrites a rule so that it reads the protocol from the IP header ("ip protocol" or "ip6
// nexthdr") instead of using "meta l4proto", wherever the protocol is looked up in one of the frontendSets. It returns
// the rule's new expressions. nft 1.0.6 cannot load a rule that looks up "meta l4proto" in a set of intervals. Without
// the rewrite, a host that restores a saved ruleset with such a rule would boot without its firewall. The drawback is
// that IPv6 packets with extension headers match no frontend.
func withProtocolFromHeader(rule []byte) ([]byte, error) {
	expressions := nfnetlink.Expressions(rule)
	replaced := map[int]*expr.Payload{}
	protocolAt := -1
	for i, e := range expressions {
		set := nfnetlink.String(e.Data, unix.NFTA_LOOKUP_SET)
		switch {
		case e.Name == "meta" && nfnetlink.Number(e.Data, unix.NFTA_META_KEY) == unix.NFT_META_L4PROTO:
			protocolAt = i
		case e.Name == "lookup" && frontendSets[set] && protocolAt >= 0:
			register := nfnetlink.Number(expressions[protocolAt].Data, unix.NFTA_META_DREG)
			load := &expr.Payload{DestRegister: uint32(register), Base: expr.PayloadBaseNetworkHeader, Offset: protocolOffset, Len: 1}
			if strings.HasSuffix(set, "6") {
				load.Offset = nextHeaderOffset
			}
			replaced[protocolAt] = load
		}
	}

	list := netlink.NewAttributeEncoder()
	for i, e := range expressions {
		if load := replaced[i]; load != nil {
			list.Do(unix.NLA_F_NESTED|unix.NFTA_LIST_ELEM, func() ([]byte, error) { return expr.Marshal(unix.NFPROTO_INET, load) })
			continue
		}
		nfnetlink.Nest(list, unix.NFTA_LIST_ELEM, func(element *netlink.AttributeEncoder) {
			element.String(unix.NFTA_EXPR_NAME, e.Name)
			element.Bytes(unix.NLA_F_NESTED|unix.NFTA_EXPR_DATA, e.Data)
		})
	}
	return list.Encode()
}

// length returns the length of a field in bytes, without padding.
func (f dataType) length() uint32 {
	switch f {
	case protocolField:
		return 1
	case portField:
		return 2
	default:
		return uint32(f.paddedSize())
	}
}

// endKey returns the last key of an element in a concatenation with intervals.
func (e setElement) endKey() []byte {
	e.port += e.extraPorts
	if e.backendHostBits > 0 {
		last := e.backend.AsSlice()
		for bit := range int(e.backendHostBits) {
			last[len(last)-1-bit/8] |= 1 << (bit % 8)
		}
		e.backend, _ = netip.AddrFromSlice(last)
	}
	return e.key()
}

// extendTo turns e into an interval whose last key is the argument end. It returns false if the type element cannot
// represent that interval, which means that another program wrote it.
func (e *setElement) extendTo(end setElement) bool {
	e.extraPorts = end.port - e.port
	for e.backend.IsValid() && int(e.backendHostBits) < e.backend.BitLen() && !e.backendNetwork().Contains(end.backend) {
		e.backendHostBits++
	}
	return slices.Equal(e.endKey(), end.key())
}

func (e setElement) backendNetwork() netip.Prefix {
	return netip.PrefixFrom(e.backend, e.backend.BitLen()-int(e.backendHostBits))
}

// appendRangeMark adds the elements that mark the packets of a port range for its fwmark virtual service. While that
// service is still waiting for its backends, the packets are not marked, because IPVS would reject them.
func appendRangeMark(elements []setElement, vip *model.VIP, service model.VirtualService) []setElement {
	elements = append(elements, setElement{setName: usedMarks, addr: markKey(service.Mark)})
	if first, _ := vip.VirtualService(service.ByAddress()); first.TakesConnections() && !service.TakesConnections() {
		return elements
	}
	mark := frontendElement(service.Frontend, portRanges4, portRanges6)
	mark.value = markValue(service.Mark)
	return append(elements, mark)
}

// extendPortRanges widens each element for the first port of a port range to the whole range. If a range uses the
// virtual services of another frontend (model.PortRange.Leader), it also gets copies of that frontend's elements. It
// may modify elements in place.
func extendPortRanges(elements []setElement, vip *model.VIP) []setElement {
	keyOf := func(f model.Frontend) [2]uint16 { return [2]uint16{uint16(protocols[f.Proto]), f.Port} }
	ranges, followers := map[[2]uint16]model.PortRange{}, map[[2]uint16][]model.Frontend{}
	for _, r := range vip.PortRanges {
		ranges[keyOf(r.Frontend)] = r
		if r.Leader != r.Frontend {
			followers[keyOf(r.Leader)] = append(followers[keyOf(r.Leader)], r.Frontend)
		}
	}

	for _, e := range elements { // range does not visit the elements that the loop appends
		if !leaderSets[e.setName] {
			continue
		}
		for _, follower := range followers[[2]uint16{uint16(e.proto), e.port}] {
			e.proto, e.port = protocols[follower.Proto], follower.Port
			elements = append(elements, e)
		}
	}

	extended := map[setElement]bool{}
	for i, e := range elements {
		if r, found := ranges[[2]uint16{uint16(e.proto), e.port}]; found && frontendSets[e.setName] {
			elements[i].extraPorts = r.Last - r.Port
			e.value = ""
			extended[e] = true
		}
	}

	// A single port's targetPort may lie inside a port range that has the same backend. Drop the element of the single
	// port in that case, because the range covers it and the kernel rejects overlapping elements.
	return slices.DeleteFunc(elements, func(e setElement) bool {
		return e.backend.IsValid() && slices.ContainsFunc(vip.PortRanges, func(r model.PortRange) bool {
			first := setElement{setName: e.setName, addr: e.addr, backend: e.backend, proto: protocols[r.Proto], port: r.Port}
			isLaterPort := e.proto == first.proto && r.Port < e.port && e.port <= r.Last
			return isLaterPort && extended[first]
		})
	})
}
