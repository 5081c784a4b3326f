package bgp

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/osrg/gobgp/v4/api"
)

// Different routers may need different versions of a route. gobgp stores only one version (a "path"), and its export
// policy adapts that path for each router. The stored path has no next hop, and its local preference encodes the
// route's rank (its priority among the nodes). It also carries a tag (an extended community) for each router that must
// not receive the route.

const (
	// baseLocalPref is the BGP local preference of a route with rank 0, and the usual default of routers. Only iBGP
	// routers, which have the node's own AS number, see the local preference.
	baseLocalPref = 100
	// maxRank is the highest (worst) Route.Rank that is announced. Higher ranks are treated as maxRank.
	maxRank = 8
	// tagASN is the AS number in a tag. A tag is an extended community that marks a route as not meant for one router.
	// The export policy removes all tags before it sends a route.
	tagASN = 1
)

// exportSettings holds the export policy's settings for one router: the tag that withholds a route from it, and its next hops.
type exportSettings struct {
	excludeTag uint32
	// nextHop4 and nextHop6 are the next hops for IPv4 and IPv6 routes. The unspecified address means the node's local address
	// in the session. If a next hop is the zero Addr, the router receives no routes of that IP family.
	nextHop4, nextHop6 netip.Addr
}

func (e exportSettings) nextHop(is4 bool) netip.Addr {
	if is4 {
		return e.nextHop4
	}
	return e.nextHop6
}

// nextHop returns the next hop that a router receives for IPv4 or IPv6 routes: an address of the node that this router can
// reach. The unspecified address means the node's local address in the session.
func (n Node) nextHop(router netip.Addr, is4 bool) netip.Addr {
	near := n.Near[router]
	own := n.IPv6
	session := netip.IPv6Unspecified()
	if is4 {
		own, session = n.IPv4, netip.IPv4Unspecified()
	}

	linkLocal := router.Is6() && router.IsLinkLocalUnicast()
	switch i := slices.IndexFunc(near, func(a netip.Addr) bool { return a.Is4() == is4 }); {
	case router.Is4() == is4 && !linkLocal:
		return session
	case i >= 0:
		return near[i]
	case linkLocal:
		// The link has only link-local addresses, so use the session's address. IPv4 routes then have an IPv6 next hop
		// (RFC 8950).
		return session
	}
	return own
}

// updateExportPolicy updates gobgp's export policy for the given peers, and reports whether the policy changed.
func (s *Speaker) updateExportPolicy(peers []Peer) (changed bool, err error) {
	wanted := make(map[netip.Addr]exportSettings, len(peers))
	for _, peer := range peers {
		tag := s.exportSettings[peer.Router].excludeTag
		if tag == 0 {
			s.lastExcludeTag++
			tag = s.lastExcludeTag
		}
		wanted[peer.Router] = exportSettings{tag, s.node.nextHop(peer.Router, true), s.node.nextHop(peer.Router, false)}
	}

	if maps.Equal(s.exportSettings, wanted) {
		return false, nil
	}

	ctx := context.Background()
	if err := s.server.SetPolicies(ctx, buildPolicies(wanted)); err != nil {
		return false, fmt.Errorf("set the next hops for the routers: %w", err)
	}
	for router := range s.peers {
		if now, stays := wanted[router]; !stays || now == s.exportSettings[router] {
			continue
		}
		if err := s.server.ResetPeer(ctx, &api.ResetPeerRequest{
			Address: router.String(), Soft: true, Direction: api.ResetPeerRequest_DIRECTION_OUT,
		}); err != nil {
			return false, fmt.Errorf("send new next hops to %s: %w", router, err)
		}
	}

	s.exportSettings = wanted
	return true, nil
}

// The names of the policies.
const (
	importPolicy = "import"
	exportPolicy = "export"
)

// buildPolicies returns the import policy and the export policy. gobgp also applies the import policy to the node's own
// routes, so that policy needs a statement that accepts them.
func buildPolicies(exports map[netip.Addr]exportSettings) *api.SetPoliciesRequest {
	out := &api.Policy{Name: exportPolicy}
	add := func(conditions *api.Conditions, actions *api.Actions) {
		out.Statements = append(out.Statements, &api.Statement{
			Name: fmt.Sprint(exportPolicy, len(out.Statements)), Conditions: conditions, Actions: actions,
		})
	}
	accept := &api.Actions{RouteAction: api.RouteAction_ROUTE_ACTION_ACCEPT}
	reject := &api.Actions{RouteAction: api.RouteAction_ROUTE_ACTION_REJECT}

	var sets []*api.DefinedSet
	set := func(kind api.DefinedType, item string) *api.MatchSet {
		sets = append(sets, &api.DefinedSet{DefinedType: kind, Name: item, List: []string{item}})
		return &api.MatchSet{Type: api.MatchSet_TYPE_ANY, Name: item}
	}

	// Make routes with a worse (higher) rank less attractive to routers, by prepending the node's AS number to the AS
	// path rank times. This does not affect iBGP routers, because they receive an empty AS path.
	for rank := uint32(1); rank <= maxRank; rank++ {
		add(&api.Conditions{LocalPrefEq: &api.LocalPrefEq{Value: baseLocalPref - rank}},
			&api.Actions{AsPrepend: &api.AsPrependAction{UseLeftMost: true, Repeat: rank}})
	}

	for router, e := range exports {
		to := set(api.DefinedType_DEFINED_TYPE_NEIGHBOR, router.String())
		tag := set(api.DefinedType_DEFINED_TYPE_EXT_COMMUNITY, fmt.Sprintf("rt:%d:%d", tagASN, e.excludeTag))
		add(&api.Conditions{NeighborSet: to, ExtCommunitySet: tag}, reject)
		for _, is4 := range families {
			conditions := &api.Conditions{NeighborSet: to, AfiSafiIn: []*api.Family{familyOf(is4)}}
			switch hop := e.nextHop(is4); {
			case !hop.IsValid():
				add(conditions, reject)
			case !hop.IsUnspecified():
				add(conditions, &api.Actions{Nexthop: &api.NexthopAction{Address: hop.String()}})
			}
		}
		add(&api.Conditions{NeighborSet: to}, &api.Actions{
			RouteAction:  accept.RouteAction,
			ExtCommunity: &api.CommunityAction{Type: api.CommunityAction_TYPE_REPLACE},
		})
	}

	own := &api.Statement{
		Name: importPolicy, Actions: accept,
		Conditions: &api.Conditions{RouteType: api.Conditions_ROUTE_TYPE_LOCAL},
	}
	return &api.SetPoliciesRequest{
		DefinedSets: sets, Policies: []*api.Policy{{Name: importPolicy, Statements: []*api.Statement{own}}, out},
	}
}

// assignPolicies activates the import and export policies. Routes that a policy does not accept are rejected.
func (s *Speaker) assignPolicies(ctx context.Context) error {
	if err := s.server.SetPolicies(ctx, buildPolicies(nil)); err != nil {
		return err
	}
	for name, direction := range map[string]api.PolicyDirection{
		importPolicy: api.PolicyDirection_POLICY_DIRECTION_IMPORT,
		exportPolicy: api.PolicyDirection_POLICY_DIRECTION_EXPORT,
	} {
		if err := s.server.SetPolicyAssignment(ctx, &api.SetPolicyAssignmentRequest{
			Assignment: &api.PolicyAssignment{
				Name: "global", Direction: direction, Policies: []*api.Policy{{Name: name}},
				DefaultAction: api.RouteAction_ROUTE_ACTION_REJECT,
			},
		}); err != nil {
			return err
		}
	}
	return nil
}
