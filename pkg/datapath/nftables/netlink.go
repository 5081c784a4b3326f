package nftables

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// netlinkTable reads and changes a table by netlink.
type netlinkTable struct {
	name           string
	queryConn      *nfnetlink.Conn
	writeConn      *netlink.Conn
	sendBufferSize int // the send buffer size of writeConn, in bytes
}

// openNetlinkTable opens sockets for an inet table in the calling thread's namespace.
func openNetlinkTable(table string) (*netlinkTable, error) {
	queries, err := nfnetlink.Dial()
	if err != nil {
		return nil, err
	}
	writes, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open a netlink socket for nftables: %w", err),
			queries.Close())
	}
	_ = writes.SetOption(netlink.CapAcknowledge, true) // otherwise each error reply includes a copy of its request
	return &netlinkTable{name: table, writeConn: writes, sendBufferSize: 64 << 10, queryConn: queries}, nil
}

func (k *netlinkTable) close() {
	_ = k.writeConn.Close()
	_ = k.queryConn.Close()
}

// ruleComments returns the comments of the rules of each chain. Without the table the result is empty.
func (k *netlinkTable) ruleComments() (map[string][]string, error) {
	rules := map[string][]string{}
	err := k.queryConn.Query(unix.NFT_MSG_GETRULE, unix.NFPROTO_INET, netlink.Dump, func(attributes []byte) {
		chain := nfnetlink.String(attributes, unix.NFTA_RULE_CHAIN)
		rules[chain] = append(rules[chain], commentOf(attributes))
	}, nfnetlink.StringAttr(unix.NFTA_RULE_TABLE, k.name))
	return rules, err
}

// commentOf returns the comment of a rule.
func commentOf(attributes []byte) string {
	comment, _ := userdata.GetString(nfnetlink.Attribute(attributes, unix.NFTA_RULE_USERDATA), userdata.TypeComment)
	return comment
}

// elements returns the elements of a set or map, in any order. The error is errForeign if this
// package would not have written an element.
func (k *netlinkTable) elements(of setInfo) (elements []setElement, err error) {
	var starts, ends []netip.Addr // the interval boundaries, if the set holds subnets
	failed := k.queryConn.Query(unix.NFT_MSG_GETSETELEM, unix.NFPROTO_INET, netlink.Dump,
		func(attributes []byte) {
			nfnetlink.EachAttribute(attributes, func(kind uint16, list []byte) {
				if kind != unix.NFTA_SET_ELEM_LIST_ELEMENTS {
					return
				}
				nfnetlink.EachAttribute(list, func(_ uint16, attributes []byte) {
					e, flags, ok := of.parseElement(attributes)
					switch {
					case !ok:
						err = errForeign
					case !of.hasSubnetKeys:
						elements = append(elements, e)
					case flags&unix.NFT_SET_ELEM_INTERVAL_END != 0:
						ends = append(ends, e.addr)
					default:
						starts = append(starts, e.addr)
					}
				})
			})
		}, nfnetlink.StringAttr(unix.NFTA_SET_ELEM_LIST_TABLE, k.name), nfnetlink.StringAttr(unix.NFTA_SET_ELEM_LIST_SET, of.name))

	for _, start := range starts {
		network, ok := subnetFromBounds(start, append(ends, starts...))
		if !ok {
			err = errForeign
		}
		elements = append(elements, setElement{setName: of.name, network: network})
	}
	return elements, cmp.Or(failed, err)
}

// contains reports whether a set has a key. It returns false if the set does not exist.
func (k *netlinkTable) contains(set string, key []byte) (bool, error) {
	element, err := k.queryConn.LookupElement(unix.NFPROTO_INET, k.name, set, key)
	return element != nil, err
}

// errForeign reports an element that this package would not have written.
var errForeign = errors.New("the nftables set has an element that was not written by Fairlead")

// parseElement parses the attributes of an element (linux/netfilter/nf_tables.h, nft_set_elem_attributes). The kernel pads
// each field of a concatenation to four bytes. ok is false if the key does not match the set's key type.
func (o setInfo) parseElement(attributes []byte) (e setElement, flags uint32, ok bool) {
	var key, endKey, data []byte
	var expires time.Time
	nfnetlink.EachAttribute(attributes, func(kind uint16, value []byte) {
		switch kind {
		case unix.NFTA_SET_ELEM_KEY:
			nfnetlink.EachAttribute(value, func(_ uint16, value []byte) { key = value })
		case elementKeyEnd:
			nfnetlink.EachAttribute(value, func(_ uint16, value []byte) { endKey = value })
		case unix.NFTA_SET_ELEM_DATA:
			nfnetlink.EachAttribute(value, func(_ uint16, value []byte) { data = value })
		case unix.NFTA_SET_ELEM_FLAGS:
			flags = uint32(nfnetlink.Number(value))
		case unix.NFTA_SET_ELEM_EXPIRATION:
			expires = time.Now().Add(time.Duration(nfnetlink.Number(value)) * time.Millisecond)
		}
	})

	e, ok = o.parseKey(key)
	e.expires = expires
	if data != nil {
		e.value = o.decodeValue(data)
	}
	if ok && endKey != nil {
		end, _ := o.parseKey(endKey)
		ok = e.extendTo(end)
	}
	return e, flags, ok
}

func (o setInfo) parseKey(key []byte) (e setElement, ok bool) {
	e.setName = o.name
	for _, field := range o.keyTypes {
		size := field.paddedSize()
		if len(key) < size {
			return e, false
		}
		value := key[:size]
		key = key[size:]

		switch field {
		case protocolField, familyField:
			e.proto = value[0]
		case portField:
			if e.port != 0 {
				e.clientPort = binary.BigEndian.Uint16(value)
			} else {
				e.port = binary.BigEndian.Uint16(value)
			}
		default:
			addr, _ := netip.AddrFromSlice(value)
			if e.addr.IsValid() {
				e.backend = addr
			} else {
				e.addr = addr
			}
		}
	}
	return e, len(key) == 0
}

// key encodes the key of an element in the kernel's format. It is the inverse of parseKey, and does not apply to sets
// of subnets.
func (e setElement) key() []byte {
	if !e.addr.IsValid() {
		return []byte{e.proto}
	}
	key := append(e.addr.AsSlice(), e.backend.AsSlice()...)
	if e.proto != 0 {
		key = append(key, e.proto, 0, 0, 0)
		key = append(binary.BigEndian.AppendUint16(key, e.port), 0, 0)
	}
	return key
}

// decodeValue decodes the value of a map element into the text form of setElement.value.
func (o setInfo) decodeValue(data []byte) string {
	switch {
	case o.valueType == verdictField:
		return verdictOf(data)
	case o.valueType == markField && len(data) == 4:
		return fmt.Sprint(binary.NativeEndian.Uint32(data))
	case o.valueType == numberField || o.valueType == portField:
		return fmt.Sprint(sizePrefix, nfnetlink.Number(data))
	}
	addr, _ := netip.AddrFromSlice(data)
	return addr.String()
}

// verdictOf returns a verdict in the notation of nft. Fairlead only writes jumps.
func verdictOf(attributes []byte) (verdict string) {
	chain := ""
	nfnetlink.EachAttribute(attributes, func(kind uint16, value []byte) {
		switch kind {
		case unix.NFTA_VERDICT_CODE:
			if code := int32(nfnetlink.Number(value)); code == unix.NFT_JUMP {
				verdict = "jump"
			} else {
				verdict = fmt.Sprint(code)
			}
		case unix.NFTA_VERDICT_CHAIN:
			chain = " " + nfnetlink.String(value)
		}
	})
	return verdict + chain
}

// subnetFromBounds returns the subnet that begins at start and ends just before the next higher address in borders. The
// kernel stores a subnet as two borders: its first address, and the first address after it. The second border is left
// out if another subnet begins at that address. ok is false if the range is not a subnet.
func subnetFromBounds(start netip.Addr, borders []netip.Addr) (network netip.Prefix, ok bool) {
	last, _ := netip.AddrFromSlice(bytes.Repeat([]byte{0xff}, start.BitLen()/8))
	for _, border := range borders {
		if start.Less(border) && !last.Less(border) {
			last = border.Prev()
		}
	}
	for bits := range start.BitLen() + 1 {
		network = netip.PrefixFrom(start, bits)
		if network.Masked() == network && !network.Contains(last.Next()) {
			break
		}
	}
	return network, network.Contains(last)
}
