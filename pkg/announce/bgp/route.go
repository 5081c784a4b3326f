package bgp

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// Route is a route that the node announces, for one VIP or for a subnet of VIPs.
type Route struct {
	VIP netip.Addr
	// Bits is the prefix length of the subnet that begins at VIP. 0 means a host route for the VIP alone.
	Bits int
	// Rank is the priority of this node's route among the nodes that announce the same VIP. 0 is the best rank. Routers
	// send traffic only to the nodes with the lowest number.
	Rank int
	// Communities are the route's BGP communities, separated by commas, as in "64512:100,64512:1:100".
	Communities string
	// Only lists the addresses of the routers that receive the route, separated by commas. If it is empty, all do.
	Only string
}

func (r Route) prefix() netip.Prefix { return netip.PrefixFrom(r.VIP, cmp.Or(r.Bits, r.VIP.BitLen())) }

// IsForRouter reports whether a router receives the route.
func (r Route) IsForRouter(router netip.Addr) bool {
	return r.Only == "" || slices.Contains(strings.Split(r.Only, ","), router.String())
}

// setRoutes announces the given routes and withdraws all others. A route that cannot be announced is recorded in
// s.withheldRoutes. retag means that the set of routers may have changed, so routes that set Only are built again.
func (s *Speaker) setRoutes(routes []Route, retag bool) error {
	var hasHop4, hasHop6 bool
	for _, e := range s.exportSettings {
		hasHop4 = hasHop4 || e.nextHop4.IsValid()
		hasHop6 = hasHop6 || e.nextHop6.IsValid()
	}

	wanted := make(map[netip.Prefix]Route, len(routes))
	s.withheldRoutes = map[netip.Addr]error{}
	var changed, gone []*apiutil.Path
	for _, route := range routes {
		hasHop := hasHop6
		if route.VIP.Is4() {
			hasHop = hasHop4
		}
		if !hasHop {
			s.withheldRoutes[route.VIP] = errNoNextHop
			continue
		}

		needsNewTags := retag && route.Only != ""
		if s.routes[route.prefix()] != route || needsNewTags {
			path, err := route.toGoBGPPath(s.exportSettings)
			if err != nil {
				s.withheldRoutes[route.VIP] = err
				continue
			}
			changed = append(changed, path)
		}
		wanted[route.prefix()] = route
	}

	for prefix, route := range s.routes {
		if _, stays := wanted[prefix]; stays {
			continue
		}
		if path, err := route.toGoBGPPath(nil); err == nil { // cannot fail, because it succeeded when the route was announced
			gone = append(gone, path)
		}
	}

	// Announce new routes before withdrawing old ones, because a new route may be the replacement of old ones. For
	// example, the route for a whole subnet (an aggregate) replaces the host routes of the VIPs in it.
	if len(changed) > 0 {
		if _, err := s.server.AddPath(apiutil.AddPathRequest{Paths: changed}); err != nil {
			return fmt.Errorf("announce %d routes: %w", len(changed), err)
		}
	}
	if len(gone) > 0 {
		if err := s.server.DeletePath(apiutil.DeletePathRequest{Paths: gone}); err != nil {
			return fmt.Errorf("withdraw %d routes: %w", len(gone), err)
		}
	}

	s.routes = wanted
	if retag || len(changed)+len(gone) > 0 {
		s.countWantedRoutes()
	}
	return nil
}

func (s *Speaker) countWantedRoutes() {
	s.wantedRouteCounts = make(map[netip.Addr]routeCounts, len(s.exportSettings))
	for router := range s.exportSettings {
		count := routeCounts{}
		for _, route := range s.routes {
			if route.IsForRouter(router) {
				count.add(route.VIP.Is4(), 1)
			}
		}
		s.wantedRouteCounts[router] = count
	}
}

// Withheld returns the routes of the last call of Set that could not be announced, by VIP, each with the reason.
func (s *Speaker) Withheld() map[netip.Addr]error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.withheldRoutes
}

// errNoNextHop is the reason for withholding a route if the node has no address in the route's IP family.
var errNoNextHop = errors.New("the node has no address of the VIP's IP family to use as the next hop. " +
	"Add one to the interface that leads to the routers")

// toGoBGPPath converts the route to a gobgp path. The export policy reads the rank from its local preference, and the routers
// that must not receive it from its extended communities.
func (r Route) toGoBGPPath(exports map[netip.Addr]exportSettings) (*apiutil.Path, error) {
	nlri, err := bgp.NewIPAddrPrefix(r.prefix())
	if err != nil {
		return nil, fmt.Errorf("announce %s: %w", r.prefix(), err)
	}

	var next bgp.PathAttributeInterface
	family := bgp.RF_IPv4_UC
	if r.VIP.Is4() {
		next, err = bgp.NewPathAttributeNextHop(netip.IPv4Unspecified())
	} else {
		family = bgp.RF_IPv6_UC
		next, err = bgp.NewPathAttributeMpReachNLRI(family, []bgp.PathNLRI{{NLRI: nlri}}, netip.IPv6Unspecified())
	}
	if err != nil {
		return nil, fmt.Errorf("announce %s: %w", r.prefix(), err)
	}

	attributes := append(parseCommunities(r.Communities),
		bgp.NewPathAttributeOrigin(bgp.BGP_ORIGIN_ATTR_TYPE_IGP), next,
		bgp.NewPathAttributeLocalPref(uint32(baseLocalPref-min(r.Rank, maxRank))))

	var tags []bgp.ExtendedCommunityInterface
	for router, e := range exports {
		if !r.IsForRouter(router) {
			tags = append(tags, bgp.NewTwoOctetAsSpecificExtended(bgp.EC_SUBTYPE_ROUTE_TARGET, tagASN, e.excludeTag, true))
		}
	}
	if tags != nil {
		attributes = append(attributes, bgp.NewPathAttributeExtendedCommunities(tags))
	}

	return &apiutil.Path{Family: family, Nlri: nlri, Attrs: attributes}, nil
}

// parseCommunities parses a comma-separated list of standard and large communities into path attributes. It skips invalid
// items without an error, because the API server has already validated the list.
func parseCommunities(text string) (out []bgp.PathAttributeInterface) {
	var normal []uint32
	var large []*bgp.LargeCommunity
	for community := range strings.SplitSeq(text, ",") {
		var numbers []uint32
		for field := range strings.SplitSeq(community, ":") {
			number, err := strconv.ParseUint(field, 10, 32)
			if err != nil {
				numbers = nil
				break
			}
			numbers = append(numbers, uint32(number))
		}

		switch len(numbers) {
		case 2:
			normal = append(normal, numbers[0]<<16|numbers[1]&0xffff)
		case 3:
			large = append(large, bgp.NewLargeCommunity(numbers[0], numbers[1], numbers[2]))
		}
	}

	if normal != nil {
		out = append(out, bgp.NewPathAttributeCommunities(normal))
	}
	if large != nil {
		out = append(out, bgp.NewPathAttributeLargeCommunities(large))
	}
	return out
}
