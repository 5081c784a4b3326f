package convert

import (
	"fmt"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// router describes a converted BGPPeer, for deciding which pools are announced to it.
type router struct {
	name  string
	nodes selectorList
	// gets reports whether the source load balancer sends an advertisement to this router.
	gets func(*advertisement) bool
}

// aggregateOf reads the aggregation prefix lengths for IPv4 and IPv6. In the result, 0 means one host route per
// address.
func aggregateOf(ipv4, ipv6 *node) v1alpha1.Aggregate {
	read := func(field *node, bits int64) int32 {
		length := field.number()
		if field.isSet() && (length < 1 || length > bits) {
			field.note(fmt.Sprintf("is not a prefix length from 1 to %d", bits), "the converted pool announces a separate route "+
				"for each address")
			return 0
		}
		return int32(length % bits)
	}
	return v1alpha1.Aggregate{IPv4Length: read(ipv4, 32), IPv6Length: read(ipv6, 128)}
}

func isIPv6(address string) bool { return strings.Contains(address, ":") }
func isIPv4(address string) bool { return !isIPv6(address) }

// lengthsOf returns an advertisement's aggregation lengths, for only those IP families that the pool has.
func (d *poolDraft) lengthsOf(a *advertisement) (out v1alpha1.Aggregate) {
	if slices.ContainsFunc(d.addresses, isIPv4) {
		out.IPv4Length = a.aggregate.IPv4Length
	}
	if slices.ContainsFunc(d.addresses, isIPv6) {
		out.IPv6Length = a.aggregate.IPv6Length
	}
	return out
}

// setAggregate sets the pool's spec.aggregate to the most specific aggregation lengths among the advertisements, and
// returns them.
func (d *poolDraft) setAggregate(all []*advertisement) v1alpha1.Aggregate {
	narrower := func(a, b int32) int32 {
		if min(a, b) == 0 {
			return 0
		}
		return max(a, b)
	}

	lengths := d.lengthsOf(all[0])
	for _, a := range all[1:] {
		other := d.lengthsOf(a)
		if other != d.lengthsOf(all[0]) {
			d.from.object().noteObject("has advertisements with different aggregation lengths",
				"pool "+d.name+" announces only the most specific routes. Aggregate them on the routers if you need summary routes")
		}
		lengths.IPv4Length = narrower(lengths.IPv4Length, other.IPv4Length)
		lengths.IPv6Length = narrower(lengths.IPv6Length, other.IPv6Length)
	}

	if lengths != (v1alpha1.Aggregate{}) {
		d.spec.Aggregate = &lengths
	}
	return lengths
}

// setBGPPeers sets spec.aggregate and spec.bgpPeers of a BGP pool. Fairlead announces all addresses of a pool to the
// same routers. So if the source load balancer sends only part of the pool to a router, that router is omitted, with a
// note. If the pool goes to all routers, spec.bgpPeers stays empty, unless the argument named asks to list them by
// name.
func (d *poolDraft) setBGPPeers(routers []router, named bool) {
	if !slices.Contains(d.spec.Announce, v1alpha1.AnnounceBGP) {
		return
	}

	o, lengths := d.from.object(), d.setAggregate(d.routes)
	for _, r := range routers {
		own := slices.DeleteFunc(slices.Clone(d.routes), func(a *advertisement) bool { return !r.gets(a) })
		switch {
		case len(own) == 0:
		case len(own) == len(d.routes) || d.isAllowedBy(own, lengths, r.nodes):
			d.spec.BGPPeers = append(d.spec.BGPPeers, r.name)
			if len(advertisementSet{all: own}.communities()) < len(d.spec.Communities) {
				o.noteObject("sends different communities to BGP peer "+r.name+" than to other peers",
					"every BGP peer of the converted pool "+d.name+" receives all of the pool's communities")
			}
		default:
			o.noteObject("is advertised to BGP peer "+r.name+" for only some Services, nodes or aggregation lengths",
				"that peer will not receive any routes of pool "+d.name+". Create another pool that lists the peer in spec.bgpPeers")
		}
	}

	switch {
	case len(d.spec.BGPPeers) == len(routers) && !named:
		d.spec.BGPPeers = nil
	case len(d.spec.BGPPeers) == 0:
		nobody := "nobody"
		for slices.ContainsFunc(routers, func(r router) bool { return r.name == nobody }) {
			nobody += "-else"
		}
		d.spec.BGPPeers = []string{nobody}
		o.noteObject("has no BGP peer that receives all routes of pool "+d.name,
			"Services will keep their addresses, but the addresses will not be announced. "+
				"Replace the placeholder "+nobody+" in spec.bgpPeers with the names of your BGPPeers")
	}
}

// setWithdrawWithoutBackends sets spec.withdrawWithoutBackends of a BGP pool. If the pool is announced as an aggregate
// route, it only adds a note. The setting would make the nodes also announce a host route for each address, and the
// source load balancer does not announce those.
func (d *poolDraft) setWithdrawWithoutBackends() {
	if d.spec.Aggregate != nil {
		d.from.object().noteObject("withdraws the aggregate route of pool "+d.name+" when no Service has endpoints",
			"Fairlead keeps announcing that route. To withdraw it, set spec.withdrawWithoutBackends of the VIPPool. "+
				"With that setting, Fairlead also announces a host route for each address")
		return
	}
	d.spec.WithdrawWithoutBackends = slices.Contains(d.spec.Announce, v1alpha1.AnnounceBGP)
}

// isAllowedBy reports whether the source load balancer allows every route that the converted pool would send to one
// router. own holds the advertisements that this router receives, lengths holds the pool's aggregation prefix lengths,
// and nodes selects the nodes that have a session with the router.
func (d *poolDraft) isAllowedBy(own []*advertisement, lengths v1alpha1.Aggregate, nodes selectorList) bool {
	if selector := d.spec.NodeSelector; selector != nil {
		var overlap bool
		nodes, overlap = nodes.intersect(selectorList{requirementsOf(*selector)})
		if !overlap {
			return true
		}
	}
	var services selectorList
	own = slices.DeleteFunc(slices.Clone(own), func(a *advertisement) bool { return d.lengthsOf(a) != lengths })
	for _, a := range own {
		services = append(services, a.services.orEverything()...)
	}
	return len(own) > 0 && services.merged().covers(d.services) &&
		selectorListOf(advertisementSet{all: own}.nodes()).merged().covers(nodes)
}

// communities returns the communities of all advertisements.
func (s advertisementSet) communities() (out []v1alpha1.Community) {
	for _, a := range s.all {
		out = append(out, a.communities...)
	}
	return unique(out)
}

// resultSpan holds the index ranges [start, end) in Result.Pools and Result.Peers that come from one load balancer.
type resultSpan struct{ pools, peers [2]int }

// restrictPoolsToOwnRouters sets spec.bgpPeers, so that the pools of one load balancer are not announced to the
// routers of another.
func (c *collector) restrictPoolsToOwnRouters(spans []resultSpan) {
	for _, s := range spans {
		var names []string
		for _, peer := range c.result.Peers[s.peers[0]:s.peers[1]] {
			names = append(names, peer.Name)
		}
		for i := s.pools[0]; i < s.pools[1] && len(names) < len(c.result.Peers) && len(names) <= maxPeers; i++ {
			if spec := &c.result.Pools[i].Spec; spec.BGPPeers == nil && slices.Contains(spec.Announce, v1alpha1.AnnounceBGP) {
				spec.BGPPeers = names
			}
		}
	}
}
