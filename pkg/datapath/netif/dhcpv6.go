package netif

import (
	"math"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// advertisedNetwork returns the on-link subnet of an address that was assigned by DHCPv6. Such an address is a /128, so
// only the route from a router advertisement shows the subnet (RFC 5942).
func (k *Kernel) advertisedNetwork(a netlink.Addr) (netip.Prefix, bool) {
	own, ok := prefixOf(a.IPNet)
	isLeased := uint32(a.ValidLft) != math.MaxUint32 && !looksLikeVIP(a) && a.Flags&unix.IFA_F_DADFAILED == 0
	if !ok || own.Bits() != 128 || !isLeased {
		return netip.Prefix{}, false
	}

	// A node may have thousands of routes, so do not list them to find the subnet's route. Instead, flip the first host
	// bit of the node's address to get another address in the same /64, and ask the kernel which route matches it.
	neighbour := own.Addr().As16()
	neighbour[8] ^= 0x80
	routes, err := k.handle.RouteGetWithOptions(neighbour[:], &netlink.RouteGetOptions{FIBMatch: true, OifIndex: a.LinkIndex})
	if err != nil || len(routes) == 0 {
		return netip.Prefix{}, false
	}

	route := routes[0]
	network, ok := prefixOf(route.Dst)
	isKernelPrefixRoute := route.Protocol == unix.RTPROT_KERNEL && route.Priority != vipNetworkMetric
	isAdvertised := route.Protocol == unix.RTPROT_RA || isKernelPrefixRoute
	isOnLink := route.Gw == nil && route.LinkIndex == a.LinkIndex && network.Bits() > 0
	return network, ok && isAdvertised && isOnLink
}
