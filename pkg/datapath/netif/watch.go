package netif

import (
	"context"
	"encoding/binary"
	"math"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// debounce is the time for which Watch collects changes before it calls notify. A link that comes up causes several
	// changes in a row, so a shorter time would cause needless calls. A longer time would delay the reaction to a
	// failed link.
	debounce = 20 * time.Millisecond
	// debounceOwn replaces debounce for changes that Fairlead probably made itself. It is longer, because listing
	// everything again immediately would delay the setup of the VIP that caused the changes.
	debounceOwn = 500 * time.Millisecond
	// resubscribeAfter is the delay before Watch subscribes again after a lost or failed
	// subscription. Until then Watch calls notify at the same interval. A caller that lists the
	// interfaces on every call thus notices changes in time.
	resubscribeAfter = time.Second
)

// Watch calls notify after links, addresses, routing rules or routes that concern Fairlead have changed. It also calls
// notify at the start and after every loss of the subscription, because changes may have been missed. The caller should
// then list the interfaces again. Several changes in a row cause one call. The removal of a VIP counts as a change, but
// a refresh does not. Watch returns when the context ends. Watch must run in the namespace of the Kernel.
func (k *Kernel) Watch(ctx context.Context, notify func()) {
	for ctx.Err() == nil {
		k.watchOnce(ctx, notify)
		if ctx.Err() == nil {
			notify()
		}
		model.Sleep(ctx, resubscribeAfter)
	}
}

// watchOnce subscribes to changes and reports them until the subscription ends.
func (k *Kernel) watchOnce(ctx context.Context, notify func()) {
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, &netlink.Config{
		Groups: unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR |
			unix.RTMGRP_IPV4_RULE | 1<<(unix.RTNLGRP_IPV6_RULE-1) | unix.RTMGRP_IPV4_ROUTE | unix.RTMGRP_IPV6_ROUTE,
	})
	if err != nil {
		return
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer func() {
		stop()
		_ = conn.Close()
	}()

	if filter, err := bpf.Assemble(withoutRefreshes); err != nil || conn.SetBPF(filter) != nil {
		return
	}
	k.changeCount.Add(1)
	k.isWatching.Store(true)
	defer k.isWatching.Store(false)
	notify()

	for due := (time.Time{}); conn.SetReadDeadline(due) == nil; {
		messages, err := conn.Receive()
		if os.IsTimeout(err) {
			due = time.Time{}
			notify()
		} else if err != nil {
			return
		}

		for _, m := range messages {
			isRoute := m.Header.Type == unix.RTM_NEWROUTE || m.Header.Type == unix.RTM_DELROUTE
			if isRoute && !k.isRelevantRoute(m.Data) {
				continue
			}

			k.changeCount.Add(1)
			at := time.Now().Add(debounce)
			// Report route changes after the longer delay too, like Fairlead's own changes, because every failover
			// changes routes.
			if isRoute || looksLikeOwnChange(m) {
				at = time.Now().Add(debounceOwn)
			}
			if due.IsZero() || at.Before(due) {
				due = at
			}
		}
	}
}

// isRelevantRoute reports whether a route notification matters: the route is in one of Fairlead's tables, or it is in the
// main table while VIP gateways exist, whose routing rules are derived from the main table.
func (k *Kernel) isRelevantRoute(message []byte) bool {
	value := attributeOf(message[min(len(message), unix.SizeofRtMsg):], unix.RTA_TABLE)
	if len(value) != 4 {
		return false
	}
	table := binary.NativeEndian.Uint32(value)
	if table == unix.RT_TABLE_MAIN {
		return k.hasGateways.Load()
	}
	return table >= firstTable && table <= nextHopTable+1
}

// looksLikeOwnChange reports whether a notification is for a change that Fairlead itself makes when it sets up the first
// VIP: creating or bringing up one of its devices, adding one of its routing rules, or adding a link-local address.
func looksLikeOwnChange(m netlink.Message) bool {
	switch kind := m.Header.Type; {
	case kind == unix.RTM_NEWADDR && len(m.Data) >= unix.SizeofIfAddrmsg:
		addr, _ := netip.AddrFromSlice(attributeOf(m.Data[unix.SizeofIfAddrmsg:], unix.IFA_ADDRESS))
		// fairlead-lb adds its link-local placeholder address to a tunnel device when it starts to use the device. That
		// change must be reported quickly, because a speaker on the same host must then stop filtering the device's
		// packets.
		return addr.IsLinkLocalUnicast() && !standaloneMarkers.hasAddr(addr)
	case kind == unix.RTM_NEWLINK && len(m.Data) >= unix.SizeofIfInfomsg:
		name := unix.ByteSliceToString(attributeOf(m.Data[unix.SizeofIfInfomsg:], unix.IFLA_IFNAME))
		link := nl.DeserializeIfInfomsg(m.Data)
		wentDown := link.Change != math.MaxUint32 && link.Change&^link.Flags&unix.IFF_UP != 0
		return !wentDown && (isFairleadDevice(name) || slices.Contains(tunnelNames, name))
	case kind == unix.RTM_NEWRULE && len(m.Data) >= unix.SizeofRtMsg:
		return slices.Equal(attributeOf(m.Data[unix.SizeofRtMsg:], unix.FRA_PROTOCOL), []byte{unix.RTPROT_KERNEL})
	default:
		return false
	}
}

// attributeOf returns the value of an attribute, or nil.
func attributeOf(attributes []byte, kind uint16) []byte {
	decoder, err := netlink.NewAttributeDecoder(attributes)
	for err == nil && decoder.Next() {
		if decoder.Type() == kind {
			return decoder.Bytes()
		}
	}
	return nil
}

// withoutRefreshes is a BPF filter that makes the kernel drop the notifications about refreshed VIP lifetimes, of which
// there may be thousands a second. It recognizes VIPs by prefix length and lifetimes, as looksLikeVIP does. The offsets
// are those of struct nlmsghdr, ifaddrmsg and ifa_cacheinfo. The filter reads numbers in network byte order.
var withoutRefreshes = []bpf.Instruction{
	bpf.LoadAbsolute{Off: 4, Size: 2}, // nlmsg_type
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: bpfNetworkOrder(unix.RTM_NEWADDR), SkipTrue: 12},
	bpf.LoadAbsolute{Off: unix.SizeofNlMsghdr + 1, Size: 1}, // ifa_prefixlen
	bpf.JumpIf{Cond: bpf.JumpEqual, Val: 32, SkipTrue: 1},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: 128, SkipTrue: 9},
	bpf.LoadConstant{Dst: bpf.RegX, Val: unix.IFA_CACHEINFO},
	bpf.LoadConstant{Dst: bpf.RegA, Val: unix.SizeofNlMsghdr + unix.SizeofIfAddrmsg},
	bpf.LoadExtension{Num: bpf.ExtNetlinkAttr}, // the offset of the attribute, or 0
	bpf.TAX{},
	bpf.LoadIndirect{Off: 4, Size: 4}, // the preferred lifetime
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: 0, SkipTrue: 3},
	bpf.LoadIndirect{Off: 8, Size: 4}, // the valid lifetime
	bpf.JumpIf{Cond: bpf.JumpEqual, Val: math.MaxUint32, SkipTrue: 1},
	bpf.RetConstant{Val: 0},
	bpf.RetConstant{Val: math.MaxUint32},
}

func bpfNetworkOrder(n uint16) uint32 {
	return uint32(binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, n)))
}
