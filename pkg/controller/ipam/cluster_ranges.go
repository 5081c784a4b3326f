package ipam

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// ClusterRange is a network that the cluster itself uses. No VIP gets an address of such a network.
type ClusterRange struct {
	Network netip.Prefix
	Use     string // "pods"
}

// SetClusterRanges replaces the networks that the cluster itself uses. If the result is true, the caller
// must call SetPools.
func (a *Allocator) SetClusterRanges(ranges []ClusterRange) (changed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	changed = !slices.Equal(a.ranges, ranges)
	a.ranges = ranges
	return changed
}

// describeClusterRange says for what the cluster uses an address; "" if the cluster does not use it.
func (a *Allocator) describeClusterRange(addr netip.Addr) string {
	for _, r := range a.ranges {
		if r.Network.Contains(addr) {
			return fmt.Sprintf("for %s (%s)", r.Use, r.Network)
		}
	}
	return ""
}

// excludeRanges removes from a pool the networks that the cluster itself uses.
func (p *vipPool) excludeRanges(ranges []ClusterRange) {
	var used []iprange.Range
	var names []string
	for _, r := range ranges {
		network, err := iprange.ParseRange(r.Network.String())
		if err != nil {
			continue // no pool has such a network
		}
		one := iprange.NewSet(network)
		if _, overlap := iprange.Overlap(p.set, one); !overlap {
			continue
		}
		used = append(used, network)
		names = append(names, fmt.Sprintf("%s (%s)", r.Network, r.Use))
	}
	if len(used) == 0 {
		return
	}
	p.exclude(iprange.NewSet(used...), model.ListFew(names, maxNamed))
}

// exclude removes addresses from a pool, and names them in the status of the pool.
func (p *vipPool) exclude(set iprange.Set, names string) {
	if p.excluded == "" {
		p.excluded = "no Service gets " + names
	} else {
		p.excluded += ", " + names
	}
	p.set = p.set.Without(set)
	p.free = iprange.NewAllocator(p.set)
}
