package model

import (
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

// GatewayAddrs returns the addresses of sorted gateways, without duplicates.
func GatewayAddrs(gateways []Gateway) (addrs []netip.Addr) {
	for _, gateway := range gateways {
		addrs = append(addrs, gateway.Addr)
	}
	return slices.Compact(addrs)
}
