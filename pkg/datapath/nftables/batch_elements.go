package nftables

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// rawElement is a set element in the kernel's format. A subnet needs two of them: one for its start and one for its
// end.
type rawElement struct {
	key           []byte
	endKey        []byte // the last key of the interval, if the key is a concatenation with intervals
	value         string // the value of a map element, as in setElement.value
	isIntervalEnd bool   // marks the end of an interval: key is the first address after the subnet
	timeout       time.Duration
}

// addElements adds requests to add or delete elements. Elements of the same set must be adjacent.
func (b *batch) addElements(kind uint16, elements []setElement) {
	now := time.Now()
	for len(elements) > 0 {
		set := elements[0].setName
		holdsRanges := b.intervalSets[set] || (b.hasPortRanges && frontendSets[set])
		var entries []rawElement
		for ; len(elements) > 0 && elements[0].setName == set; elements = elements[1:] {
			e := elements[0]
			if e.network.IsValid() {
				entries = append(entries, intervalOf(e.network)...)
				continue
			}

			entry := rawElement{key: e.key()}
			if holdsRanges {
				entry.endKey = e.endKey()
			}
			if kind != unix.NFT_MSG_DELSETELEM {
				entry.value = e.value
			}
			if kind != unix.NFT_MSG_DELSETELEM && !e.expires.IsZero() {
				entry.timeout = max(e.expires.Sub(now), time.Second)
			}
			entries = append(entries, entry)
		}

		b.addEntries(kind, set, 0, entries)
	}
}

// entriesPerMessage limits the set entries in one netlink message. A netlink attribute holds at most 64 kB, and an
// entry takes up to 200 bytes.
const entriesPerMessage = 300

// addEntries adds requests to add or delete entries of a set. id is needed only for an anonymous set, and is 0
// otherwise.
func (b *batch) addEntries(kind uint16, set string, id uint32, entries []rawElement) {
	for chunk := range slices.Chunk(entries, entriesPerMessage) {
		b.add(kind, func(e *netlink.AttributeEncoder) {
			e.String(unix.NFTA_SET_ELEM_LIST_SET, set)
			if id != 0 {
				e.Uint32(unix.NFTA_SET_ELEM_LIST_SET_ID, id)
			}
			nfnetlink.Nest(e, unix.NFTA_SET_ELEM_LIST_ELEMENTS, func(e *netlink.AttributeEncoder) {
				for _, entry := range chunk {
					nfnetlink.Nest(e, unix.NFTA_LIST_ELEM, entry.encode)
				}
			})
		})
	}
}

func (entry rawElement) encode(e *netlink.AttributeEncoder) {
	nfnetlink.EncodeKey(e, entry.key)
	if entry.endKey != nil {
		nfnetlink.Nest(e, elementKeyEnd, func(e *netlink.AttributeEncoder) { e.Bytes(unix.NFTA_DATA_VALUE, entry.endKey) })
	}
	if entry.isIntervalEnd {
		e.Uint32(unix.NFTA_SET_ELEM_FLAGS, unix.NFT_SET_ELEM_INTERVAL_END)
	}
	if entry.timeout > 0 {
		e.Uint64(unix.NFTA_SET_ELEM_TIMEOUT, uint64(entry.timeout.Milliseconds()))
	}

	if entry.value == "" {
		return
	}
	nfnetlink.Nest(e, unix.NFTA_SET_ELEM_DATA, func(e *netlink.AttributeEncoder) {
		if chain, jumps := strings.CutPrefix(entry.value, "jump "); jumps {
			nfnetlink.Nest(e, unix.NFTA_DATA_VERDICT, func(e *netlink.AttributeEncoder) {
				e.Int32(unix.NFTA_VERDICT_CODE, unix.NFT_JUMP)
				e.String(unix.NFTA_VERDICT_CHAIN, chain)
			})
		} else if text, isSize := strings.CutPrefix(entry.value, sizePrefix); isSize {
			size, _ := strconv.ParseUint(text, 10, 16) // cannot fail, because this package formatted the number
			e.Uint16(unix.NFTA_DATA_VALUE, uint16(size))
		} else if mark, err := strconv.ParseUint(entry.value, 10, 32); err == nil {
			e.Bytes(unix.NFTA_DATA_VALUE, binary.NativeEndian.AppendUint32(nil, uint32(mark)))
		} else if addr, err := netip.ParseAddr(entry.value); err == nil {
			e.Bytes(unix.NFTA_DATA_VALUE, addr.AsSlice())
		}
	})
}
