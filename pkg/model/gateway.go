package model

import (
	"cmp"
	"hash/crc32"
	"net/netip"
	"slices"
)

// Gateway is a next hop of a default route.
type Gateway struct {
	// Addr includes the interface as its zone if it is a link-local IPv6 address.
	Addr      netip.Addr
	Interface string
	// ForIPv6 is true for the gateway of an IPv6 route. Backup is true if another default route has a lower metric.
	ForIPv6, Backup bool
}

// VIPGateway is the router for the packets that leave the node with certain VIPs as source IP.
type VIPGateway struct {
	Addr      netip.Addr // without a zone
	Interface string
	// Network is the gateway's subnet on Interface. It is required only if the node has no address in that subnet, and
	// may otherwise be the zero value.
	Network netip.Prefix
}

// Compare orders gateways by address, interface and network.
func (g VIPGateway) Compare(other VIPGateway) int {
	return cmp.Or(g.Addr.Compare(other.Addr), cmp.Compare(g.Interface, other.Interface), g.Network.Compare(other.Network))
}

// GatewayRoute is a gateway together with the VIPs that use it.
type GatewayRoute struct {
	VIPGateway
	// Slot is a small number from which the gateway's routing table and packet marks are derived (see
	// AssignGatewaySlots).
	Slot int
	VIPs []netip.Addr // sorted
}

// GatewaySlots is the maximum number of gateways per program. Each gateway gets a slot, a number that selects its
// routing table and packet marks. A speaker and fairlead-lb can run on the same host, so the speaker uses the first
// GatewaySlots numbers, and fairlead-lb uses the next GatewaySlots numbers.
const GatewaySlots = 32

// A forwarded packet gets the VIP as its source IP only after routing, so a routing rule cannot match on that address.
// Instead nftables marks the packet, and the rule selects the gateway by the mark (see
// pkg/datapath/nftables/rules/gateway.nft).
const (
	gatewayOutbound Mark = 0xfa000080
	gatewayInbound  Mark = 0xfa0000c0
)

// OutboundMark returns the mark for packets that will get one of the gateway's VIPs as source IP.
func (r GatewayRoute) OutboundMark() Mark { return gatewayOutbound | Mark(r.Slot) }

// InboundMark returns the mark for packets that were addressed to one of the gateway's VIPs. The reverse path filter
// needs it to find the gateway's route.
func (r GatewayRoute) InboundMark() Mark { return gatewayInbound | Mark(r.Slot) }

// AssignGatewaySlots assigns each of the sorted routes a slot number, starting at first. Routes beyond GatewaySlots are
// dropped. The slot is a hash of the gateway's address, so it rarely changes when another gateway is added or removed.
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
