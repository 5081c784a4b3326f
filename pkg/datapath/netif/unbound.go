package netif

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Calico's eBPF data plane serves all NodePorts at each address that has a route of the type local, on any device and before
// nftables sees a packet (felix/dataplane/linux/bpf_route_mgr.go in Calico). It needs no such route to serve the ports of a
// Service. So a VIP that Calico forwards stays unbound. It has a route of another type instead, with the lifetime that its
// address would have, and in Layer 2 mode a proxy neighbour entry:
//
//   - An IPv4 route cannot expire by itself. So the VIP is the peer of a link-local address, whose route expires with that
//     address. The kernel answers proxy ARP only while the VIP's route leads through another interface.
//   - An IPv6 VIP has a route of the type anycast, so that unicast neighbour solicitations reach the node. The kernel
//     answers proxy NDP even without a route, so the nftables chain ndp-fence looks for a copy of the route in fenceTable.
//
// The rules in unbound.nft end the packets that Calico has not taken.

// The two ends of a veth pair, which have the routes of the VIPs in Layer 2 mode and of those with BGP. No packet passes
// them. Every node with Calico has the module veth, but not every one has dummy.
const unboundLAN, unboundBGP = "veth-fl-vip-lan", "veth-fl-vip-bgp"

// unboundAnchor is the address whose peers are the IPv4 VIPs. The nftables rules close it, like the placeholders of tunnels.
var unboundAnchor = netip.MustParseAddr("169.254.74.86")

const (
	// ownConnectionsTable sends this node's own connections to unbound VIPs through the device on which Calico translates them.
	ownConnectionsTable = 7566
	// fenceTable applies only to the node's own ICMPv6 packets. It prohibits each unbound VIP, unless a route with a
	// lifetime overrides that.
	fenceTable      = 7567
	unboundPriority = 74
)

// prepareUnbound creates the devices and the routing rules that unbound VIPs need, and returns the number of changes.
func (k *Kernel) prepareUnbound(vips []netip.Addr) (changed int, err error) {
	if _, err := k.linkByName(unboundLAN); errors.As(err, &netlink.LinkNotFoundError{}) {
		if err := k.handle.LinkAdd(&netlink.Veth{Name: unboundLAN, PeerName: unboundBGP}); err != nil {
			return 0, fmt.Errorf("create the devices %s and %s: %w. Run modprobe veth on the node", unboundLAN, unboundBGP, err)
		}
		changed++
	}
	made, err := k.bringUpWithoutARP(unboundLAN, unboundBGP)
	if err != nil {
		return changed + made, err
	}

	routed, err := k.setUnboundRouting(vips)
	return changed + made + routed, err
}

// setUnboundRouting sets the rules and the permanent routes of both tables. Those of ownConnectionsTable need no lifetime,
// because Calico serves a VIP on every node.
func (k *Kernel) setUnboundRouting(vips []netip.Addr) (changed int, err error) {
	record := func(made int, failure error) {
		changed += made
		err = errors.Join(err, failure)
	}
	ownPackets := func(isNeeded bool, ipProtos ...int) ruleSelector {
		if !isNeeded {
			return ruleSelector{}
		}
		return ruleSelector{inputInterfaces: []string{"lo"}, ipProtos: ipProtos}
	}

	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		routes := k.routesThroughCalico(family, vips)
		record(k.setRoutes(family, ownConnectionsTable, routes))
		record(k.setRules(family, ownConnectionsTable, unboundPriority, ownPackets(len(routes) > 0, unix.IPPROTO_TCP, unix.IPPROTO_UDP)))
	}

	var fences []netlink.Route
	for _, vip := range vips {
		if vip.Is6() {
			fences = append(fences, hostRoute(vip, loopback, unix.RT_SCOPE_UNIVERSE, unix.RTN_PROHIBIT))
		}
	}
	record(k.setRoutes(unix.AF_INET6, fenceTable, fences))
	record(k.setRules(unix.AF_INET6, fenceTable, unboundPriority, ownPackets(len(fences) > 0, unix.IPPROTO_ICMPV6)))
	return changed, err
}

// routesThroughCalico returns routes like those that Calico has for ClusterIPs. Their gateway is the permanent neighbour on
// its device. A family that Calico does not serve has none, and gets no routes.
func (k *Kernel) routesThroughCalico(family int, vips []netip.Addr) (routes []netlink.Route) {
	link, err := k.linkByName(model.CalicoEBPFDevice)
	if err != nil {
		return nil
	}
	neighbours, _ := k.handle.NeighList(link.Attrs().Index, family) // the next resync tries again
	gateway := slices.IndexFunc(neighbours, func(n netlink.Neigh) bool { return n.State == netlink.NUD_PERMANENT })

	for _, vip := range vips {
		if gateway >= 0 && addressFamily(vip) == family {
			route := hostRoute(vip, link.Attrs().Index, unix.RT_SCOPE_UNIVERSE, unix.RTN_UNICAST)
			route.Gw = neighbours[gateway].IP
			route.Flags = unix.RTNH_F_ONLINK
			routes = append(routes, route)
		}
	}
	return routes
}

// RemoveUnbound removes the devices and the routing rules of unbound VIPs, and returns the number of changes. It does nothing
// in fairlead-lb, which may share a host with a speaker.
func (k *Kernel) RemoveUnbound() (changed int, err error) {
	if k.unboundIndex(unboundLAN) == 0 {
		return 0, nil
	}
	changed, err = k.setUnboundRouting(nil)
	if err != nil {
		return changed, err
	}
	removed, err := k.deleteLink(unboundLAN)
	return changed + removed, err
}

// unboundIndex returns the index of unboundLAN or unboundBGP, or 0 if this program has no such device.
func (k *Kernel) unboundIndex(device string) int {
	if k.RoutedName == StandaloneRouted {
		return 0
	}
	link, err := k.linkByName(device)
	if err != nil {
		return 0
	}
	return link.Attrs().Index
}

// unboundIndexIn returns the index of unboundLAN among the listed devices, like unboundIndex.
func (k *Kernel) unboundIndexIn(names map[int]string) int {
	for index, name := range names {
		if name == unboundLAN && k.RoutedName != StandaloneRouted {
			return index
		}
	}
	return 0
}

// listUnbound returns the sorted VIPs that have a route on a device.
func (k *Kernel) listUnbound(index int) (vips []netip.Addr, err error) {
	if index == 0 {
		return nil, nil
	}
	routes, err := dumpWithRetry(func() ([]netlink.Route, error) {
		return k.handle.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{LinkIndex: index}, netlink.RT_FILTER_OIF)
	})
	if err != nil {
		return nil, fmt.Errorf("list the routes of the VIPs that Calico forwards: %w", err)
	}

	for _, route := range routes {
		to, _ := prefixOf(route.Dst)
		// The kernel lists an expired IPv6 route until its garbage collection.
		isLive := route.CacheInfo != nil && route.CacheInfo.Expires > 0
		isPeer := unboundAnchor == addrOf(route.Src) && route.Type == unix.RTN_UNICAST
		if isPeer || (route.Type == unix.RTN_ANYCAST && isLive) {
			vips = append(vips, to.Addr())
		}
	}
	return model.SortedUnique(vips, netip.Addr.Compare), nil
}

// HasUnboundRoute reports whether the node has a VIP in the unbound form, in Layer 2 mode or for BGP.
func (k *Kernel) HasUnboundRoute(vip netip.Addr) bool {
	return slices.ContainsFunc([]string{unboundLAN, unboundBGP}, func(device string) bool {
		vips, _ := k.listUnbound(k.unboundIndex(device)) // a route that cannot be read counts as missing
		return model.Has(vips, vip)
	})
}

func addrOf(ip []byte) netip.Addr {
	addr, _ := netip.AddrFromSlice(ip)
	return addr.Unmap()
}

// announceUnbound adds unbound VIPs of Layer 2 mode or sets their lifetime, and returns the failures. It skips the proxy
// entries in known.
func (k *Kernel) announceUnbound(vips []indexedBinding, lifetime time.Duration, known map[model.Binding]bool) map[netip.Addr]error {
	failed := k.writeUnbound(unboundLAN, addrsOf(vips), addUnboundOp(lifetime))
	maps.Copy(failed, k.writeUnbound(unboundLAN, addrsOf(onlyIPv6(vips)), openFenceOp(lifetime)))
	maps.Copy(failed, k.addProxies(withoutFailed(vips, failed), known))
	return failed
}

// writeUnbound sends an operation for the routes of VIPs on a device, and returns the failures.
func (k *Kernel) writeUnbound(device string, vips []netip.Addr, op addressOp) map[netip.Addr]error {
	if len(vips) == 0 {
		return map[netip.Addr]error{}
	}
	index := k.unboundIndex(device)
	if index == 0 {
		index = -1 // the kernel answers ENODEV, whereas 0 would stand for any device
	}
	return k.writeAddresses(model.Map(vips, func(vip netip.Addr) indexedBinding {
		return indexedBinding{Addr: vip, Interface: device, ifIndex: index}
	}), op)
}

// addUnboundOp adds the routes of unbound VIPs, or sets their lifetime. For an existing IPv6 route the kernel does the latter,
// and then answers EEXIST (fib6_add_rt2node in net/ipv6/ip6_fib.c).
func addUnboundOp(lifetime time.Duration) addressOp {
	seconds := uint32(ceilSeconds(lifetime))
	return addressOp{errorFormat: "route %s to %s", ignoredErrors: []error{unix.EEXIST}, newRequest: func(a indexedBinding) *nl.NetlinkRequest {
		if a.Addr.Is6() {
			request := anycastRequest(a, unix.RTM_NEWROUTE, unix.NLM_F_CREATE)
			request.AddData(nl.NewRtAttr(unix.RTA_EXPIRES, nl.Uint32Attr(seconds)))
			return request
		}
		request := peerRequest(a, unix.RTM_NEWADDR, unix.NLM_F_CREATE|unix.NLM_F_REPLACE)
		life := nl.IfaCacheInfo{Valid: seconds}
		request.AddData(nl.NewRtAttr(unix.IFA_CACHEINFO, life.Serialize()))
		return request
	}}
}

// openFenceOp lets the node answer NDP for unbound VIPs for a lifetime. Nothing undoes it, because a VIP that leaves the
// node loses its proxy entry.
func openFenceOp(lifetime time.Duration) addressOp {
	return addressOp{errorFormat: "allow NDP for %s on %s", ignoredErrors: []error{unix.EEXIST}, newRequest: func(a indexedBinding) *nl.NetlinkRequest {
		request := anycastRequest(a, unix.RTM_NEWROUTE, unix.NLM_F_CREATE)
		request.AddData(nl.NewRtAttr(unix.RTA_TABLE, nl.Uint32Attr(fenceTable)))
		request.AddData(nl.NewRtAttr(unix.RTA_EXPIRES, nl.Uint32Attr(uint32(ceilSeconds(lifetime)))))
		return request
	}}
}

// removeUnboundOp undoes addUnboundOp.
var removeUnboundOp = addressOp{errorFormat: "remove the route of %s from %s",
	ignoredErrors: []error{unix.EADDRNOTAVAIL, unix.ENODEV, unix.ESRCH},
	newRequest: func(a indexedBinding) *nl.NetlinkRequest {
		if a.Addr.Is6() {
			return anycastRequest(a, unix.RTM_DELROUTE, 0)
		}
		return peerRequest(a, unix.RTM_DELADDR, 0)
	}}

func peerRequest(a indexedBinding, message, flags int) *nl.NetlinkRequest {
	header := addressHeader(a)
	header.Scope = unix.RT_SCOPE_HOST // so that the kernel does not use the anchor for other destinations

	request := nl.NewNetlinkRequest(message, flags)
	request.AddData(header)
	request.AddData(nl.NewRtAttr(unix.IFA_LOCAL, unboundAnchor.AsSlice()))
	request.AddData(nl.NewRtAttr(unix.IFA_ADDRESS, a.Addr.AsSlice()))
	return request
}

func anycastRequest(a indexedBinding, message, flags int) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(message, flags)
	request.AddData(&nl.RtMsg{Family: unix.AF_INET6, Dst_len: 128, Table: unix.RT_TABLE_MAIN, Protocol: unix.RTPROT_KERNEL, Type: unix.RTN_ANYCAST})
	request.AddData(nl.NewRtAttr(unix.RTA_DST, a.Addr.AsSlice()))
	request.AddData(nl.NewRtAttr(unix.RTA_OIF, nl.Uint32Attr(uint32(a.ifIndex))))
	request.AddData(nl.NewRtAttr(unix.RTA_PRIORITY, nl.Uint32Attr(1))) // before the permanent routes to the same address
	return request
}

// routeWithUnbound is Route for a node that has the device unboundBGP. A VIP gets its new form before it loses the old one.
func (k *Kernel) routeWithUnbound(index int, vips []netip.Addr, lifetime time.Duration) (changed int, err error) {
	have, err := k.listUnbound(index)
	if err != nil {
		return 0, err
	}

	failures := model.Failures{}
	local, staying := vips, vips
	if lifetime > 0 {
		local = slices.DeleteFunc(slices.Clone(vips), k.IsUnbound)
		staying = slices.DeleteFunc(slices.Clone(vips), func(vip netip.Addr) bool { return !k.IsUnbound(vip) })
		failures = k.writeUnbound(unboundBGP, staying, addUnboundOp(lifetime))
		maps.DeleteFunc(failures, func(vip netip.Addr, _ error) bool { return model.Has(have, vip) })
		changed = len(without(staying, have)) - len(failures)
	}

	onDummy, err := k.routeOnDummy(local, lifetime)
	if ofDummy, isPartial := errors.AsType[model.Failures](err); isPartial {
		maps.Copy(failures, ofDummy)
	} else if err != nil {
		return changed + onDummy, err
	}

	leaving := without(have, staying)
	maps.Copy(failures, k.writeUnbound(unboundBGP, leaving, removeUnboundOp))
	return changed + onDummy + len(leaving), failures.Err()
}

func without(vips, others []netip.Addr) []netip.Addr {
	excluded := model.SetOf(others)
	return slices.DeleteFunc(slices.Clone(vips), func(vip netip.Addr) bool { return excluded[vip] })
}
