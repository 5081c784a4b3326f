package netif

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// unwrapTable is the routing table for packets that arrived through a tunnel. unwrapPriority is the
// usual priority of its routing rules, which come after the rule for the node's own addresses (0).
const (
	unwrapTable    = 7475
	unwrapPriority = 75
)

// ConfigureDecap lets this node take packets for VIPs that other nodes send through tunnels to one of the
// ends. The packets become local packets, although the node does not have the VIPs: all other
// packets to the VIPs still go to the holder. The result is the number of changes. The error is
// model.Failures, by the first end of each address family that failed.
func (k *Kernel) ConfigureDecap(vips, ends []netip.Addr) (changed int, err error) {
	failures := model.Failures{}
	for _, is4 := range []bool{true, false} {
		other := func(a netip.Addr) bool { return a.Is4() != is4 }
		vips, ends := slices.DeleteFunc(slices.Clone(vips), other),
			slices.DeleteFunc(slices.Clone(ends), other)
		if len(ends) == 0 {
			vips = nil
		}
		made, err := k.unwrapFamily(is4, vips)
		changed += made
		if err != nil {
			failures[cmp.Or(ends...)] = err
		}
	}
	return changed, failures.Err()
}

func (k *Kernel) unwrapFamily(is4 bool, vips []netip.Addr) (changed int, err error) {
	name, family := "tunl0", netlink.FAMILY_V4
	if !is4 {
		name, family = "ip6tnl0", netlink.FAMILY_V6
	}
	var from []string
	var routes []netlink.Route
	if len(vips) > 0 {
		changed, err = k.tunnel(name)
		if err != nil {
			return changed, err
		}
		from = []string{name}
	}
	for _, vip := range vips {
		routes = append(routes, hostRoute(vip, loopback, unix.RT_SCOPE_HOST, unix.RTN_LOCAL))
	}
	made, err := k.setTable(family, unwrapTable, unwrapPriority, from, routes)
	return changed + made, err
}
