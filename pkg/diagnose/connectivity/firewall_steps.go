package connectivity

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// nodeFlow is a TracedFlow with the node that has traced it.
type nodeFlow struct {
	TracedFlow
	node string
}

// flows returns the traced flows of the frontend that match, sorted by node.
func (j *judge) flows(matches func(nodeFlow) bool) (found []nodeFlow) {
	for _, node := range slices.Sorted(maps.Keys(j.ports)) {
		for _, p := range slices.Concat(j.ports[node].Traces, j.ports[node].DroppedClients) {
			if matches(nodeFlow{p, node}) {
				found = append(found, nodeFlow{p, node})
			}
		}
	}
	return found
}

// isAt reports whether the flow was traced on the given node at the given stage.
func (p nodeFlow) isAt(node string, stage model.Stage) bool {
	return p.node == node && p.Stage == stage
}

func (p TracedFlow) isForeignDrop() bool { return p.Stage == model.StageDropped && p.Rule.Own == "" }

func (p nodeFlow) chain() string {
	return fmt.Sprintf("table %s %s, chain %s", p.Rule.Family, p.Rule.Table, p.Rule.Chain)
}

func nodesOf(flows []nodeFlow) []string {
	return model.Distinct(model.Map(flows, func(p nodeFlow) string { return p.node }))
}

// firewallSteps returns a step for each node on which a firewall rule dropped packets during the packet trace. If none
// of these steps is Broken, it also evaluates the nodes' rules to predict what they do with other packets. Drops on the
// way to a broken backend are left out, because the step of that backend reports them.
func (j *judge) firewallSteps(backendBroken bool) (steps []Step) {
	if backendBroken && len(j.backends) == 0 {
		// kube-proxy rejects connections to a Service without endpoints. Do not report that rule as a firewall.
		return nil
	}

	reported := map[string]bool{}
	for _, state := range []State{Broken, Warning} {
		for _, p := range j.flows(func(p nodeFlow) bool { return p.isForeignDrop() && j.stateOfDrop(p) == state }) {
			if !reported[p.node] && (!backendBroken || j.backendAt(p.Server) == nil) {
				reported[p.node] = true
				steps = append(steps, j.dropStep(p, state))
			}
		}
	}
	if anyBroken(steps) {
		return steps
	}

	read := j.stepsPerNode(stepFirewall, j.firewallRulesStep)
	if len(steps) > 0 {
		read = slices.DeleteFunc(read, func(s Step) bool { return s.State != Broken })
	}
	return append(steps, read...)
}

// dropStep returns the step for a flow whose packets a firewall dropped during the packet trace. If the step is only a
// warning, it also lists the other clients that the node drops, and says that the client may be blocked on purpose.
func (j *judge) dropStep(p nodeFlow, state State) Step {
	s := j.newStep(stepFirewall, state, "%s: %s drops %s", p.node, p.chain(), j.describePackets(p)).because(j.whyDropped(p))
	if state != Warning || j.isNodeAddress(p.Client) {
		return s
	}
	others := slices.DeleteFunc(j.ports[p.node].droppedAddresses(), func(client string) bool { return client == p.Client.String() })
	if len(others) > 0 {
		s.Seen += j.Wording.Sprintf("; the {node} also drops %s", listNames(others))
	}
	s.Remedy = "unless that client is blocked on purpose, " + s.Remedy
	return s
}

// droppedAddresses returns the real clients whose packets were dropped, sorted.
func (p *PortFindings) droppedAddresses() []string {
	return model.Distinct(model.Map(p.DroppedClients, func(flow TracedFlow) string { return flow.Client.String() }))
}

// stateOfDrop returns the state to report for a flow whose packets a firewall dropped, depending on how the drop
// affects clients. The result is OK if no client takes that path, or if the step of a backend already reports the drop.
func (j *judge) stateOfDrop(p nodeFlow) State {
	backend := j.backendAt(p.Server)
	node := j.nodeCall()
	failsDespitePath := j.fails(j.call) && !j.call.NoPathToNodes

	switch {
	case backend != nil && len(backend.fails) > 0 && !backend.byTunnel(), backend != nil && j.isProbeOfNextHolder(p):
		return OK
	case p.Client == j.call.From && j.callerFails():
		return Broken
	case p.Client == node.From && j.fails(node) && !j.nodeMayBeExcluded():
		return j.brokenUnlessCallerPasses()
	case backend != nil && !j.keepsSourceIP() && failsDespitePath:
		return Broken
	case p.Client == j.call.From, j.isNodeAddress(p.Client), j.isEgressDrop(p):
		return OK
	case backend != nil && !j.isBanAfterDNAT(p, backend):
		return OK
	case j.callerFails() && !j.hasArrived(j.call.From):
		// The connections of the machine that runs the test fail, and no packet with its source IP has arrived. The
		// dropped client may therefore be that same machine, seen through NAT.
		return Broken
	}
	return Warning
}

// isBanAfterDNAT reports whether a firewall dropped a real client of the VIP after DNAT, on the way to a backend. Drops
// on the backend's own node do not count if a NetworkPolicy may select the backend, because such a policy blocks
// clients on purpose.
func (j *judge) isBanAfterDNAT(p nodeFlow, backend *probedBackend) bool {
	policyMaySelect := len(j.policies.names) > 0 || j.policies.unread
	return slices.Contains(j.ports[p.node].DroppedClients, p.TracedFlow) && (backend.node != p.node || !policyMaySelect)
}

// isProbeOfNextHolder reports whether a dropped flow is a probe sent directly to a backend by the node that would hold
// the VIP after a failover. That node also connects to the VIP as a test client, and both kinds of connection can look
// the same in a trace. So the result is false if the flow may be one of the node's failed connections to the VIP,
// unless the connections of the machine that runs the test fail too.
func (j *judge) isProbeOfNextHolder(p nodeFlow) bool {
	if slices.Contains(j.serving, j.Client) {
		return false
	}
	mayBeFailedCall := p.Client == j.nodeCall().From && j.fails(j.nodeCall())
	if mayBeFailedCall && !j.callerFails() {
		return false
	}
	return j.hasLeft(j.Client, p) && p.node != j.Client
}

func (j *judge) isNodeAddress(addr netip.Addr) bool {
	for _, info := range j.Speakers {
		if slices.Contains(info.Addresses, addr) {
			return true
		}
	}
	return addr == j.nodeCall().From
}

// isClientOfVIP reports whether an address belongs to a client, and not to a node that forwards or probes.
func (j *judge) isClientOfVIP(addr netip.Addr) bool {
	if j.isNodeAddress(addr) || slices.Contains(j.sourceIPsOfNodes(), addr) {
		return false
	}
	return addr == j.call.From || len(j.flows(func(p nodeFlow) bool { return p.Client == addr && p.Server.Addr() == j.addr })) > 0
}

// describePackets names the packets of a flow, as in "packets of 192.0.2.7 to the VIP".
func (j *judge) describePackets(p nodeFlow) string {
	server := "the VIP"
	if backend := j.backendAt(p.Server); backend != nil {
		server = backend.shortName()
	}
	if p.Reply {
		return fmt.Sprintf("replies from %s to %s", server, p.Client)
	}
	return fmt.Sprintf("packets from %s to %s", p.Client, server)
}

// whyDropped returns the cause and the remedy of a drop.
func (j *judge) whyDropped(p nodeFlow) reason.Finding {
	backend := j.backendAt(p.Server)
	port := j.ports[p.node]
	isIngressToPod := backend != nil && backend.node == p.node && !p.Reply
	if isIngressToPod && len(j.policies.names) > 0 {
		return reason.PolicyDrops.For(p.node, j.describePackets(p), j.policies.describe("the pod"), j.ingressRemedy(p.Client.String(), j.isClientOfVIP(p.Client)))
	}

	rule := "the default policy of " + p.chain()
	if p.Rule.Handle != 0 {
		rule = fmt.Sprintf("the rule with handle %d in %s", p.Rule.Handle, p.chain())
	}

	remedy := ""
	if p.Reply && port.ReplyFirewall.Chain == p.chain() {
		remedy = port.ReplyFirewall.Remedy
	} else if !p.Reply && backend == nil && port.Firewall.Chain == p.chain() {
		remedy = port.Firewall.remedyFor(p.Client.String())
	}

	return reason.RuleDrops.For(p.node, j.describePackets(p), rule, cmp.Or(remedy, j.Wording.Sprintf(
		"allow these packets in the firewall {or network plugin |}that manages the chain. To see its rules on %s, run: nft -a list "+
			"chain %s %s %s",
		p.node, p.Rule.Family, p.Rule.Table, p.Rule.Chain)))
}

// dropsAll reports whether the firewall drops all the given clients, without allowing others on purpose.
func (f Firewall) dropsAll(clients []netip.Addr) bool {
	return !f.Selective && !slices.ContainsFunc(clients, func(client netip.Addr) bool { return !slices.Contains(f.Dropped, client) })
}

// remedyFor returns the remedy for some clients that the firewall drops. Remedy opens the port for everybody, which would
// undo the purpose of a selective chain.
func (f Firewall) remedyFor(clients string) string {
	if f.Selective {
		return "allow " + clients + " as a source for this port in that chain, which allows only certain clients"
	}
	return f.Remedy
}

// firewallRulesStep judges a node's firewall by evaluating its rules instead of sending packets. This is the only way
// to check client addresses from which the test cannot connect.
func (j *judge) firewallRulesStep(node string, port *PortFindings) Step {
	firewall := port.Firewall
	drops := func(client netip.Addr) bool { return slices.Contains(firewall.Dropped, client) }
	clients := sampleClients(j.addr, j.frontend)
	all := !slices.ContainsFunc(clients, func(client netip.Addr) bool { return !drops(client) })
	found := func(state State, whose string) Step {
		return j.newStep("", state, "%s drops packets from %s", firewall.Chain, whose).
			because(reason.FirewallDrops.For(node, whose, firewall.Chain, firewall.remedyFor(whose)))
	}
	dropsEveryone := all && !firewall.Selective

	switch {
	case port.ServiceProxy != nil:
		return j.newStep("", Untried, "not checked, because kube-proxy or its replacement handles these packets")
	case firewall.Unread != "":
		return j.newStep("", Untried, "%s", firewall.Unread)
	case (!all || firewall.Selective) && port.ReplyFirewall.Chain != "":
		return j.droppedRepliesStep(node, port.ReplyFirewall)
	case firewall.Chain == "":
		return j.newStep("", OK, "no nftables rule drops the packets")
	case len(firewall.Dropped) == 0:
		return j.newStep("", Untried, "%s may drop packets from other clients, because it has rules that the test "+
			"cannot evaluate", firewall.Chain)
	case dropsEveryone && (!j.callerReachesAsClient() || len(j.frontend.ClientRanges()) == 0):
		return found(Broken, "clients")
	case drops(j.call.From) && j.callerFails() && !j.call.reached():
		return found(Broken, j.call.From.String())
	case firewall.Selective || !slices.ContainsFunc(clients, drops):
		return j.newStep("", OK, "%s allows only certain clients", firewall.Chain)
	}
	return found(Warning, "some clients")
}

// droppedRepliesStep returns the step for a firewall chain that drops the replies of backends. The step is only a
// warning if the machine that runs the test got a response anyway.
func (j *judge) droppedRepliesStep(node string, firewall Firewall) Step {
	state := Broken
	if j.callerReachesAsClient() {
		state = Warning
	}
	return j.newStep("", state, "%s drops replies from the backends", firewall.Chain).
		because(reason.AnswersDropped.For(node, firewall.Chain, firewall.Remedy))
}
