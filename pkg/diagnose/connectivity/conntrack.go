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
	// The conntrack table counts as full if its size is at least fullConntrack percent of nf_conntrack_max, and as
	// nearly full if it is at least nearlyFullConntrack percent.
	fullConntrack, nearlyFullConntrack = 98, 90
	// minHalfOpen is the smallest number of half-open TCP connections that the test reports as a problem. Clients with
	// only one such connection are not counted, because a SYN flood uses each forged address once.
	minHalfOpen = 5
	// brokenShare separates a warning from a fault. Half-open connections can only make a step Broken if they are more
	// than 1/brokenShare of all connections.
	brokenShare = 5
)

func (f Findings) conntrackAbove(percent int) bool {
	return f.ConntrackMax > 0 && 100*f.Conntrack >= percent*f.ConntrackMax
}

// nodesWithFullConntrack returns the given nodes whose conntrack table is full.
func (j *judge) nodesWithFullConntrack(nodes ...string) []string {
	return slices.DeleteFunc(nodes, func(node string) bool { return !j.Findings[node].conntrackAbove(fullConntrack) })
}

// conntrackSteps warns about queried nodes whose conntrack table is nearly full. The step is Broken if the table is
// full, the node serves the VIP or runs a backend, and a connection of the test has failed.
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

// flowtableSteps warns if another program has an nftables flowtable on a queried node, because offloaded packets bypass
// IPVS. That matters only for masqueraded frontends, whose replies must go through IPVS. The test's own connections are
// too short to be offloaded, so their success does not rule out the problem.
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
	names = model.Distinct(names)
	return []Step{s.because(reason.ForFlowtables(names, listNames(names)))}
}

// unknownBackendsOf returns the addresses that received connections for the frontend according to conntrack, although
// they are neither planned backends nor pods in the Service's EndpointSlices.
func (j *judge) unknownBackendsOf(port *PortFindings) (unknown []string) {
	if !isMasqueraded(j.frontend) || j.mayUseHostPort(port) {
		return nil // a backend may legitimately DNAT the connection to the pod behind a hostPort
	}
	if len(port.UnknownBackends) == 0 || len(port.Backends) == 0 {
		return nil
	}
	if j.frontend.IsDelegated() && len(j.endpointSlices()) == 0 {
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

// mayUseHostPort reports whether the frontend's only backend is a port on a node, and so may be a pod's hostPort. For a
// hostPort on the node that holds the VIP, conntrack shows the pod's address instead of the node's. That pod must not
// be reported as an unknown backend.
func (j *judge) mayUseHostPort(port *PortFindings) bool {
	backends := j.frontend.Backends
	if backends == nil || port.Active != 1 {
		return false
	}
	isNode := func(b Backend) bool { return j.isNodeAddress(b.Addr.Addr()) }
	listsNode := backends.Kind == v1alpha1.BackendStatic && slices.ContainsFunc(port.Backends, isNode)
	return backends.Kind == v1alpha1.BackendNodes || listsNode
}

// returnRouteSteps reports real clients whose TCP connections stay half-open, which is typical of asymmetric routing.
// This reveals problems of clients in networks from which the test itself cannot connect.
func (j *judge) returnRouteSteps() []Step {
	var nodes, clients []string
	var example netip.Addr
	stuck, completed := 0, 0
	for _, node := range slices.Sorted(maps.Keys(j.ports)) {
		port := j.ports[node]
		completed += port.Completed
		for _, client := range slices.SortedFunc(maps.Keys(port.HalfOpen), netip.Addr.Compare) {
			// Skip the half-open connections of the machine that runs the test if the result of its test connections
			// (j.call) already shows whether they work. A successful test that made only TCP handshakes does not show
			// that, because connect succeeds even if a router drops the final ACK.
			toldByCall := false
			if client == j.call.From {
				toldByCall = j.fails(j.call) || j.call.check.Path != "" || !j.replyPastRouter(client).Found()
			}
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

// whyHalfOpen explains why a client does not complete its handshakes with the given nodes. sure is true if there is
// evidence of a fault, and false for a guess.
func (j *judge) whyHalfOpen(nodes []string, client netip.Addr) (found reason.Finding, sure bool) {
	saw := j.vipByNode[nodes[0]]
	route := j.describeRoute(nodes[0], client)
	served := slices.DeleteFunc(slices.Sorted(maps.Keys(j.ports)), func(node string) bool {
		return !slices.Contains(j.ports[node].Served, client)
	})
	pastRouter := j.replyPastRouter(client)
	asymmetric := j.asymmetricRoute(nodes[0], client)

	switch back := saw.ReturnRoutes[client]; {
	case back.Problem != "":
		return reason.NoWayBack.For(nodes[0], client, back.Problem), true
	case asymmetric.Found() && (client != j.call.From || !j.call.reached()):
		return asymmetric, true
	case len(saw.Routers) > 0 && back.Gateway.IsValid() && !slices.Contains(saw.Routers, back.Gateway.WithZone("").String()):
		return reason.OtherGateway.For(listNames(saw.Routers), client, route), true
	case len(served) > 0 && !slices.ContainsFunc(served, func(node string) bool { return slices.Contains(nodes, node) }):
		return j.whyRepliesLost(nodes, "client "+client.String()+", unlike replies from "+listNames(served), route), true
	case pastRouter.Found():
		return pastRouter, false
	}
	return reason.HalfOpen.For(listNames(nodes), client, route), false
}

// whyRepliesLost explains replies that leave the nodes and do not reach a client. Another forwarding mode cannot help a
// port that is already masqueraded.
func (j *judge) whyRepliesLost(nodes []string, who, route string) reason.Finding {
	found := reason.AnswersLost.For(listNames(nodes), who, route)
	if isMasqueraded(j.frontend) && j.frontend.Forwarding != v1alpha1.ForwardTransparent {
		return found.WithRemedy(reason.CheckReturnPath.For(listNames(nodes)))
	}
	return found
}

// nodeWithoutReturnRoute returns a node that received packets from a client but has no route back to it, or "".
func (j *judge) nodeWithoutReturnRoute(client netip.Addr) string {
	for _, node := range nodesOf(j.flows(func(p nodeFlow) bool { return p.Client == client })) {
		if j.vipByNode[node].ReturnRoutes[client].Problem != "" {
			return node
		}
	}
	return ""
}

// describeRoute returns the route from a node to a client as a suffix for a message, such as " (on eth0)".
func (j *judge) describeRoute(node string, client netip.Addr) string {
	return j.vipByNode[node].ReturnRoutes[client].String()
}
