package nftables

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// kernel reads and changes a table by netlink.
type kernel struct {
	table    string
	writes   *netlink.Conn
	capacity int        // of the buffer of writes, in bytes
	mu       sync.Mutex // held from a request until its last answer
	queries  *netlink.Conn
}

// openKernel opens sockets for an inet table in the calling thread's namespace.
func openKernel(table string) (*kernel, error) {
	queries, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return nil, fmt.Errorf("open a netlink socket for nftables: %w", err)
	}
	writes, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open a netlink socket for nftables: %w", err),
			queries.Close())
	}
	_ = writes.SetOption(netlink.CapAcknowledge, true) // otherwise each error repeats its request
	return &kernel{table: table, writes: writes, capacity: 64 << 10, queries: queries}, nil
}

func (k *kernel) close() { _, _ = k.writes.Close(), k.queries.Close() }

// text is a string attribute of a request.
type text struct {
	kind  uint16
	value string
}

// nfgenmsg is the length of struct nfgenmsg (linux/netfilter/nfnetlink.h). The attributes follow
// this struct.
const nfgenmsg = 4

// query sends a request and calls visit with the attributes of each answer.
func (k *kernel) query(
	message uint16, family byte, flags netlink.HeaderFlags, visit func([]byte), texts ...text,
) error {
	encoder := netlink.NewAttributeEncoder()
	for _, t := range texts {
		encoder.String(t.kind, t.value)
	}
	attributes, err := encoder.Encode()
	if err != nil {
		return err
	}
	return k.ask(message, family, flags, visit, attributes)
}

// ask is like query, with encoded attributes.
func (k *kernel) ask(
	message uint16, family byte, flags netlink.HeaderFlags, visit func([]byte), attributes []byte,
) error {
	answers, err := k.exchange(netlink.Message{
		Header: netlink.Header{Type: netlink.HeaderType(unix.NFNL_SUBSYS_NFTABLES<<8 | message),
			Flags: netlink.Request | flags},
		Data: append([]byte{family, unix.NFNETLINK_V0, 0, 0}, attributes...),
	})
	for _, answer := range answers {
		if len(answer.Data) >= nfgenmsg {
			visit(answer.Data[nfgenmsg:])
		}
	}
	return err
}

// answerWithin ends a request whose answer was lost. A request takes microseconds, and a list of
// 10,000 elements some milliseconds.
const answerWithin = 5 * time.Second

// exchange sends a request and waits for its answer. It ignores late answers to earlier requests.
func (k *kernel) exchange(request netlink.Message) ([]netlink.Message, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.queries.SetDeadline(time.Now().Add(answerWithin)); err != nil {
		return nil, err
	}
	sent, err := k.queries.Send(request)
	for err == nil {
		var answers []netlink.Message
		answers, err = k.queries.Receive()
		if err == nil && (len(answers) == 0 ||
			answers[0].Header.Sequence == sent.Header.Sequence) {
			return answers, nil
		}
	}
	return nil, err
}

// rules returns the comments of the rules of each chain. Without the table the result is empty.
func (k *kernel) rules() (map[string][]string, error) {
	rules := map[string][]string{}
	err := k.query(unix.NFT_MSG_GETRULE, unix.NFPROTO_INET, netlink.Dump, func(attributes []byte) {
		chain := textOf(attribute(attributes, unix.NFTA_RULE_CHAIN))
		rules[chain] = append(rules[chain], commentOf(attributes))
	}, text{unix.NFTA_RULE_TABLE, k.table})
	return rules, err
}

// commentOf returns the comment of a rule.
func commentOf(attributes []byte) string {
	comment, _ := userdata.GetString(attribute(attributes, unix.NFTA_RULE_USERDATA), userdata.TypeComment)
	return comment
}

// attribute returns the value of an attribute, or nil. Several kinds lead into nested attributes.
func attribute(attributes []byte, kinds ...uint16) []byte {
	for _, wanted := range kinds {
		var found []byte
		eachAttribute(attributes, func(kind uint16, value []byte) {
			if kind == wanted {
				found = value
			}
		})
		attributes = found
	}
	return attributes
}

// elements returns the elements of a set or map, in any order. The error is errForeign if this
// package would not have written an element.
func (k *kernel) elements(of object) (elements []element, err error) {
	var starts, ends []netip.Addr // of networks
	failed := k.query(unix.NFT_MSG_GETSETELEM, unix.NFPROTO_INET, netlink.Dump,
		func(attributes []byte) {
			eachAttribute(attributes, func(kind uint16, list []byte) {
				if kind != unix.NFTA_SET_ELEM_LIST_ELEMENTS {
					return
				}
				eachAttribute(list, func(_ uint16, attributes []byte) {
					e, flags, ok := of.parse(attributes)
					switch {
					case !ok:
						err = errForeign
					case !of.networks:
						elements = append(elements, e)
					case flags&unix.NFT_SET_ELEM_INTERVAL_END != 0:
						ends = append(ends, e.addr)
					default:
						starts = append(starts, e.addr)
					}
				})
			})
		}, text{unix.NFTA_SET_ELEM_LIST_TABLE, k.table}, text{unix.NFTA_SET_ELEM_LIST_SET, of.name})
	for _, start := range starts {
		network, ok := networkFrom(start, append(ends, starts...))
		if !ok {
			err = errForeign
		}
		elements = append(elements, element{set: of.name, network: network})
	}
	return elements, cmp.Or(failed, err)
}

// contains reports whether a set has a key. A missing set has none.
func (k *kernel) contains(set string, key []byte) (bool, error) {
	e := netlink.NewAttributeEncoder()
	e.String(unix.NFTA_SET_ELEM_LIST_TABLE, k.table)
	e.String(unix.NFTA_SET_ELEM_LIST_SET, set)
	nest(e, unix.NFTA_SET_ELEM_LIST_ELEMENTS, func(e *netlink.AttributeEncoder) {
		nest(e, unix.NFTA_LIST_ELEM, entry{key: key}.encode)
	})
	attributes, err := e.Encode()
	if err == nil {
		err = k.ask(unix.NFT_MSG_GETSETELEM, unix.NFPROTO_INET, 0, func([]byte) {}, attributes)
	}
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return err == nil, err
}

// errForeign reports an element that this package would not have written.
var errForeign = errors.New("the set has an element that was not written by Fairlead")

// parse parses the attributes of an element (linux/netfilter/nf_tables.h, nft_set_elem_attributes).
// The kernel pads each field of a concatenation to four bytes. ok is false if the key has not the
// fields of the set.
func (o object) parse(attributes []byte) (e element, flags uint32, ok bool) {
	var key []byte
	e.set = o.name
	eachAttribute(attributes, func(kind uint16, value []byte) {
		switch kind {
		case unix.NFTA_SET_ELEM_KEY:
			eachAttribute(value, func(_ uint16, value []byte) { key = value })
		case unix.NFTA_SET_ELEM_DATA:
			eachAttribute(value, func(_ uint16, value []byte) { e.value = o.valueOf(value) })
		case unix.NFTA_SET_ELEM_FLAGS:
			flags = uint32(numberOf(value))
		}
	})
	for _, field := range o.fields {
		size := field.size()
		if len(key) < size {
			return e, flags, false
		}
		value := key[:size]
		key = key[size:]
		switch field {
		case protocolField, familyField:
			e.proto = value[0]
		case portField:
			e.port = binary.BigEndian.Uint16(value)
		default:
			if addr, _ := netip.AddrFromSlice(value); e.addr.IsValid() {
				e.backend = addr
			} else {
				e.addr = addr
			}
		}
	}
	return e, flags, len(key) == 0
}

// key returns the key of an element of a set without networks, as parse reads it.
func (e element) key() []byte {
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

// valueOf returns the value of a map's element as the package writes it.
func (o object) valueOf(data []byte) string {
	switch {
	case o.values == verdictField:
		return verdictOf(data)
	case o.values == markField && len(data) == 4:
		return fmt.Sprint(binary.NativeEndian.Uint32(data))
	case o.values == numberField || o.values == portField:
		return fmt.Sprint(sizePrefix, numberOf(data))
	}
	addr, _ := netip.AddrFromSlice(data)
	return addr.String()
}

// verdictOf returns a verdict in the notation of nft. Fairlead only writes jumps.
func verdictOf(attributes []byte) (verdict string) {
	chain := ""
	eachAttribute(attributes, func(kind uint16, value []byte) {
		switch kind {
		case unix.NFTA_VERDICT_CODE:
			if code := int32(numberOf(value)); code == unix.NFT_JUMP {
				verdict = "jump"
			} else {
				verdict = fmt.Sprint(code)
			}
		case unix.NFTA_VERDICT_CHAIN:
			chain = " " + textOf(value)
		}
	})
	return verdict + chain
}

// networkFrom returns the network that begins at an address and ends before the next border. The
// kernel stores the first address of each network and the first address behind, unless another
// network begins there.
func networkFrom(start netip.Addr, borders []netip.Addr) (network netip.Prefix, ok bool) {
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

func textOf(value []byte) string { return string(bytes.TrimRight(value, "\x00")) }

// numberOf returns a number in network byte order.
func numberOf(value []byte) (number uint64) {
	for _, b := range value {
		number = number<<8 | uint64(b)
	}
	return number
}
