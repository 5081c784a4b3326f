package model

import (
	"cmp"
	"hash/crc32"
	"net/netip"
	"slices"
)

// Gateway is a next hop of a default route.
type Gateway struct {
	// Addr has its interface as zone if it is a link-local IPv6 address.
	Addr      netip.Addr
	Interface string
	// ForIPv6 is the family of the route. Backup says that a default route has a lower metric.
	ForIPv6, Backup bool
}

// VIPGateway is the router through which packets with certain VIPs as source leave the node.
type VIPGateway struct {
	Addr      netip.Addr // without a zone
	Interface string
	// Network is on the link of Interface. It may be invalid, and is needed if the node has no address there.
	Network netip.Prefix
}

// Compare orders gateways by address, interface and network.
func (g VIPGateway) Compare(other VIPGateway) int {
	return cmp.Or(g.Addr.Compare(other.Addr), cmp.Compare(g.Interface, other.Interface), g.Network.Compare(other.Network))
}

// GatewayRoute is a gateway with its VIPs.
type GatewayRoute struct {
	VIPGateway
	// Slot selects the routing table and the marks of the gateway: see AssignGatewaySlots.
	Slot int
	VIPs []netip.Addr // sorted
}

// GatewaySlots is the largest number of gateways of one program. A speaker has the first slots, and fairlead-lb the next.
const GatewaySlots = 32

// Packets that the node forwards get the VIP as source only after routing. So nftables marks them, and a routing rule
// finds the gateway by the mark: see pkg/datapath/nftables/rules/gateway.nft.
const (
	gatewayOutbound Mark = 0xfa000080
	gatewayInbound  Mark = 0xfa0000c0
)

// OutboundMark is the mark of packets that will have a VIP of the gateway as source.
func (r GatewayRoute) OutboundMark() Mark { return gatewayOutbound | Mark(r.Slot) }

// InboundMark is the mark of packets that had a VIP of the gateway as destination. Reverse path filters need it.
func (r GatewayRoute) InboundMark() Mark { return gatewayInbound | Mark(r.Slot) }

// AssignGatewaySlots gives each of some sorted gateways a slot from first on, and drops the gateways for which none is
// left. The slot is a hash of the gateway, so it rarely changes when another gateway comes or goes.
func AssignGatewaySlots(routes []GatewayRoute, first int) []GatewayRoute {
	routes = routes[:min(len(routes), GatewaySlots)]
	var taken [GatewaySlots]bool
	for i, route := range routes {
		slot := int(crc32.ChecksumIEEE(route.Addr.AsSlice()) % GatewaySlots)
		for taken[slot] {
			slot = (slot + 1) % GatewaySlots
		}
		taken[slot] = true
		routes[i].Slot = first + slot
	}
	return routes
}

// GatewayAddrs returns the addresses of sorted gateways, without duplicates.
func GatewayAddrs(gateways []Gateway) (addrs []netip.Addr) {
	for _, gateway := range gateways {
		addrs = append(addrs, gateway.Addr)
	}
	return slices.Compact(addrs)
}
