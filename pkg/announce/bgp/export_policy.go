package bgp

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/osrg/gobgp/v4/api"
)

// gobgp stores one path for each route. An export policy derives each router's path from the stored path.
// The stored path has the route's rank as local preference, and no next hop. The stored path also has a tag
// for each router that must not get the route.

const (
	// preference is the local preference of a route without a rank (a default of all routers). Only
	// routers with the node's own AS number see the preference.
	preference = 100
	// maxRank is the worst rank that makes a difference.
	maxRank = 8
	// tagASN is the first half of a tag. Tags are extended communities that no router gets.
	tagASN = 1
)

// export is what the paths for one router have in common.
type export struct {
	tag uint32
	// hop4 and hop6 are the next hops. The unspecified address stands for the node's address in the
	// session. Without a next hop the router gets no routes of the family.
	hop4, hop6 netip.Addr
}

func (e export) hop(is4 bool) netip.Addr {
	if is4 {
		return e.hop4
	}
	return e.hop6
}

// hop chooses the next hop of a family for a router: an address that this router reaches.
func (n Node) hop(router netip.Addr, is4 bool) netip.Addr {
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
	case linkLocal: // a link without addresses; for IPv4 see RFC 8950
		return session
	}
	return own
}

// setExports sets the policies for the routers, and reports whether they changed.
func (s *Speaker) setExports(peers []Peer) (changed bool, err error) {
	wanted := make(map[netip.Addr]export, len(peers))
	for _, peer := range peers {
		tag := s.exports[peer.Router].tag
		if tag == 0 {
			s.lastTag++
			tag = s.lastTag
		}
		wanted[peer.Router] = export{tag, s.node.hop(peer.Router, true), s.node.hop(peer.Router, false)}
	}
	if maps.Equal(s.exports, wanted) {
		return false, nil
	}
	ctx := context.Background()
	if err := s.server.SetPolicies(ctx, policies(wanted)); err != nil {
		return false, fmt.Errorf("set the next hops for the routers: %w", err)
	}
	for router := range s.peers {
		if now, stays := wanted[router]; !stays || now == s.exports[router] {
			continue
		}
		if err := s.server.ResetPeer(ctx, &api.ResetPeerRequest{
			Address: router.String(), Soft: true, Direction: api.ResetPeerRequest_DIRECTION_OUT,
		}); err != nil {
			return false, fmt.Errorf("send new next hops to %s: %w", router, err)
		}
	}
	s.exports = wanted
	return true, nil
}

// The names of the policies.
const (
	importPolicy = "import"
	exportPolicy = "export"
)

// policies returns both policies. An import policy also applies to own routes, so these need a statement.
func policies(exports map[netip.Addr]export) *api.SetPoliciesRequest {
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
	// The AS path for a router of the node's own AS (iBGP) is empty, and so stays as it is.
	for rank := uint32(1); rank <= maxRank; rank++ {
		add(&api.Conditions{LocalPrefEq: &api.LocalPrefEq{Value: preference - rank}},
			&api.Actions{AsPrepend: &api.AsPrependAction{UseLeftMost: true, Repeat: rank}})
	}
	for router, e := range exports {
		to := set(api.DefinedType_DEFINED_TYPE_NEIGHBOR, router.String())
		tag := set(api.DefinedType_DEFINED_TYPE_EXT_COMMUNITY, fmt.Sprintf("rt:%d:%d", tagASN, e.tag))
		add(&api.Conditions{NeighborSet: to, ExtCommunitySet: tag}, reject)
		for _, is4 := range families {
			conditions := &api.Conditions{NeighborSet: to, AfiSafiIn: []*api.Family{familyOf(is4)}}
			switch hop := e.hop(is4); {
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

// assignPolicies lets only those routes in and out that a policy accepts.
func (s *Speaker) assignPolicies(ctx context.Context) error {
	if err := s.server.SetPolicies(ctx, policies(nil)); err != nil {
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
