package controller

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// poolBGPWarnings returns a warning for each BGP setting of a pool that does not have the intended effect.
func (c *Controller) poolBGPWarnings(pool *v1alpha1.VIPPool) (warnings []string) {
	spec, networks := &pool.Spec, c.nodeNetworkCache.knownNodeSubnets()
	if !slices.Contains(spec.Announce, v1alpha1.AnnounceBGP) {
		if unused := namesOfBGPFieldsInUse(spec); unused != "" {
			warnings = append(warnings, fmt.Sprintf("the pool does not use BGP, so it ignores %s. Remove the setting, or add BGP to "+
				"spec.announce", unused))
		}
		return warnings
	}
	missing := slices.DeleteFunc(slices.Clone(spec.BGPPeers), func(name string) bool {
		_, err := c.nodeNetworkCache.bgpPeerLister.Get(name)
		return err == nil
	})
	if len(missing) > 0 {
		warnings = append(warnings, fmt.Sprintf("BGPPeer %s in spec.bgpPeers does not exist. Correct the name, or create the BGPPeer",
			strings.Join(missing, ", ")))
	}
	warnings = append(warnings, warningIfBGPPoolOverlapsNodeSubnet(pool, networks), whyAggregateRouteIsUnused(spec, networks))
	return slices.DeleteFunc(warnings, func(problem string) bool { return problem == "" })
}

// enqueuePoolsUsingBGPPeer queues a status write for the pools whose spec.bgpPeers lists a BGPPeer that was created or
// deleted.
func (c *Controller) enqueuePoolsUsingBGPPeer(peer *v1alpha1.BGPPeer) {
	// Ignore the error, because listing from an informer's cache cannot fail.
	objects, _ := c.poolLister.List(labels.Everything())
	for _, object := range objects {
		if slices.Contains(object.Spec.BGPPeers, peer.Name) {
			c.enqueuePoolStatusUpdate(object.Name)
		}
	}
}

// namesOfBGPFieldsInUse lists the fields that are set in a pool and that only apply to BGP.
func namesOfBGPFieldsInUse(spec *v1alpha1.VIPPoolSpec) string {
	var names []string
	for name, isSet := range map[string]bool{
		"spec.aggregate": spec.Aggregate != nil, "spec.bgpPeers": len(spec.BGPPeers) > 0,
		"spec.communities":             len(spec.Communities) > 0,
		"spec.maxAnnouncers":           spec.MaxAnnouncers > 0,
		"spec.withdrawWithoutBackends": spec.WithdrawWithoutBackends,
	} {
		if isSet {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// whyAggregateRouteIsUnused explains why some addresses of a pool are announced as host routes although the pool sets
// spec.aggregate. It returns "" if there are no such addresses.
//
// An aggregate route is unused if it extends beyond the pool or overlaps a node subnet. It is therefore enough to check
// the first and last address of each range, and the first address of each node subnet.
func whyAggregateRouteIsUnused(spec *v1alpha1.VIPPoolSpec, subnetsOfNodes []netip.Prefix) string {
	if spec.Aggregate == nil {
		return ""
	}
	addresses := validAddressRanges(spec)
	var edges []netip.Addr
	for _, r := range addresses.Ranges() {
		edges = append(edges, r.First, r.Last)
	}
	for _, network := range subnetsOfNodes {
		if addresses.Contains(network.Addr()) {
			edges = append(edges, network.Addr())
		}
	}
	for _, addr := range edges {
		if problem := whyAggregateRouteIsUnsafe(spec.Aggregate.Around(addr), addresses, subnetsOfNodes); problem != "" {
			return "spec.aggregate is not used, because " + problem + ". Until this is fixed, each VIP is announced as a host route"
		}
	}
	return ""
}

// aggregateRouteIfSafe returns the pool's spec.aggregate, which makes BGP announce a larger prefix instead of the VIP's
// host route. It returns nil if that prefix would attract packets that are meant for other hosts.
func aggregateRouteIfSafe(spec *v1alpha1.VIPPoolSpec, address string, subnetsOfNodes []netip.Prefix) *v1alpha1.Aggregate {
	addr, err := netip.ParseAddr(address)
	if spec.Aggregate == nil || err != nil ||
		whyAggregateRouteIsUnsafe(spec.Aggregate.Around(addr), validAddressRanges(spec), subnetsOfNodes) != "" {
		return nil
	}
	return spec.Aggregate
}

// whyAggregateRouteIsUnsafe explains why nodes must not announce an aggregate route: it overlaps a node subnet, or
// includes addresses outside the pool. It returns "" if the route is safe.
func whyAggregateRouteIsUnsafe(route netip.Prefix, addresses iprange.Set, subnetsOfNodes []netip.Prefix) string {
	if route.IsSingleIP() {
		return ""
	}
	if i := slices.IndexFunc(subnetsOfNodes, route.Overlaps); i >= 0 {
		return fmt.Sprintf("%s overlaps the nodes' subnet %s. Use addresses from another subnet",
			route, subnetsOfNodes[i])
	}
	covered, err := iprange.Parse([]string{route.String()})
	if err != nil || len(covered.Without(addresses).Ranges()) > 0 {
		return fmt.Sprintf("the aggregate prefix %s is larger than the pool. Increase the prefix length, "+
			"or add the whole prefix to spec.addresses", route)
	}
	return ""
}

// validAddressRanges returns the valid entries of spec.addresses. The pool's Ready condition reports the invalid ones.
func validAddressRanges(spec *v1alpha1.VIPPoolSpec) iprange.Set {
	var ranges []iprange.Range
	for _, entry := range spec.Addresses {
		if r, err := iprange.ParseRange(string(entry)); err == nil {
			ranges = append(ranges, r)
		}
	}
	return iprange.NewSet(ranges...)
}
