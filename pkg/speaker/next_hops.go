package speaker

import (
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// A node that does not serve a VIP gets a host route to a neighbour that does. The neighbour answers directly. Without
// the route a stateful gateway would see only the requests, and drop the connection (asymmetric routing).

// nextHops is the state of planNextHops.
type nextHops struct {
	// roster has the nodes on the roster while this speaker rests, and planner finds the announcers among them.
	roster  []plan.NodeInfo
	planner plan.Planner
	// chosen has the results of one reconcile. Many VIPs share a candidacy.
	chosen map[nextHopKey]plan.Neighbour
	// pinged has the chosen announcers, and the dead ones that would come before them.
	pinged map[string]bool
}

type nextHopKey struct {
	candidacy *plan.Candidacy
	ipv4      bool
}

// planNextHops returns the routes to VIPs of other nodes, sorted by the names of the VIPs.
func (s *Speaker) planNextHops() (hops []model.NextHop) {
	s.nextHops.chosen = map[nextHopKey]plan.Neighbour{}
	s.nextHops.pinged = map[string]bool{}
	var rows []*row
	for _, r := range s.table.all() {
		if s.needsNextHop(r) {
			rows = append(rows, r)
		}
	}
	for i, candidacy := range s.candidaciesOf(rows) {
		r := rows[i]
		var via plan.Neighbour
		if r.isHeldBehindGateway() {
			via = s.holderAsNeighbour(r)
		} else {
			via = s.announcerAsNeighbour(nextHopKey{candidacy, r.addr.Is4()})
		}
		if via.Addr.IsValid() {
			hops = append(hops, model.NextHop{VIP: r.addr, Via: via.Addr, Interface: via.Interface})
		}
	}
	return hops
}

// isHeldBehindGateway reports whether a VIP has a holder and its own gateway.
func (r *row) isHeldBehindGateway() bool { return r.hasGateway() && r.vip.Spec.OnLAN() }

// needsNextHop reports whether a VIP has a gateway or BGP, and neither this node nor ARP and NDP lead to it.
func (s *Speaker) needsNextHop(r *row) bool {
	if r.vip == nil {
		return false
	}
	// Speakers without BGP, as with an isolated datapath, would send the packets to each other.
	hasAnnouncers := r.vip.Spec.ByBGP() && s.routing.Enabled()
	if !hasAnnouncers && !r.isHeldBehindGateway() {
		return false
	}
	servesItself := r.held || r.route.Served || r.route.Wanted
	if r.planned().State == nil || servesItself || r.routeDenied {
		return false
	}
	if !r.vip.Spec.OnLAN() {
		return true
	}
	_, notOnLink := plan.Interface(s.interfaces, r.addr, nil)
	return notOnLink != nil
}

// candidaciesOf returns the candidacy of each row. A resting speaker knows only the roster, which has all announcers.
func (s *Speaker) candidaciesOf(rows []*row) []*plan.Candidacy {
	candidacies := make([]*plan.Candidacy, len(rows))
	vips := make([]*v1alpha1.VIP, len(rows))
	for i, r := range rows {
		candidacies[i], vips[i] = r.candidacy, r.vip
	}
	h := &s.nextHops
	if s.nodes.changed {
		h.roster = nil
	}
	if !s.role.resting || len(rows) == 0 {
		return candidacies
	}
	if h.roster == nil {
		h.roster = s.nodesOnRoster()
	}
	return h.planner.Candidates(vips, h.roster, s.cluster.EndpointSlices)
}

// nodesOnRoster returns the other nodes that are on the roster and whose speakers live.
func (s *Speaker) nodesOnRoster() (nodes []plan.NodeInfo) {
	for _, node := range s.nodes.all {
		lives := s.nodes.peers.Find(node.Name).Alive
		if lives && node.Name != s.config.Node && s.role.roster.Includes(node.Name) {
			node.Interfaces = []model.Interface{} // nil would mean no speaker
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// announcerAsNeighbour chooses a living announcer on a link to the routers. The node's source IP is then the same as
// towards its gateway. Announcers on other links answer through the routers, and need no route.
func (s *Speaker) announcerAsNeighbour(key nextHopKey) plan.Neighbour {
	h := &s.nextHops
	if via, known := h.chosen[key]; known || key.candidacy == nil {
		return via
	}
	uplinks := s.routing.Uplinks(s.interfaces)
	h.chosen[key] = plan.Neighbour{}
	for _, node := range key.candidacy.PreferredAnnouncers(s.config.Node) {
		via, found := s.neighbour(uplinks, node, key.ipv4)
		if !found {
			continue
		}
		h.pinged[node] = true
		if !s.peers.Find(node).Dead() {
			h.chosen[key] = via
			break
		}
	}
	return h.chosen[key]
}

// holderAsNeighbour returns the holder of a VIP, if it is on a link of this node.
func (s *Speaker) holderAsNeighbour(r *row) plan.Neighbour {
	holder := append(s.elector.Holders(r.vip.Name), "")[0]
	if latest := s.cluster.VIP(r.vip.Name); latest != nil && s.role.resting { // a resting speaker has no Leases
		holder = latest.Status.Node
	}
	via, _ := s.neighbour(s.interfaces, holder, r.addr.Is4())
	return via
}

// neighbour finds another node on some interfaces.
func (s *Speaker) neighbour(interfaces []model.Interface, node string, ipv4 bool) (plan.Neighbour, bool) {
	at, known := findNode(s.nodes.all, node)
	if !known || node == s.config.Node {
		return plan.Neighbour{}, false
	}
	return plan.NeighbourOn(interfaces, &s.nodes.all[at], ipv4)
}
