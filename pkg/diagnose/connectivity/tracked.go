package connectivity

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model/reason"
)

const (
	// From these shares of its limit, in percent, a table of conntrack is full, and nearly full.
	fullConntrack, crowdedConntrack = 98, 90
	// leastHalfOpen connections are no accident. Each of their clients must have two, unlike forged addresses.
	leastHalfOpen = 5
	// They break a port if they are more than one of brokenShare connections.
	brokenShare = 5
)

func (f Findings) conntrackAbove(percent int) bool {
	return f.ConntrackMax > 0 && 100*f.Conntrack >= percent*f.ConntrackMax
}

// fullNodes returns those of some nodes whose table of conntrack is full.
func (j *judge) fullNodes(nodes ...string) []string {
	return slices.DeleteFunc(nodes, func(node string) bool { return !j.Findings[node].conntrackAbove(fullConntrack) })
}

// conntrack judges the tables of the nodes that were asked. A full one is broken if a try through it has failed.
func (j *judge) conntrack() (steps []Step) {
	for _, node := range slices.Sorted(maps.Keys(j.ports)) {
		found := j.Findings[node]
		if !found.conntrackAbove(crowdedConntrack) {
			continue
		}
		onTheWay, fails := slices.Contains(j.serving, node), j.fails(j.call) || j.fails(j.nodeCall())
		for _, t := range j.tried {
			onTheWay, fails = onTheWay || t.node == node, fails || len(t.fails) > 0
		}
		s := step(stepConntrack, Warning, "%s: the table has %d of %d entries", node, found.Conntrack, found.ConntrackMax)
		if onTheWay && fails && found.conntrackAbove(fullConntrack) {
			s.State = Broken
		}
		steps = append(steps, s.because(reason.ConntrackFull.For(node)))
	}
	return steps
}

// straysOf returns the addresses that have got connections, and that no EndpointSlice lists.
func (j *judge) straysOf(port *PortFindings) (strays []string) {
	if !isMasqueraded(j.frontend) {
		return nil // a backend may hand the VIP to a host port
	}
	if len(port.Strays) == 0 || len(port.Backends) == 0 || j.frontend.IsDelegated() && len(j.slices()) == 0 {
		return nil
	}
	owners := j.owners()
	for _, addr := range port.Strays {
		if owners[addr].pod == "" {
			strays = append(strays, addr.String())
		}
	}
	slices.Sort(strays)
	return strays
}

// waysBack judges the connections of real clients that have got an answer and do not go on. They tell of clients
// in places from which the test cannot connect.
func (j *judge) waysBack() []Step {
	var nodes, clients []string
	var example netip.Addr
	stuck, completed := 0, 0
	for _, node := range slices.Sorted(maps.Keys(j.ports)) {
		port := j.ports[node]
		completed += port.Completed
		for _, client := range slices.SortedFunc(maps.Keys(port.HalfOpen), netip.Addr.Compare) {
			if port.HalfOpen[client] < 2 || client == j.call.From || j.isOfNode(client) {
				continue
			}
			if stuck == 0 {
				example = client
			}
			stuck, nodes, clients = stuck+port.HalfOpen[client], append(nodes, node), append(clients, client.String())
		}
	}
	if stuck < leastHalfOpen {
		return nil
	}
	nodes, clients = slices.Compact(nodes), slices.Compact(slices.Sorted(slices.Values(clients)))
	s := step(stepWayBack, Warning, "%s: %d connections of %s have got an answer, and do not acknowledge it", list(nodes), stuck, list(clients))
	found, sure := j.whyHalfOpen(nodes, example)
	if sure && brokenShare*stuck > stuck+completed {
		s.State = Broken
	}
	return []Step{s.because(found)}
}

// whyHalfOpen says why a client of some nodes does not go on, and whether there is evidence of a fault.
func (j *judge) whyHalfOpen(nodes []string, client netip.Addr) (found reason.Finding, sure bool) {
	saw, way := j.saw[nodes[0]], j.wayBack(nodes[0], client)
	served := slices.DeleteFunc(slices.Sorted(maps.Keys(j.ports)), func(node string) bool {
		return !slices.Contains(j.ports[node].Served, client)
	})
	switch back := saw.WaysBack[client]; {
	case back.Problem != "":
		return reason.NoWayBack.For(nodes[0], client, back.Problem), true
	case len(saw.Routers) > 0 && back.Gateway.IsValid() && !slices.Contains(saw.Routers, back.Gateway.WithZone("").String()):
		return reason.OtherGateway.For(list(saw.Routers), client, way), true
	case len(served) > 0 && !slices.ContainsFunc(served, func(node string) bool { return slices.Contains(nodes, node) }):
		return reason.AnswersLost.For(list(nodes), "the client "+client.String()+", unlike those of "+list(served), way), true
	}
	return reason.HalfOpen.For(list(nodes), client, way), false
}

// withoutWayBack returns a node that has got packets of a client and has no route to it, or "".
func (j *judge) withoutWayBack(client netip.Addr) string {
	for _, node := range nodesOf(j.passages(func(p passed) bool { return p.Client == client })) {
		if j.saw[node].WaysBack[client].Problem != "" {
			return node
		}
	}
	return ""
}

// wayBack names the route from a node to a client, as the end of a sentence.
func (j *judge) wayBack(node string, client netip.Addr) string {
	switch back := j.saw[node].WaysBack[client]; {
	case back.Gateway.IsValid():
		return fmt.Sprintf(" (by gateway %s on %s)", back.Gateway, back.Link)
	case back.Link != "":
		return fmt.Sprintf(" (on %s)", back.Link)
	}
	return ""
}
