package netif

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// decapTable is the routing table for packets that arrived through a tunnel. decapPriority is the default priority of
// the routing rules that select this table. They are evaluated after the kernel's rule for local addresses, which has
// priority 0.
const (
	decapTable    = 7475
	decapPriority = 75
)

// ConfigureDecap lets this node decapsulate packets for VIPs that other nodes send to one of its tunnel endpoints. A
// routing rule delivers the decapsulated packets locally, although the node does not have the VIPs. All other packets
// to the VIPs still go to the node that holds them. The result is the number of changes. The error is model.Failures,
// keyed by the first tunnel endpoint of each address family that failed.
func (k *Kernel) ConfigureDecap(vips, endpoints []netip.Addr) (changed int, err error) {
	failures := model.Failures{}
	for _, is4 := range []bool{true, false} {
		otherFamily := func(a netip.Addr) bool { return a.Is4() != is4 }
		vips := slices.DeleteFunc(slices.Clone(vips), otherFamily)
		endpoints := slices.DeleteFunc(slices.Clone(endpoints), otherFamily)
		var firstEndpoint netip.Addr
		if len(endpoints) == 0 {
			vips = nil
		} else {
			firstEndpoint = endpoints[0]
		}

		made, err := k.configureDecapFamily(is4, vips)
		changed += made
		if err != nil {
			failures[firstEndpoint] = err
		}
	}
	return changed, failures.Err()
}

func (k *Kernel) configureDecapFamily(is4 bool, vips []netip.Addr) (changed int, err error) {
	name, family := "tunl0", netlink.FAMILY_V4
	if !is4 {
		name = "ip6tnl0"
		family = netlink.FAMILY_V6
	}

	var from []string
	var routes []netlink.Route
	if len(vips) > 0 {
		changed, err = k.BringUpTunnel(name)
		if err != nil {
			return changed, err
		}
		from = []string{name}
	}
	for _, vip := range vips {
		routes = append(routes, hostRoute(vip, loopback, unix.RT_SCOPE_HOST, unix.RTN_LOCAL))
	}

	made, err := k.setRoutingTable(family, decapTable, decapPriority, from, routes)
	return changed + made, err
}
