package plan

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// eligibleNodesCache caches which nodes may hold a VIP. All VIPs with the same settings and the same subnet share one
// entry. When a node changes, the result is therefore recomputed once for each pool instead of once for each VIP.
type eligibleNodesCache struct {
	subnets             nodeSubnets
	vipsFailedOnAnyNode map[string]bool
	// resultsByKey holds the results for the current nodes. previousResultsByKey holds the results from before the
	// nodes last changed. The method cacheKey computes the keys of both maps.
	resultsByKey, previousResultsByKey map[string]*Candidacy
}

// reset invalidates all results, because the nodes have changed.
func (a *eligibleNodesCache) reset(nodes []NodeInfo) {
	*a = eligibleNodesCache{nodeSubnetsOf(nodes), map[string]bool{}, map[string]*Candidacy{}, a.resultsByKey}
	for _, node := range nodes {
		for _, vip := range node.FailedVIPs {
			a.vipsFailedOnAnyNode[vip] = true
		}
	}
}

// cacheKey returns the cache key of a VIP, or "" if the VIP cannot share a cache entry with other VIPs. If the eligible
// nodes depend on where pods run, the caller must bypass the cache, because the key does not cover pods.
func (a *eligibleNodesCache) cacheKey(vip *v1alpha1.VIP) string {
	addr, err := parseVIPAddress(vip)
	spec, network := &vip.Spec, a.subnets.smallestContaining(addr)
	// Do not cache a VIP that is outside the subnets of all nodes. Without a subnet, an IPv4 and an IPv6 VIP would get
	// the same key, although their error messages differ.
	isOutside := !network.IsValid() && len(spec.Interfaces) == 0 && spec.OnLAN()
	if err != nil || a.vipsFailedOnAnyNode[vip.Name] || isOutside || spec.WithdrawWithoutBackends {
		return ""
	}
	return a.encodeVIPSettings(vip, addr)
}

// encodeVIPSettings encodes all settings of a VIP that decide which nodes can serve it. The result does not depend on
// where pods run, or on which nodes failed to program the VIP.
func (a *eligibleNodesCache) encodeVIPSettings(vip *v1alpha1.VIP, addr netip.Addr) string {
	spec := &vip.Spec
	all := []any{spec.Pool, spec.Announce, spec.Interfaces, spec.NodeSelector, spec.PreferredNodes, spec.Gateway, a.subnets.smallestContaining(addr)}
	all = append(all, NeedsKernelModule(vip, model.ModuleIPVS), NeedsKernelModule(vip, model.ModuleMaglev))
	if spec.MaxAnnouncers > 0 {
		all = append(all, spec.MaxAnnouncers, spec.BGPPeers, addr.Is4())
	}
	if hasUserDefinedSelector(vip) {
		all = append(all, currentHolderIfSelectorInvalid(vip))
	}
	key, _ := json.Marshal(append(all, NeedsRelay(vip)))
	return string(key)
}

// getOrCompute returns the cached result for a key, and calls `compute` if there is none. If the computed result equals
// the result from before the nodes changed, getOrCompute returns the old pointer, so that callers see no change.
func (a *eligibleNodesCache) getOrCompute(key string, compute func() Candidacy) *Candidacy {
	if a.resultsByKey[key] == nil {
		a.resultsByKey[key] = reuseIfEqual(a.previousResultsByKey[key], new(compute()))
	}
	return a.resultsByKey[key]
}

// reuseIfEqual returns the pointer `oldValue` if both values are deeply equal, and `newValue` otherwise. Callers can
// then detect changes by comparing pointers.
func reuseIfEqual[T any](oldValue, newValue *T) *T {
	if reflect.DeepEqual(oldValue, newValue) {
		return oldValue
	}
	return newValue
}

// nodeSubnets is the set of subnets on the interfaces of all nodes.
type nodeSubnets struct {
	prefixes map[netip.Prefix]bool
	// prefixLengths are the distinct lengths of the prefixes, in ascending order.
	prefixLengths []int
	// describeSubnetsOfSameFamily returns text for an error message. The text lists the subnets that have the same IP
	// family as the given address.
	describeSubnetsOfSameFamily func(netip.Addr) string
	// anyNodeHasBGPSession is true if some node has an established BGP session. It selects the error message for a
	// Layer 2 VIP that is outside all subnets: in a cluster with BGP, the user probably meant to announce that VIP by
	// BGP.
	anyNodeHasBGPSession bool
}

func nodeSubnetsOf(nodes []NodeInfo) nodeSubnets {
	n := nodeSubnets{prefixes: map[netip.Prefix]bool{}}
	for i := range nodes {
		n.anyNodeHasBGPSession = n.anyNodeHasBGPSession || len(nodes[i].Sessions)+len(nodes[i].InheritedSessions) > 0
		for _, item := range nodes[i].Interfaces {
			for _, network := range item.Prefixes {
				n.prefixes[network.Masked()] = true
				if !slices.Contains(n.prefixLengths, network.Bits()) {
					n.prefixLengths = append(n.prefixLengths, network.Bits())
				}
			}
		}
	}
	slices.Sort(n.prefixLengths)
	ipv4 := sync.OnceValue(func() string { return describeSubnets(nodes, iprange.IPv4) })
	ipv6 := sync.OnceValue(func() string { return describeSubnets(nodes, iprange.IPv6) })
	n.describeSubnetsOfSameFamily = func(addr netip.Addr) string {
		if addr.Is4() {
			return ipv4()
		}
		return ipv6()
	}
	return n
}

// maxListedSubnets limits the number of subnets in a message.
const maxListedSubnets = 3

// describeSubnets lists the subnets of an IP family, starting with those that most nodes have. Pod subnets differ
// between nodes, so they come last.
func describeSubnets(nodes []NodeInfo, family iprange.Family) string {
	counts := map[netip.Prefix]int{}
	for i := range nodes {
		for _, item := range nodes[i].Interfaces {
			for _, network := range item.Prefixes {
				if iprange.FamilyOf(network.Addr()) == family {
					counts[network.Masked()]++
				}
			}
		}
	}
	sorted := slices.SortedFunc(maps.Keys(counts), func(a, b netip.Prefix) int { return cmp.Or(counts[b]-counts[a], a.Compare(b)) })
	return cmp.Or(model.ListFew(model.Map(sorted, netip.Prefix.String), maxListedSubnets), "they have no "+string(family)+" subnet")
}

// smallestContaining returns the smallest subnet that contains an address. It returns the zero Prefix if there is none.
func (n nodeSubnets) smallestContaining(addr netip.Addr) netip.Prefix {
	for _, bits := range slices.Backward(n.prefixLengths) {
		if network, err := addr.Prefix(bits); err == nil && n.prefixes[network] {
			return network
		}
	}
	return netip.Prefix{}
}
