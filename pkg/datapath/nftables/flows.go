package nftables

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// NAT rules apply only to the first packet of a connection, and conntrack remembers the result. A
// connection that began without the table is never translated. The backend's answers bypass this
// node, and retries of the client do not help. Therefore Sync removes such connections from
// conntrack when it restores the table. The next packet then counts as a first packet.

// untranslated reports whether a connection keeps its source address and may still be starting. A
// TCP connection is no longer starting if conntrack has seen more than a SYN.
func (f flow) untranslated() bool {
	if f.proto == unix.IPPROTO_TCP && f.tcpState != nl.TCP_CONNTRACK_SYN_SENT {
		return false
	}
	return f.replyDst.Addr() == f.src.Addr()
}

// untranslatedToVIPs matches the connections that IPVS forwards for VIPs of a state without the
// necessary translation of the source.
func untranslatedToVIPs(state model.NodeState) func(flow) bool {
	return func(f flow) bool {
		vip := state.VIPs.Find(f.dst.Addr())
		if vip == nil || f.replySrc.Addr() == vip.Addr || !f.untranslated() {
			return false
		}
		for proto, number := range protocols {
			if number == f.proto {
				return !slices.Contains(vip.SNATs, model.SNAT{VIP: vip.Addr,
					Backend: f.replySrc, Proto: proto, Source: model.FromClient})
			}
		}
		return false
	}
}

// RecordTakeovers records the VIPs that this node takes over, with the last holders' addresses. A last holder
// may still have the VIP, and would keep the answers of its own backends. So for four seconds, new
// connections to these backends have this node's address as source, not the VIP.
func (t *Table) RecordTakeovers(from map[netip.Addr][]netip.Addr) error {
	var elements []element
	for vip, holders := range from {
		for _, holder := range holders {
			if holder.Is4() == vip.Is4() {
				elements = append(elements,
					element{set: byFamily(vip, taken4, taken6), addr: vip, backend: holder})
			}
		}
	}
	slices.SortFunc(elements, element.compare)
	elements = slices.Compact(elements)
	return t.change(func() (bool, error) {
		return true, t.failed("change", t.kernel.change(t.layout, difference{adds: elements}, commit))
	})
}

// FlushLocalConnections removes old connections from conntrack: this node and its pods sent them to VIPs while
// another node held the VIPs. conntrack keeps the translation of the first packet, so later
// packets would bypass IPVS. After the removal the next packet counts as a first packet. FlushLocalConnections
// may run at the same time as the other methods.
func (t *Table) FlushLocalConnections(vips []netip.Addr) error { return t.forget(unbalanced(vips)) }

// unbalanced matches connections to VIPs without balancing by IPVS on this node: the answers come
// from the frontend, not from a backend or the relay.
func unbalanced(vips []netip.Addr) func(flow) bool {
	isVIP := model.SetOf(vips)
	return func(f flow) bool { return isVIP[f.dst.Addr()] && f.replySrc == f.dst }
}

// leaking matches connections that left the namespace of an isolated datapath with an address that
// is unknown outside.
func (o *Outside) leaking(f flow) bool {
	return slices.Contains(o.inside, f.src.Addr()) && f.untranslated()
}
