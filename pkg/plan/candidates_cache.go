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

// candidatesCache shares one Candidacy among the VIPs with the same settings in the same network. So a changed
// node costs one pass over the nodes for each pool, and not for each VIP.
type candidatesCache struct {
	subnets    nodeSubnets
	failedVIPs map[string]bool
	// results are for the present nodes, and previousResults for the nodes before. See keyOf for the key.
	results, previousResults map[string]*Candidacy
}

// reset invalidates all results, because the nodes have changed.
func (a *candidatesCache) reset(nodes []NodeInfo) {
	*a = candidatesCache{nodeSubnetsOf(nodes), map[string]bool{}, map[string]*Candidacy{}, a.results}
	for _, node := range nodes {
		for _, vip := range node.FailedVIPs {
			a.failedVIPs[vip] = true
		}
	}
}

// cacheKey returns the cache key of a VIP, or "" if the VIP cannot share its candidates. The caller checks whether the
// candidates depend on pods.
func (a *candidatesCache) cacheKey(vip *v1alpha1.VIP) string {
	addr, err := addressOf(vip)
	spec, network := &vip.Spec, a.subnets.smallestContaining(addr)
	isOutside := !network.IsValid() && len(spec.Interfaces) == 0 && spec.OnLAN() // the reason depends on the family
	if err != nil || a.failedVIPs[vip.Name] || isOutside || spec.WithdrawWithoutBackends {
		return ""
	}
	return a.settingsKey(vip, addr)
}

// settingsKey returns all that decides which nodes may serve a VIP, apart from pods and NodeInfo.FailedVIPs.
func (a *candidatesCache) settingsKey(vip *v1alpha1.VIP, addr netip.Addr) string {
	spec := &vip.Spec
	all := []any{spec.Pool, spec.Announce, spec.Interfaces, spec.NodeSelector, spec.PreferredNodes, spec.Gateway, a.subnets.smallestContaining(addr)}
	all = append(all, NeedsModule(vip, model.ModuleIPVS), NeedsModule(vip, model.ModuleMaglev))
	if spec.MaxAnnouncers > 0 {
		all = append(all, spec.MaxAnnouncers, spec.BGPPeers, addr.Is4())
	}
	key, _ := json.Marshal(append(all, NeedsRelay(vip)))
	return string(key)
}

// getOrCompute returns the result for a key. A result that has not changed is the same pointer as before.
func (a *candidatesCache) getOrCompute(key string, compute func() Candidacy) *Candidacy {
	if a.results[key] == nil {
		a.results[key] = reuseIfEqual(a.previousResults[key], new(compute()))
	}
	return a.results[key]
}

// reuseIfEqual returns now, or last if both have the same content.
func reuseIfEqual[T any](last, now *T) *T {
	if reflect.DeepEqual(last, now) {
		return last
	}
	return now
}

// nodeSubnets are the networks of all nodes' interfaces.
type nodeSubnets struct {
	all           map[netip.Prefix]bool
	prefixLengths []int // sorted
	// describeFamilyOf lists the networks in the family of an address.
	describeFamilyOf func(netip.Addr) string
}

func nodeSubnetsOf(nodes []NodeInfo) nodeSubnets {
	n := nodeSubnets{all: map[netip.Prefix]bool{}}
	for i := range nodes {
		for _, item := range nodes[i].Interfaces {
			for _, network := range item.Prefixes {
				n.all[network.Masked()] = true
				if !slices.Contains(n.prefixLengths, network.Bits()) {
					n.prefixLengths = append(n.prefixLengths, network.Bits())
				}
			}
		}
	}
	slices.Sort(n.prefixLengths)
	ipv4 := sync.OnceValue(func() string { return describeSubnets(nodes, iprange.IPv4) })
	ipv6 := sync.OnceValue(func() string { return describeSubnets(nodes, iprange.IPv6) })
	n.describeFamilyOf = func(addr netip.Addr) string {
		if addr.Is4() {
			return ipv4()
		}
		return ipv6()
	}
	return n
}

// maxListedSubnets limits the networks in a message.
const maxListedSubnets = 3

// describeSubnets names the networks of a family that most nodes have. Those of pods differ between nodes, so they come last.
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

// smallestContaining returns the longest prefix that contains an address, or an invalid prefix.
func (n nodeSubnets) smallestContaining(addr netip.Addr) netip.Prefix {
	for _, bits := range slices.Backward(n.prefixLengths) {
		if network, err := addr.Prefix(bits); err == nil && n.all[network] {
			return network
		}
	}
	return netip.Prefix{}
}
