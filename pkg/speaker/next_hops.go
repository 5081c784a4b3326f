package speaker

import (
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/speaker/peers"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

// A node that does not serve a VIP gets a host route to a neighbour that does. The neighbour answers directly. Without
// the route a stateful gateway would see only the requests, and drop the connection (asymmetric routing).

// nextHops plans these routes.
type nextHops struct {
	config  Config
	routing *routing.Announcer
	nextHopInput

	// roster has the nodes on the roster while this speaker rests, and planner finds the announcers among them.
	roster  []plan.NodeInfo
	planner plan.Planner
	// chosen has the results of one reconcile. Many VIPs share a candidacy.
	chosen map[nextHopKey]plan.Neighbour
	// pinged has the chosen announcers, and the dead ones that would come before them.
	pinged map[string]bool
}

// nextHopInput is what a reconcile knows about the nodes.
type nextHopInput struct {
	nodes      *nodes
	peers      *peers.Table
	role       electionRole
	interfaces []model.Interface
}

type nextHopKey struct {
	candidacy *plan.Candidacy
	ipv4      bool
}

// plan returns the routes to VIPs of other nodes, sorted by the names of the VIPs.
func (h *nextHops) plan(t *table, in nextHopInput) (hops []model.NextHop) {
	h.nextHopInput = in
	h.chosen = map[nextHopKey]plan.Neighbour{}
	h.pinged = map[string]bool{}
	var rows []*row
	for _, r := range t.all() {
		if h.needsNextHop(r) {
			rows = append(rows, r)
		}
	}
	for i, candidacy := range h.candidaciesOf(rows) {
		r := rows[i]
		var via plan.Neighbour
		if r.isHeldBehindGateway() {
			via = h.holderAsNeighbour(r)
		} else {
			via = h.announcerAsNeighbour(nextHopKey{candidacy, r.addr.Is4()})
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
func (h *nextHops) needsNextHop(r *row) bool {
	if r.vip == nil {
		return false
	}
	// Speakers without BGP, as with an isolated datapath, would send the packets to each other.
	hasAnnouncers := r.vip.Spec.ByBGP() && h.routing.Enabled()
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
	_, notOnLink := plan.Interface(h.interfaces, r.addr, nil)
	return notOnLink != nil
}

// candidaciesOf returns the candidacy of each row. A resting speaker knows only the roster, which has all announcers.
func (h *nextHops) candidaciesOf(rows []*row) []*plan.Candidacy {
	candidacies := make([]*plan.Candidacy, len(rows))
	vips := make([]*v1alpha1.VIP, len(rows))
	for i, r := range rows {
		candidacies[i], vips[i] = r.candidacy, r.vip
	}
	if h.nodes.changed {
		h.roster = nil
	}
	if !h.role.resting || len(rows) == 0 {
		return candidacies
	}
	if h.roster == nil {
		h.roster = h.nodesOnRoster()
	}
	return h.planner.Candidates(vips, h.roster, h.config.Cluster.EndpointSlices)
}

// nodesOnRoster returns the other nodes that are on the roster and whose speakers live.
func (h *nextHops) nodesOnRoster() (nodes []plan.NodeInfo) {
	for _, node := range h.nodes.all {
		lives := h.nodes.peers.Find(node.Name).Alive
		if lives && node.Name != h.config.Node && h.role.roster.Includes(node.Name) {
			node.Interfaces = []model.Interface{} // nil would mean no speaker
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// announcerAsNeighbour chooses a living announcer on a link to the routers. The node's source IP is then the same as
// towards its gateway. Announcers on other links answer through the routers, and need no route.
func (h *nextHops) announcerAsNeighbour(key nextHopKey) plan.Neighbour {
	if via, known := h.chosen[key]; known || key.candidacy == nil {
		return via
	}
	uplinks := h.routing.Uplinks(h.interfaces)
	h.chosen[key] = plan.Neighbour{}
	for _, node := range key.candidacy.PreferredAnnouncers(h.config.Node) {
		via, found := h.neighbour(uplinks, node, key.ipv4)
		if !found {
			continue
		}
		h.pinged[node] = true
		if !h.peers.Find(node).Dead() {
			h.chosen[key] = via
			break
		}
	}
	return h.chosen[key]
}

// holderAsNeighbour returns the holder of a VIP, if it is on a link of this node.
func (h *nextHops) holderAsNeighbour(r *row) plan.Neighbour {
	holder := append(h.config.Elector.Holders(r.vip.Name), "")[0]
	if latest := h.config.Cluster.VIP(r.vip.Name); latest != nil && h.role.resting { // a resting speaker has no Leases
		holder = latest.Status.Node
	}
	via, _ := h.neighbour(h.interfaces, holder, r.addr.Is4())
	return via
}

// neighbour finds another node on some interfaces.
func (h *nextHops) neighbour(interfaces []model.Interface, node string, ipv4 bool) (plan.Neighbour, bool) {
	at, known := plan.FindNode(h.nodes.all, node)
	if !known || node == h.config.Node {
		return plan.Neighbour{}, false
	}
	return plan.NeighbourOn(interfaces, &h.nodes.all[at], ipv4)
}
