package connectivity

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

const stepGateway = "gateway"

// remoteClient returns a documentation address (RFC 5737, RFC 3849) that represents a client outside the node's
// subnets. It is only used for route lookups, and no packet is sent to it.
func remoteClient(vip netip.Addr) netip.Addr {
	if vip.Is4() {
		return netip.MustParseAddr("203.0.113.251")
	}
	return netip.MustParseAddr("2001:db8:ffff:ffff::fb")
}

// gatewaySteps checks, on each node that serves the VIP, which route the node uses for replies to clients outside its
// own subnets.
func (j *judge) gatewaySteps() []Step {
	if j.VIP.Spec.Gateway != "" {
		return j.stepsPerNode(stepGateway, j.ownGatewayStep)
	}
	for _, node := range j.serving {
		switch saw := j.vipByNode[node]; {
		case saw.RemoteRoute.Problem != "":
			s := j.newStep(stepGateway, Warning, "%s: there is no route to remote clients", node)
			return []Step{s.because(reason.NoDefaultRoute.For(node, saw.RemoteRoute.Problem))}
		case j.leavesByAnotherLink(node, saw.RemoteRoute):
			s := j.newStep(stepGateway, Warning, "%s: the VIP is on %s, but replies to remote clients leave through "+
				"%s", node, saw.Interface,
				saw.RemoteRoute.Link)
			return []Step{s.because(reason.AsymmetricRoute.For(node, "remote clients", saw.Interface, saw.RemoteRoute))}
		}
	}
	return nil
}

// ownGatewayStep checks that a node sends replies to remote clients through the VIP's spec.gateway.
func (j *judge) ownGatewayStep(node string, _ *PortFindings) Step {
	gateway := j.VIP.Spec.Gateway
	want, _, _ := gateway.Parse() // the API server has validated the gateway
	route := j.vipByNode[node].RemoteRoute
	switch {
	case slices.Contains(j.Speakers[node].UnreachableGateways, string(gateway)):
		found := reason.GatewayUnreachable.For(gateway)
		return j.newStep("", Broken, "gateway %s does not answer ARP or NDP", gateway).becauseOn(node, found)
	case j.Speakers[node].Isolated || route == ReturnRoute{}:
		return j.newStep("", Untried, "the route that replies take is unknown")
	case route.Gateway != want.WithZone(""):
		return j.newStep("", Broken, "replies to remote clients take a different "+
			"route%s", route).because(reason.GatewayNotUsed.For(node, gateway))
	}
	return j.newStep("", OK, "replies to remote clients leave through %s on %s", route.Gateway, route.Link)
}

// leavesByAnotherLink reports whether a route uses a gateway on a different interface than the one on which the node
// has the VIP. Replies then leave by another path than the requests came.
func (j *judge) leavesByAnotherLink(node string, route ReturnRoute) bool {
	saw := j.vipByNode[node]
	if j.VIP.Spec.Gateway != "" || !j.VIP.Spec.OnLAN() {
		return false
	}
	return saw.Interface != "" && route.Gateway.IsValid() && route.Link != saw.Interface
}

// asymmetricRouteTo returns a finding if a serving node routes its replies to a client through a different interface
// than the VIP's, and otherwise the zero value.
func (j *judge) asymmetricRouteTo(client netip.Addr) reason.Finding {
	for _, node := range j.serving {
		// A route without a gateway is normal for a client on another link of the node. It explains nothing unless the
		// client's packets have arrived.
		isSuspect := j.vipByNode[node].ReturnRoutes[client].Gateway.IsValid() || j.hasArrived(client)
		if found := j.asymmetricRoute(node, client); found.Found() && isSuspect {
			return found
		}
	}
	return reason.Finding{}
}

// asymmetricRoute returns a finding if a node's route to a client does not use the interface of a Layer 2 VIP.
func (j *judge) asymmetricRoute(node string, client netip.Addr) reason.Finding {
	saw := j.vipByNode[node]
	back := saw.ReturnRoutes[client]
	if !j.VIP.Spec.OnLAN() || saw.Interface == "" || slices.Contains([]string{"", "lo", saw.Interface}, back.Link) {
		return reason.Finding{}
	}
	found := reason.AsymmetricRoute.For(node, client, saw.Interface, back)
	switch {
	case saw.Network.Contains(client):
		return found.WithRemedy(reason.CorrectLocalRoute.For(node, client, saw.Interface))
	case j.VIP.Spec.Gateway != "":
		return reason.Finding{} // ownGatewayStep judges the routes of such a VIP
	case back.Gateway.IsValid():
		return found
	case j.isNodeAddress(client):
		return reason.Finding{}
	}
	return found.WithRemedy(reason.CorrectDirectRoute.For(node, client, back.Link))
}

// replyPastRouter returns a finding if a client's requests pass a router but the replies do not. That happens if the
// client is on a serving node's link, and the VIP is outside that link's subnet. A stateful router then sees only one
// direction of each connection, and may drop it.
func (j *judge) replyPastRouter(client netip.Addr) reason.Finding {
	if client == j.addr || j.isNodeAddress(client) {
		return reason.Finding{}
	}

	family := "ip6"
	if j.addr.Is4() {
		family = "ip"
	}

	for _, node := range j.serving {
		saw := j.vipByNode[node]
		back := saw.ReturnRoutes[client]
		isNeighbour := back.Link != "" && back.Link != "lo" && !back.Gateway.IsValid()
		sharesNetwork := saw.Network.IsValid() && saw.Interface == back.Link
		if isNeighbour && !sharesNetwork {
			found := reason.RouterSeesOneDirection.For(client, node, back.Link, family, j.addr)
			if vipinfo.HasAllPortsOpen(j.VIP) {
				ports, _, _ := strings.Cut(j.frontend.Ports(), "/")
				return found.WithRemedy(reason.AllowPortOnRouter.For(family, j.addr, ports))
			}
			return found
		}
	}
	return reason.Finding{}
}
