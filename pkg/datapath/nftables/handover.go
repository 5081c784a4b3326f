package nftables

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const handoverPart = "handover"

// The sets of rules/handover.nft.
const (
	passing4, passing6           = "passing4", "passing6"
	predecessors4, predecessors6 = "predecessors4", "predecessors6"
	formers4, formers6           = "formers4", "formers6"
	passTo4, passTo6             = "passto4", "passto6"
	unproven4, unproven6         = "unproven4", "unproven6"
	refused4, refused6           = "refused4", "refused6"
	orphans4, orphans6           = "orphans4", "orphans6"
	passed4, passed6             = "passed4", "passed6"
	kept4, kept6                 = "kept4", "kept6"
	unconfirmed4, unconfirmed6   = "unconfirmed4", "unconfirmed6"
	replyVia4, replyVia6         = "replyvia4", "replyvia6"
	successors4, successors6     = "successors4", "successors6"
	probesAnswered, heldPorts    = "probes-answered", "heldports"
)

// The bits of the conntrack mark that a passed connection has on the new and on the old holder.
const passedMark, keptMark = 0x1000, 0x2000

// handoverMargin is how long after the end of a handover the kernel removes its elements. That matters only without a
// speaker. A running speaker must remove them first, because deleting a missing element fails.
const handoverMargin = 20 * time.Second

func appendHandovers(elements []setElement, s model.Shared) []setElement {
	elements = slices.Grow(elements, 2*len(s.Handovers.Predecessors)+3*len(s.Handovers.Passing)+3*len(s.Handovers.Keeping))
	for _, p := range s.Handovers.Predecessors {
		elements = append(elements, addressElement(p.Addr, predecessors4, predecessors6), setElement{setName: usedMarks, addr: markKey(p.Mark())})
	}
	for _, p := range s.Handovers.Passing {
		elements = appendPassing(elements, p, s.UsesPortRanges)
	}

	for _, k := range s.Handovers.Keeping {
		if expires := model.ShiftDeadline(k.Until, handoverMargin); !k.Ending {
			elements = append(elements,
				setElement{setName: byFamily(k.VIP, kept4, kept6), addr: k.VIP, expires: expires},
				setElement{setName: byFamily(k.VIP, replyVia4, replyVia6), addr: k.VIP, value: markValue(model.SuccessorMark(k.Slot)), expires: expires})
		}
		if k.Unconfirmed {
			elements = append(elements, addressElement(k.VIP, unconfirmed4, unconfirmed6))
		}
	}

	for _, next := range model.Successors(s.Handovers.Keeping) {
		elements = append(elements,
			setElement{setName: byFamily(next.Via, successors4, successors6), addr: markKey(model.SuccessorMark(next.Slot)), value: next.Via.String()})
	}
	return elements
}

func appendPassing(elements []setElement, p model.Passing, hasRanges bool) []setElement {
	if expires := model.ShiftDeadline(p.Until, handoverMargin); !p.Ending {
		elements = append(elements, setElement{setName: byFamily(p.VIP, passing4, passing6), addr: p.VIP, backend: p.To, expires: expires})
	}
	if p.IsLast {
		elements = append(elements, setElement{setName: byFamily(p.VIP, formers4, formers6), addr: p.VIP, value: p.To.String()})
	}

	for _, ports := range p.Ports {
		mark := frontendElement(ports.Frontend, passTo4, passTo6)
		mark.value = markValue(model.Predecessor{Addr: p.To}.Mark())
		if hasRanges {
			mark.extraPorts = ports.Last - ports.Port
		}
		elements = append(elements, mark)
	}

	for _, c := range p.Refused {
		elements = append(elements,
			setElement{setName: byFamily(p.VIP, refused4, refused6), addr: p.VIP, backend: c.Addr, proto: protocols[model.TCP], port: c.To.Port()})
	}
	return elements
}

// Handovers returns the handovers that are running: the VIP, the other node, the deadline, and IsLast or the slot of each.
// Any goroutine may call it.
func (t *Table) Handovers() (found model.Handovers, err error) {
	elements, err := t.dump(passing4, passing6, formers4, formers6, kept4, kept6, replyVia4, replyVia6, successors4, successors6)
	marks, successors := map[netip.Addr]model.Mark{}, map[setElement]netip.Addr{}
	formers := map[netip.Addr]netip.Addr{}
	for _, e := range elements {
		until := model.ShiftDeadline(e.expires, -handoverMargin)
		switch e.setName {
		case passing4, passing6:
			found.Passing = append(found.Passing, model.Passing{VIP: e.addr, To: e.backend, Until: until})
		case formers4, formers6:
			formers[e.addr], _ = netip.ParseAddr(e.value)
		case kept4, kept6:
			found.Keeping = append(found.Keeping, model.Keeping{VIP: e.addr, Until: until})
		case replyVia4, replyVia6:
			mark, _ := strconv.ParseUint(e.value, 10, 32) // decodeValue has formatted the number
			marks[e.addr] = model.Mark(mark)
		default:
			successors[setElement{setName: e.setName, addr: e.addr}], _ = netip.ParseAddr(e.value)
		}
	}

	for i, p := range found.Passing {
		found.Passing[i].IsLast = formers[p.VIP] == p.To
	}
	for i, k := range found.Keeping {
		found.Keeping[i].Via = successors[setElement{setName: byFamily(k.VIP, successors4, successors6), addr: markKey(marks[k.VIP])}]
		found.Keeping[i].Slot = marks[k.VIP].SuccessorSlot()
	}
	return found, err
}

// UnprovenClients returns the clients of the connections that this node has begun to pass on in the last seconds. Any
// goroutine may call it.
func (t *Table) UnprovenClients() ([]model.PassedClient, error) {
	elements, err := t.dump(unproven4, unproven6)
	return model.Map(elements, func(e setElement) model.PassedClient {
		return model.PassedClient{Addr: e.backend, To: netip.AddrPortFrom(e.addr, e.port)}
	}), err
}

// Orphans returns the connections for which an old holder has just sent a reply, but which this node does not know. Any
// goroutine may call it.
func (t *Table) Orphans() ([]model.Connection, error) { return t.dumpConnections(orphans4, orphans6) }

// RecentlyPassed returns the connections that this node has begun to pass on in the last five minutes. Any goroutine may call it.
func (t *Table) RecentlyPassed() ([]model.Connection, error) {
	return t.dumpConnections(passed4, passed6)
}

func (t *Table) dumpConnections(sets ...string) ([]model.Connection, error) {
	elements, err := t.dump(sets...)
	return model.Map(elements, func(e setElement) model.Connection {
		return model.Connection{Client: netip.AddrPortFrom(e.backend, e.clientPort), To: netip.AddrPortFrom(e.addr, e.port)}
	}), err
}

// AnsweredProbes returns the numbers of the probes that old holders have just answered. Any goroutine may call it.
func (t *Table) AnsweredProbes() ([]uint32, error) {
	elements, err := t.dump(probesAnswered)
	return model.Map(elements, func(e setElement) uint32 { return binary.BigEndian.Uint32(e.addr.AsSlice()) }), err
}

// dump returns the elements of some sets, in any order. A missing set has none.
func (t *Table) dump(sets ...string) (elements []setElement, err error) {
	for _, set := range t.layout.setsNamed(sets...) {
		found, err := t.io.elements(set)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, t.wrapError("read "+set.name+" of", err)
		}
		elements = append(elements, found...)
	}
	return elements, nil
}
