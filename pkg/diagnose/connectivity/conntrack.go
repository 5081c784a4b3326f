package connectivity

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const (
	// From these shares of its limit, in percent, the conntrack table is full, and nearly full.
	fullConntrack, nearlyFullConntrack = 98, 90
	// minHalfOpen half-open connections are no accident. Each of their clients must have two, which the forged
	// addresses of a SYN flood have not.
	minHalfOpen = 5
	// They break a port if they are more than one of brokenShare connections.
	brokenShare = 5
)

func (f Findings) conntrackAbove(percent int) bool {
	return f.ConntrackMax > 0 && 100*f.Conntrack >= percent*f.ConntrackMax
}

// nodesWithFullConntrack returns those of some nodes whose table of conntrack is full.
func (j *judge) nodesWithFullConntrack(nodes ...string) []string {
	return slices.DeleteFunc(nodes, func(node string) bool { return !j.Findings[node].conntrackAbove(fullConntrack) })
}

// conntrackSteps judges the conntrack tables of the nodes that were asked. A full one is broken if a probe through it
// has failed.
func (j *judge) conntrackSteps() (steps []Step) {
	for _, node := range slices.Sorted(maps.Keys(j.ports)) {
		found := j.Findings[node]
		if !found.conntrackAbove(nearlyFullConntrack) {
			continue
		}
		onPath := slices.Contains(j.serving, node)
		fails := j.fails(j.call) || j.fails(j.nodeCall())
		for _, t := range j.backends {
			onPath = onPath || t.node == node
			fails = fails || len(t.fails) > 0
		}
		s := j.newStep(stepConntrack, Warning, "%s: the conntrack table has %d of %d entries", node, found.Conntrack, found.ConntrackMax)
		if onPath && fails && found.conntrackAbove(fullConntrack) {
			s.State = Broken
		}
		steps = append(steps, s.because(reason.ConntrackFull.For(node)))
	}
	return steps
}

// flowtableSteps warns of flowtables on the nodes that were asked, if replies pass IPVS. The connections of a test are too short
// to be offloaded, so they prove nothing.
func (j *judge) flowtableSteps() []Step {
	if j.frontend.IsDelegated() || !isMasqueraded(j.frontend) {
		return nil
	}
	var nodes, names []string
	for _, node := range slices.Sorted(maps.Keys(j.ports)) {
		if found := j.Findings[node].Flowtables; len(found) > 0 {
			nodes = append(nodes, node)
			names = append(names, found...)
		}
	}
	if len(nodes) == 0 {
		return nil
	}
	s := j.newStep(stepFlowtable, Warning, "%s: another program has a flowtable", listNames(nodes))
	return []Step{s.because(reason.Flowtable.For(listNames(model.Distinct(names))))}
}

// unknownBackendsOf returns the addresses that have got connections, and that no EndpointSlice lists.
func (j *judge) unknownBackendsOf(port *PortFindings) (unknown []string) {
	if !isMasqueraded(j.frontend) || j.mayUseHostPort(port) {
		return nil // a backend may hand the VIP to a host port
	}
	if len(port.UnknownBackends) == 0 || len(port.Backends) == 0 || j.frontend.IsDelegated() && len(j.endpointSlices()) == 0 {
		return nil
	}
	owners := j.ownersByAddress()
	for _, addr := range port.UnknownBackends {
		if owners[addr].pod == "" {
			unknown = append(unknown, addr.String())
		}
	}
	slices.Sort(unknown)
	return unknown
}

// mayUseHostPort reports whether a port of a node is the only backend. If that is the holder's host port, conntrack shows its pod.
func (j *judge) mayUseHostPort(port *PortFindings) bool {
	backends := j.frontend.Backends
	if backends == nil || port.Active != 1 {
		return false
	}
	isNode := func(b Backend) bool { return j.isNodeAddress(b.Addr.Addr()) }
	listsNode := backends.Kind == v1alpha1.BackendStatic && slices.ContainsFunc(port.Backends, isNode)
	return backends.Kind == v1alpha1.BackendNodes || listsNode
}

// returnRouteSteps judges the half-open connections of real clients, as after asymmetric routing. They tell of
// clients in places from which the test cannot connect.
func (j *judge) returnRouteSteps() []Step {
	var nodes, clients []string
	var example netip.Addr
	stuck, completed := 0, 0
	for _, node := range slices.Sorted(maps.Keys(j.ports)) {
		port := j.ports[node]
		completed += port.Completed
		for _, client := range slices.SortedFunc(maps.Keys(port.HalfOpen), netip.Addr.Compare) {
			// The handshakes of the test pass even if their ACKs get lost, so other connections of this machine count.
			toldByCall := client == j.call.From && (j.fails(j.call) || j.call.check.Path != "" || !j.replyPastRouter(client).Found())
			if port.HalfOpen[client] < 2 || toldByCall || j.isNodeAddress(client) {
				continue
			}
			if stuck == 0 {
				example = client
			}
			stuck += port.HalfOpen[client]
			nodes = append(nodes, node)
			clients = append(clients, client.String())
		}
	}
	if stuck < minHalfOpen {
		return nil
	}
	nodes = slices.Compact(nodes)
	clients = model.Distinct(clients)
	s := j.newStep(stepReturnRoute, Warning, "%s: %d connections from %s were sent a SYN-ACK, but never completed the "+
		"handshake", listNames(nodes), stuck, listNames(clients))
	found, sure := j.whyHalfOpen(nodes, example)
	if sure && brokenShare*stuck > stuck+completed {
		s.State = Broken
	}
	return []Step{s.because(found)}
}

// whyHalfOpen says why a client of some nodes does not finish its handshakes, and whether there is evidence of a
// fault.
func (j *judge) whyHalfOpen(nodes []string, client netip.Addr) (found reason.Finding, sure bool) {
	saw := j.vipByNode[nodes[0]]
	route := j.describeRoute(nodes[0], client)
	served := slices.DeleteFunc(slices.Sorted(maps.Keys(j.ports)), func(node string) bool {
		return !slices.Contains(j.ports[node].Served, client)
	})
	pastRouter := j.replyPastRouter(client)
	switch back := saw.ReturnRoutes[client]; {
	case back.Problem != "":
		return reason.NoWayBack.For(nodes[0], client, back.Problem), true
	case j.leavesByAnotherLink(nodes[0], back):
		return reason.AsymmetricRoute.For(nodes[0], client, saw.Interface, back), true
	case len(saw.Routers) > 0 && back.Gateway.IsValid() && !slices.Contains(saw.Routers, back.Gateway.WithZone("").String()):
		return reason.OtherGateway.For(listNames(saw.Routers), client, route), true
	case len(served) > 0 && !slices.ContainsFunc(served, func(node string) bool { return slices.Contains(nodes, node) }):
		return reason.AnswersLost.For(listNames(nodes), "client "+client.String()+", unlike replies "+
			"from "+listNames(served), route), true
	case pastRouter.Found():
		return pastRouter, false
	}
	return reason.HalfOpen.For(listNames(nodes), client, route), false
}

// nodeWithoutReturnRoute returns a node that has got packets of a client and has no route to it, or "".
func (j *judge) nodeWithoutReturnRoute(client netip.Addr) string {
	for _, node := range nodesOf(j.flows(func(p nodeFlow) bool { return p.Client == client })) {
		if j.vipByNode[node].ReturnRoutes[client].Problem != "" {
			return node
		}
	}
	return ""
}

// describeRoute names the route from a node to a client, as the end of a sentence.
func (j *judge) describeRoute(node string, client netip.Addr) string {
	return j.vipByNode[node].ReturnRoutes[client].String()
}
