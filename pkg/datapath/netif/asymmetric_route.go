package netif

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// AsymmetricRoute describes a subnet of this node with asymmetric routing. Requests from remote clients arrive through
// the subnet's interface, but the answers leave through a different interface. Routers and nodes that check source
// addresses (rp_filter=1) drop such answers or requests.
type AsymmetricRoute struct {
	Network   netip.Prefix
	Interface string // interface that is in the subnet
	Answers   string // interface through which replies leave; empty if there is no route
}

// remoteClient4 and remoteClient6 are documentation addresses (RFC 5737, RFC 3849) in place of remote clients.
// No packets are sent to these addresses.
var (
	remoteClient4 = netip.MustParseAddr("192.0.2.1")
	remoteClient6 = netip.MustParseAddr("2001:db8::1")
)

// AsymmetricRoutes asks the kernel how it would route a reply from each of this node's subnets to a remote client. It
// returns the subnets whose replies leave through a different interface. Bridges are skipped, because they connect pods
// and containers.
func (k *Kernel) AsymmetricRoutes() (found []AsymmetricRoute, err error) {
	links, err := k.links()
	if err != nil {
		return nil, err
	}
	names, bridges := map[int]string{}, map[int]bool{}
	for _, link := range links {
		names[link.Attrs().Index] = link.Attrs().Name
		bridges[link.Attrs().Index] = link.Type() == "bridge"
	}

	addresses, err := k.addresses()
	if err != nil {
		return nil, err
	}
	for _, address := range addresses {
		network, ok := onLinkSubnet(address)
		if !ok || bridges[address.LinkIndex] || address.Scope != unix.RT_SCOPE_UNIVERSE {
			continue
		}

		client := remoteClient6
		if network.Addr().Is4() {
			client = remoteClient4
		}
		routes, err := k.handle.RouteGetWithOptions(client.AsSlice(),
			&netlink.RouteGetOptions{SrcAddr: address.IP})
		if err != nil && !errors.Is(err, unix.ENETUNREACH) && !errors.Is(err, unix.EHOSTUNREACH) {
			return nil, fmt.Errorf("ask for the route of answers from %s: %w", address.IP, err)
		}

		asymmetric := AsymmetricRoute{Network: network, Interface: names[address.LinkIndex]}
		if len(routes) > 0 {
			asymmetric.Answers = names[routes[0].LinkIndex]
		}
		if asymmetric.Answers != asymmetric.Interface && !slices.Contains(found, asymmetric) {
			found = append(found, asymmetric)
		}
	}
	return found, nil
}
