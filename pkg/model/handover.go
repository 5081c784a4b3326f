package model

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// After a planned move or a short failure, the old holder of a VIP finishes the TCP connections that are open. The new holder
// passes their packets to it, and the replies return the same way. Package datapath/handover has the life cycle, and
// pkg/datapath/nftables/rules/handover.nft has the packet path, with the same numbers as this file.

// HandoverPeriod is how long an old holder finishes its connections after a planned move. After a failover it begins only when
// that node is cordoned or in maintenance. Until then, all deadlines in this file are zero.
const HandoverPeriod = 5 * time.Minute

// Handovers is the kernel state of a node for the connections that outlive a move. All lists are sorted.
type Handovers struct {
	// Passing and Predecessors are the state of a new holder, and Keeping is that of an old holder. A node from which a
	// VIP has moved on has both.
	Passing      []Passing
	Predecessors []Predecessor
	Keeping      []Keeping
}

// IsEmpty reports whether no handover runs.
func (h Handovers) IsEmpty() bool { return len(h.Passing)+len(h.Predecessors)+len(h.Keeping) == 0 }

// Keeps reports whether the node has connections of a VIP that it has transferred.
func (h Handovers) Keeps(vip netip.Addr) bool {
	_, found := slices.BinarySearchFunc(h.Keeping, vip, func(k Keeping, vip netip.Addr) int { return k.VIP.Compare(vip) })
	return found
}

// Passing says that this node passes connections of a VIP to an old holder, which has the address To.
type Passing struct {
	VIP, To netip.Addr
	Until   time.Time
	// Ending is true once the node resets these connections instead.
	Ending bool
	// IsLast is true for the last of a VIP's old holders. Only that one has Ports, whose unknown connections go to it.
	IsLast bool
	Ports  []PortRange
	// Refused are the clients for which the path does not work, and which get a reset.
	Refused []PassedClient
}

// Compare orders by VIP and old holder.
func (p Passing) Compare(other Passing) int {
	return cmp.Or(p.VIP.Compare(other.VIP), p.To.Compare(other.To))
}

// PassedClient is a host with connections to one port of a VIP, which the new holder passes on.
type PassedClient struct {
	Addr netip.Addr
	To   netip.AddrPort
}

// Compare orders clients by VIP, port and address.
func (c PassedClient) Compare(other PassedClient) int {
	return cmp.Or(c.To.Compare(other.To), c.Addr.Compare(other.Addr))
}

// Keeping says that this node finishes the connections of a VIP that it has handed to the node with the address Via.
type Keeping struct {
	VIP, Via netip.Addr
	Until    time.Time
	// Slot selects the routing table that leads replies to Via. It is below SuccessorSlots.
	Slot int
	// Ending is true once the node accepts no more passed packets. It keeps the connections until their clients are listed.
	Ending bool
	// Unconfirmed is true after a failover, until the new holder reports that it passes connections on. Tickles bypass it meanwhile.
	Unconfirmed bool
}

// Successors returns each new holder with its slot once. The other fields of the result are empty.
func Successors(keeping []Keeping) (successors []Keeping) {
	for _, kept := range keeping {
		if next := (Keeping{Via: kept.Via, Slot: kept.Slot}); !kept.Ending && !slices.Contains(successors, next) {
			successors = append(successors, next)
		}
	}
	return successors
}

// SuccessorSlots limits the number of new holders, in each IP family, through which one node finishes connections.
const SuccessorSlots = 64

// Routing rules select packets by these marks.
const (
	// PassedToThisNode makes a packet local although the node no longer has its VIP.
	PassedToThisNode Mark = 0xfa000070
	firstSuccessor   Mark = 0xfa000000
)

// SuccessorMark returns the mark that routes replies to the new holder in a slot.
func SuccessorMark(slot int) Mark { return firstSuccessor + Mark(slot) }

// SuccessorSlot is the inverse of SuccessorMark.
func (m Mark) SuccessorSlot() int { return int(m - firstSuccessor) }

// Predecessor is an old holder. It is the backend of one IPVS service for all its VIPs.
type Predecessor struct {
	Addr netip.Addr
}

// Mark returns the firewall mark of the predecessor's IPVS service. The last 15 bits of the address select it.
func (p Predecessor) Mark() Mark {
	addr := p.Addr.As16()
	return handoverMarks | (Mark(addr[14])<<9|Mark(addr[15])<<1)&^handoverMask
}

// Service returns the IPVS service that passes packets to the predecessor. Forwarding by Direct ignores the backend's port.
func (p Predecessor) Service() VirtualService {
	return VirtualService{
		Frontend:   Frontend{Addr: netip.PrefixFrom(p.Addr, 0).Masked().Addr(), Mark: p.Mark()},
		Scheduling: Scheduling{Scheduler: Scheduler{Name: HandoverScheduler}},
		Backends:   []Backend{{Addr: netip.AddrPortFrom(p.Addr, 1), Weight: 1, Forwarding: Direct}},
	}
}

// HandoverPorts returns the TCP ports whose connections depend on the NAT entries of the holder, and which an old holder
// can therefore finish. It leaves out the ports whose connections survive a move, and those of the service proxy and
// the PROXY protocol relay. v may be nil.
func (v *VIP) HandoverPorts() (ports []PortRange) {
	if v == nil {
		return nil
	}
	for _, service := range v.VirtualServices {
		if service.Mark == 0 && service.Proto == TCP && v.dependsOnHolder(service) {
			covered, _ := v.PortRange(service.Frontend)
			ports = append(ports, covered)
		}
	}
	return ports
}

func (v *VIP) dependsOnHolder(service VirtualService) bool {
	_, isTransparent := v.MarkedService(v.LeaderOf(service.Frontend), Mark.IsOutside)
	isRelayed := slices.ContainsFunc(v.Relayed, func(r Relayed) bool { return r.Frontend == service.Frontend })
	survives := func(b Backend) bool {
		_, seesVIP := slices.BinarySearchFunc(v.SNATs, SNAT{VIP: v.Addr, Proto: TCP, Backend: b.Addr, Source: FromVIP}, SNAT.Compare)
		return seesVIP || b.Forwarding != Masquerade
	}
	isProxied := isRelayed || v.UsesServiceProxy(service.Frontend)
	return !isTransparent && !isProxied && !slices.ContainsFunc(service.Backends, survives)
}

// HandoverReport is what a speaker publishes about its handovers. Each side of a handover ends it if the other side
// does not report it.
type HandoverReport struct {
	// Keeping lists the VIPs that the node has transferred, and of which it still has open connections.
	Keeping []KeptVIP `json:"keeping,omitempty"`
	// Passing lists the VIPs whose connections the node passes to an old holder that reports them, or that has returned after a failover.
	Passing []netip.Addr `json:"passing,omitempty"`
	// Truncated is true if a list lacks some VIPs, to keep the heartbeat small.
	Truncated bool `json:"truncated,omitempty"`
	// Off is true if the node's datapath cannot take part in a handover.
	Off bool `json:"off,omitempty"`
}

// KeptVIP says until when an old holder finishes the connections of a VIP, by its own clock.
type KeptVIP struct {
	VIP   netip.Addr `json:"vip"`
	Until time.Time  `json:"until,omitzero"`
}

// KeepsUntil returns until when the node finishes the connections of a VIP.
func (r HandoverReport) KeepsUntil(vip netip.Addr) (until time.Time, found bool) {
	i, found := slices.BinarySearchFunc(r.Keeping, vip, func(k KeptVIP, vip netip.Addr) int { return k.VIP.Compare(vip) })
	if !found {
		return time.Time{}, false
	}
	return r.Keeping[i].Until, true
}

// MayOmit reports whether the sorted list Keeping was truncated before a VIP. Both lists have the same limit, so the shorter
// one is complete.
func (r HandoverReport) MayOmit(vip netip.Addr) bool {
	listed := len(r.Keeping)
	isTruncated := r.Truncated && listed >= len(r.Passing)
	return isTruncated && (listed == 0 || r.Keeping[listed-1].VIP.Less(vip))
}

// HasDeadline reports whether the node has a deadline for the connections of a VIP. An omitted VIP has one if all listed VIPs do.
func (r HandoverReport) HasDeadline(vip netip.Addr) bool {
	if until, found := r.KeepsUntil(vip); found {
		return !until.IsZero()
	}
	return r.MayOmit(vip) && !slices.ContainsFunc(r.Keeping, func(k KeptVIP) bool { return k.Until.IsZero() })
}

// ShiftDeadline adds a duration to a deadline, unless that is zero.
func ShiftDeadline(deadline time.Time, by time.Duration) time.Time {
	if deadline.IsZero() {
		return deadline
	}
	return deadline.Add(by)
}
