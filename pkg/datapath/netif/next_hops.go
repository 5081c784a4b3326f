package netif

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// nextHopTable is the routing table of SyncNextHops. Its routing rule is evaluated after the rules for decapsulated
// packets (decapPriority), and before the rules for VIP gateways.
const nextHopTable, nextHopPriority = 7564, firstGatewayPriority - 1

// SyncNextHops sets the routes that send connections from this node and its pods to a VIP through another node, which
// serves that VIP. The result is the number of changes.
func (k *Kernel) SyncNextHops(hops []model.NextHop) (changed int, err error) {
	table := nextHopTable + k.FirstGatewaySlot()/model.GatewaySlots
	for _, ipFamily := range []int{unix.AF_INET, unix.AF_INET6} {
		routes := k.nextHopRoutes(ipFamily, hops)
		made, errRoutes := k.setRoutes(ipFamily, table, routes)
		rules, errRule := k.setNextHopRule(ipFamily, table, len(routes) > 0)
		changed += made + rules
		err = errors.Join(err, errRoutes, errRule)
	}
	if err != nil {
		err = fmt.Errorf("route to the VIPs of other nodes: %w", err)
	}
	return changed, err
}

func (k *Kernel) nextHopRoutes(ipFamily int, hops []model.NextHop) (routes []netlink.Route) {
	indexes := map[string]int{}
	for _, hop := range hops {
		if _, known := indexes[hop.Interface]; !known {
			indexes[hop.Interface] = 0
			// A missing interface is not an error, because the caller will no longer ask for this route the next time.
			if link, err := k.linkByName(hop.Interface); err == nil {
				indexes[hop.Interface] = link.Attrs().Index
			}
		}
		if index := indexes[hop.Interface]; index > 0 && addressFamily(hop.VIP) == ipFamily {
			route := hostRoute(hop.VIP, index, unix.RT_SCOPE_UNIVERSE, unix.RTN_UNICAST)
			route.Gw = hop.Via.AsSlice()
			route.Flags = unix.RTNH_F_ONLINK
			routes = append(routes, route)
		}
	}
	return routes
}

// setNextHopRule adds or deletes the routing rule that makes all packets look up the next-hop table. That single rule
// costs less per packet than one rule for each VIP.
func (k *Kernel) setNextHopRule(ipFamily, table int, wanted bool) (changed int, err error) {
	// The error is ignored: on a kernel without policy routing, syncRules fails if it has to add the rule.
	have, _ := k.listRules(ipFamily)
	all := routingRule{priority: nextHopPriority, table: table, protocol: unix.RTPROT_KERNEL}
	var want []routingRule
	if wanted {
		want = append(want, all)
	}
	return k.syncRules(ipFamily, have, want, func(r routingRule) bool { return r == all })
}
