package bgp

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// Route is a VIP that the node announces.
type Route struct {
	VIP netip.Addr
	// Rank says how much worse than others the node is. Routers use the nodes with the lowest rank
	// alone.
	Rank int
	// Communities go with the route, separated by commas: "64512:100,64512:1:100".
	Communities string
}

// form is what all routes have in common.
type form struct {
	node Node
	// same4 and same6 say that all routers have the family. The next hop of a route of this family
	// is then the address from which the node opened the session. So each router gets an address
	// that it reaches.
	same4, same6 bool
	// asn lengthens the AS path of routes with a rank. It is 0 if all routers have the node's own AS
	// number: they would take the longer path for a loop, and look at the local preference instead.
	asn uint32
}

// preference is the local preference of a route without a rank (a default of all routers). Only
// routers with the node's own AS number see the preference.
const preference = 100

func (s *Speaker) formOf(peers []Peer) form {
	f := form{node: s.node, same4: true, same6: true}
	for _, peer := range peers {
		f.same4, f.same6 = f.same4 && peer.Router.Is4(), f.same6 && peer.Router.Is6()
		if f.asn == 0 && !s.log.internal(peer) {
			f.asn = peer.LocalASN
		}
	}
	return f
}

// setRoutes announces and withdraws routes. A route that cannot be announced is withheld.
func (s *Speaker) setRoutes(peers []Peer, routes []Route) error {
	form := s.formOf(peers)
	wanted := make(map[netip.Addr]Route, len(routes))
	s.withheld = map[netip.Addr]error{}
	var changed, gone []*apiutil.Path
	for _, route := range routes {
		if last, there := s.routes[route.VIP]; !there || last != route || s.form != form {
			path, err := form.path(route)
			if err != nil {
				s.withheld[route.VIP] = err
				continue
			}
			changed = append(changed, path)
		}
		wanted[route.VIP] = route
	}
	for vip, route := range s.routes {
		if _, stays := wanted[vip]; stays {
			continue
		}
		if path, err := s.form.path(route); err == nil { // as when the route was announced
			gone = append(gone, path)
		}
	}
	if len(gone) > 0 {
		if err := s.server.DeletePath(apiutil.DeletePathRequest{Paths: gone}); err != nil {
			return fmt.Errorf("withdraw %d routes: %w", len(gone), err)
		}
	}
	if len(changed) > 0 {
		if _, err := s.server.AddPath(apiutil.AddPathRequest{Paths: changed}); err != nil {
			return fmt.Errorf("announce %d routes: %w", len(changed), err)
		}
	}
	s.routes, s.form = wanted, form
	return nil
}

// Withheld returns the reason for each route of the last call of Set that is not announced.
func (s *Speaker) Withheld() map[netip.Addr]error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.withheld
}

// errNoNextHop is the reason for a route of a family in which the node has no address.
var errNoNextHop = errors.New("the node has no address of the VIP's family, to which routers could " +
	"send packets: add one to the interface that leads to the routers")

// path returns the route as a /32 or /128.
func (f form) path(route Route) (*apiutil.Path, error) {
	family, hop, same := bgp.RF_IPv4_UC, f.node.IPv4, f.same4
	if route.VIP.Is6() {
		family, hop, same = bgp.RF_IPv6_UC, f.node.IPv6, f.same6
	}
	switch {
	case same && route.VIP.Is4():
		hop = netip.IPv4Unspecified()
	case same:
		hop = netip.IPv6Unspecified()
	case !hop.IsValid():
		return nil, errNoNextHop
	}
	nlri, err := bgp.NewIPAddrPrefix(netip.PrefixFrom(route.VIP, route.VIP.BitLen()))
	if err != nil {
		return nil, fmt.Errorf("announce %s: %w", route.VIP, err)
	}
	var next bgp.PathAttributeInterface
	if route.VIP.Is4() {
		next, err = bgp.NewPathAttributeNextHop(hop)
	} else {
		next, err = bgp.NewPathAttributeMpReachNLRI(family, []bgp.PathNLRI{{NLRI: nlri}}, hop)
	}
	if err != nil {
		return nil, fmt.Errorf("announce %s by next hop %s: %w", route.VIP, hop, err)
	}
	attributes := []bgp.PathAttributeInterface{
		bgp.NewPathAttributeOrigin(bgp.BGP_ORIGIN_ATTR_TYPE_IGP), next,
		bgp.NewPathAttributeLocalPref(uint32(preference - route.Rank)),
	}
	if route.Rank > 0 && f.asn != 0 {
		path := slices.Repeat([]uint32{f.asn}, route.Rank)
		attributes = append(attributes, bgp.NewPathAttributeAsPath([]bgp.AsPathParamInterface{
			bgp.NewAs4PathParam(bgp.BGP_ASPATH_ATTR_TYPE_SEQ, path),
		}))
	}
	return &apiutil.Path{
		Family: family, Nlri: nlri, Attrs: append(attributes, communities(route.Communities)...),
	}, nil
}

// communities returns the attributes for communities. Anything else in the text is left out: the
// API server accepts only communities.
func communities(text string) (out []bgp.PathAttributeInterface) {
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
