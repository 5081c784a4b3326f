package netif

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// A VIP may have its own gateway, and policy routing sends the packets from that VIP through it. Each gateway has a
// routing table with a default route, and with throw routes so that cluster traffic keeps using the main table. Two
// rules override each route of the main table that leads to another router, or to another subnet of the node:
//
//	from VIP to 10.0.0.0/8 lookup main suppress_prefixlength 8    # longer routes: the gateway's VLAN, pods
//	from VIP to 10.0.0.0/8 lookup 7500
//	from VIP lookup main suppress_prefixlength 0
//	from VIP lookup 7500
//
// More specific routes of the main table still apply, so a new pod or node needs no change to these rules. The rules
// are evaluated right before the main table, after the rules of other programs.

const (
	// firstGatewayTable is the lowest number of the routing tables for VIP gateways. A gateway's table has this number
	// plus its model.GatewayRoute.Slot.
	firstGatewayTable = 7500
	// The speaker's routing rules for VIP gateways use a range of priorities that starts at firstGatewayPriority and
	// has the size gatewayPriorities. fairlead-lb uses the next range of the same size.
	firstGatewayPriority, gatewayPriorities = 32000, 300
	// maxReplacedRoutes limits how many of the main table's routes to other routers are overridden, so that packets
	// from a VIP use the VIP's gateway instead. Routes beyond this limit are not overridden, so packets from VIPs still
	// follow them.
	maxReplacedRoutes = 16
)

// SyncGatewayRoutes sets the routing tables and rules for VIPs with their own gateway. The parameter cluster lists the
// cluster's subnets. Packets to them keep using the node's normal routes. The result is the number of changes.
func (k *Kernel) SyncGatewayRoutes(gateways []model.GatewayRoute, cluster []netip.Prefix) (changed int, err error) {
	k.hasGateways.Store(len(gateways) > 0)
	for _, ipFamily := range []int{unix.AF_INET, unix.AF_INET6} {
		ofFamily := slices.DeleteFunc(slices.Clone(gateways), func(g model.GatewayRoute) bool { return addressFamily(g.Addr) != ipFamily })
		made, failure := k.syncGatewayFamily(ipFamily, ofFamily, model.Merge(cluster, ipFamily == unix.AF_INET))
		changed += made
		err = errors.Join(err, failure)
	}
	if err != nil {
		err = fmt.Errorf("route through the gateways of VIPs: %w", err)
	}
	return changed, err
}

func (k *Kernel) syncGatewayFamily(ipFamily int, gateways []model.GatewayRoute, cluster []netip.Prefix) (changed int, err error) {
	rules, err := k.listRules(ipFamily)
	first := k.firstGatewayPriority()
	ours := func(r routingRule) bool {
		return r.protocol == unix.RTPROT_KERNEL && r.priority >= first && r.priority < first+gatewayPriorities
	}
	if len(gateways) == 0 && !slices.ContainsFunc(rules, ours) {
		// There is nothing to add or remove. A listing error is ignored, because the kernel may not support policy
		// routing.
		return 0, nil
	}

	routes, errRoutes := dumpWithRetry(func() ([]netlink.Route, error) {
		return k.handle.RouteListFiltered(ipFamily, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	})
	if err := errors.Join(err, errRoutes); err != nil {
		return 0, fmt.Errorf("list routing rules and routes (needed: CONFIG_IP_MULTIPLE_TABLES and CONFIG_IPV6_MULTIPLE_TABLES): %w", err)
	}
	links, err := k.links()
	if err != nil {
		return 0, err
	}

	replaced, toRouters := routesToOtherRouters(routes, cluster)
	outward := externalLinks(links, toRouters)
	var wantRoutes []netlink.Route
	var wantRules []routingRule
	for _, gateway := range gateways {
		// A missing interface is not an error, because the node is then not a candidate for the gateway's VIPs.
		if link, err := k.linkByName(gateway.Interface); err == nil {
			wantRoutes = append(wantRoutes, gatewayRoutes(gateway, link.Attrs().Index, cluster)...)
		}
		wantRules = append(wantRules, k.gatewayRules(gateway, slices.Concat(replaced, otherSubnets(gateway, routes, outward)))...)
	}

	changed, err = k.setGatewayRoutes(routes, wantRoutes)
	made, failure := k.syncRules(ipFamily, rules, wantRules, ours)
	return changed + made, errors.Join(err, failure)
}

// FirstGatewaySlot returns the first gateway slot that this program may use. A slot selects a gateway's routing table
// and firewall marks. The speaker and fairlead-lb use separate ranges of model.GatewaySlots slots.
func (k *Kernel) FirstGatewaySlot() int {
	if k.RoutedName == DefaultRouted {
		return 0
	}
	return model.GatewaySlots
}

func (k *Kernel) firstGatewayPriority() int {
	return firstGatewayPriority + k.FirstGatewaySlot()/model.GatewaySlots*gatewayPriorities
}

// routesToOtherRouters returns the destinations that the main table reaches through a router outside the cluster,
// shortest prefix first. The first destination is always the zero Prefix, which stands for the default route. Next hops
// with the flag onlink do not count as routers, because the overlays of network plugins use that flag. The result links
// is the set of interface indexes that these routes use.
func routesToOtherRouters(routes []netlink.Route, cluster []netip.Prefix) (networks []netip.Prefix, links map[int]bool) {
	links = map[int]bool{}
	leadsOutside := func(hop net.IP, flags int) bool {
		addr, valid := netip.AddrFromSlice(hop)
		return valid && flags&unix.RTNH_F_ONLINK == 0 &&
			!slices.ContainsFunc(cluster, func(network netip.Prefix) bool { return network.Contains(addr.Unmap()) })
	}

	for _, route := range routes {
		network := prefixFromNet(route.Dst)
		viaRouter := leadsOutside(route.Gw, route.Flags) ||
			slices.ContainsFunc(route.MultiPath, func(hop *netlink.NexthopInfo) bool { return leadsOutside(hop.Gw, hop.Flags) })
		if route.Table != unix.RT_TABLE_MAIN || !viaRouter {
			continue
		}
		links[route.LinkIndex] = true
		if network.IsValid() {
			networks = append(networks, network)
		}
	}

	slices.SortFunc(networks, func(a, b netip.Prefix) int { return cmp.Or(cmp.Compare(a.Bits(), b.Bits()), a.Compare(b)) })
	networks = slices.Compact(networks)
	return append([]netip.Prefix{{}}, networks[:min(len(networks), maxReplacedRoutes)]...), links
}

// externalLinks returns the names of the interfaces that lead to other machines, by index: network cards, VLANs, their
// bonds and bridges, and interfaces with a router. All other interfaces belong to pods and overlays.
func externalLinks(links []netlink.Link, toRouters map[int]bool) map[int]string {
	wired := map[int]bool{}
	for _, link := range links {
		if slices.Contains([]string{"device", "vlan", "bond"}, link.Type()) {
			wired[link.Attrs().Index] = true
			wired[link.Attrs().MasterIndex] = true
		}
	}
	names := map[int]string{}
	for _, link := range links {
		if a := link.Attrs(); wired[a.Index] || toRouters[a.Index] {
			names[a.Index] = a.Name
		}
	}
	return names
}

// otherSubnets returns the directly connected subnets of the interfaces in outward. It skips the gateway's own
// interface, and the subnets that contain one of the gateway's VIPs.
func otherSubnets(gateway model.GatewayRoute, routes []netlink.Route, outward map[int]string) (subnets []netip.Prefix) {
	for _, route := range routes {
		subnet, link := prefixFromNet(route.Dst), outward[route.LinkIndex]
		isOnLink := route.Gw == nil && route.Via == nil
		connected := route.Table == unix.RT_TABLE_MAIN && isOnLink && subnet.Addr().IsGlobalUnicast()
		onOtherInterface := link != "" && link != gateway.Interface
		if connected && onOtherInterface && !slices.ContainsFunc(gateway.VIPs, subnet.Contains) {
			subnets = append(subnets, subnet)
		}
	}
	return subnets
}

// prefixFromNet converts the destination of a route or rule to a netip.Prefix. It returns the zero Prefix for nil and
// for the destination of a default route.
func prefixFromNet(network *net.IPNet) netip.Prefix {
	if network == nil {
		return netip.Prefix{}
	}
	addr, _ := netip.AddrFromSlice(network.IP)
	bits, _ := network.Mask.Size()
	if bits == 0 {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(addr.Unmap(), bits)
}

func netFromPrefix(network netip.Prefix) *net.IPNet {
	if !network.IsValid() {
		return nil
	}
	return &net.IPNet{IP: network.Addr().AsSlice(), Mask: net.CIDRMask(network.Bits(), network.Addr().BitLen())}
}

// gatewayRoutes returns the routing table of a gateway. With the flag onlink the node needs no address on the link.
func gatewayRoutes(gateway model.GatewayRoute, link int, cluster []netip.Prefix) []netlink.Route {
	everything := netip.PrefixFrom(gateway.Addr, 0).Masked()
	routes := []netlink.Route{{Dst: netFromPrefix(everything), Gw: gateway.Addr.AsSlice(), LinkIndex: link, Type: unix.RTN_UNICAST}}
	if !gateway.Addr.Is6() || !gateway.Addr.IsLinkLocalUnicast() {
		routes[0].Flags = unix.RTNH_F_ONLINK
	}
	if gateway.Network.IsValid() {
		routes = append(routes,
			netlink.Route{Dst: netFromPrefix(gateway.Network), LinkIndex: link, Scope: unix.RT_SCOPE_LINK, Type: unix.RTN_UNICAST})
	}

	for _, network := range cluster {
		// Do not add a throw route for cluster addresses in the gateway's subnet. If this node does not have an address
		// in that subnet, the main table has no route to the other nodes there.
		if onLink := gateway.Network.Contains(network.Addr()) && network.Bits() >= gateway.Network.Bits(); !onLink {
			routes = append(routes, netlink.Route{Dst: netFromPrefix(network), Type: unix.RTN_THROW})
		}
	}

	for i := range routes {
		routes[i].Table = firstGatewayTable + gateway.Slot
		routes[i].Protocol = unix.RTPROT_KERNEL // systemd-networkd removes foreign routes with any other protocol
	}
	return routes
}

// gatewayRules returns the rules of a gateway. Rules for longer prefixes come first.
func (k *Kernel) gatewayRules(gateway model.GatewayRoute, replaced []netip.Prefix) []routingRule {
	first := k.firstGatewayPriority()
	// Packets that arrive from the gateway carry a firewall mark only so that they pass the reverse path filter. The
	// mark must not change where they go, so the first rule routes them by the main table.
	rules := []routingRule{{priority: first, mark: gateway.InboundMark(), iif: gateway.Interface, table: unix.RT_TABLE_MAIN, protocol: unix.RTPROT_KERNEL}}

	selectors := []routingRule{{mark: gateway.OutboundMark()}, {mark: gateway.InboundMark()}}
	var vips []netip.Prefix
	for _, vip := range gateway.VIPs {
		vips = append(vips, netip.PrefixFrom(vip, vip.BitLen()))
	}
	for _, network := range model.Merge(vips, gateway.Addr.Is4()) {
		selectors = append(selectors, routingRule{from: network})
	}

	for _, network := range replaced {
		bits := max(network.Bits(), 0)
		for _, r := range selectors {
			r.to, r.protocol = network, unix.RTPROT_KERNEL
			longer, own := r, r
			longer.priority, longer.table, longer.suppressPrefixLen = first+1+2*(128-bits), unix.RT_TABLE_MAIN, bits+1
			own.priority, own.table, own.suppressPrefixLen = longer.priority+1, firstGatewayTable+gateway.Slot, 0
			rules = append(rules, longer, own)
		}
	}
	return rules
}

// setGatewayRoutes makes want the content of this program's gateway routing tables. all has the existing routes of all
// tables.
func (k *Kernel) setGatewayRoutes(all, want []netlink.Route) (changed int, err error) {
	type key struct {
		table int
		to    netip.Prefix
	}

	first := firstGatewayTable + k.FirstGatewaySlot()
	others := map[key]netlink.Route{}
	for _, route := range all {
		if route.Table >= first && route.Table < first+model.GatewaySlots && route.Protocol == unix.RTPROT_KERNEL {
			others[key{route.Table, prefixFromNet(route.Dst)}] = route
		}
	}

	// Iterate backwards, so that a gateway's default route is added only after the throw routes that exempt cluster
	// traffic from it.
	for _, route := range slices.Backward(want) {
		at := key{route.Table, prefixFromNet(route.Dst)}
		old := others[at]
		delete(others, at)
		linkMatches := route.LinkIndex == 0 || old.LinkIndex == route.LinkIndex
		if old.Type == route.Type && old.Gw.Equal(route.Gw) && linkMatches {
			continue
		}
		changed++
		if failure := k.handle.RouteReplace(&route); failure != nil && err == nil {
			err = fmt.Errorf("add %s via %s to routing table %d: %w", route.Dst, route.Gw, route.Table, failure)
		}
	}

	for _, route := range others {
		changed++
		// Clear status flags such as linkdown, which the kernel reports but rejects in a request.
		route.Flags &= unix.RTNH_F_ONLINK
		err = errors.Join(err, k.handle.RouteDel(&route))
	}
	return changed, err
}
