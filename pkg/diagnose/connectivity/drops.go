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

// passed is a Passage through a node.
type passed struct {
	Passage
	node string
}

// passages returns what the kernels have traced of the frontend, as far as it matches.
func (j *judge) passages(matches func(passed) bool) (found []passed) {
	for _, node := range slices.Sorted(maps.Keys(j.ports)) {
		for _, p := range j.ports[node].Passages {
			if matches(passed{p, node}) {
				found = append(found, passed{p, node})
			}
		}
	}
	return found
}

func (p passed) isForeignDrop() bool { return p.Stage == model.StageDropped && p.Rule.Own == "" }

func (p passed) chain() string {
	return fmt.Sprintf("table %s %s, chain %s", p.Rule.Family, p.Rule.Table, p.Rule.Chain)
}

func nodesOf(passages []passed) (nodes []string) {
	for _, p := range passages {
		nodes = append(nodes, p.node)
	}
	return slices.Compact(nodes)
}

// firewalls judges the rules that have dropped traced packets. Without a drop that matters, it reads the rules.
// A broken backend tells of its own drops.
func (j *judge) firewalls(backendBroken bool) (steps []Step) {
	told := map[string]bool{}
	for _, state := range []State{Broken, Warning} {
		for _, p := range j.passages(func(p passed) bool { return p.isForeignDrop() && j.weigh(p) == state }) {
			if !told[p.node] && (!backendBroken || j.backendAt(p.Server) == nil) {
				told[p.node] = true
				steps = append(steps, step(stepFirewall, state, "%s: %s drops %s", p.node, p.chain(), j.packets(p)).because(j.dropped(p)))
			}
		}
	}
	if anyBroken(steps) {
		return steps
	}
	read := j.ofEachNode(stepFirewall, j.firewall)
	if len(steps) > 0 {
		read = slices.DeleteFunc(read, func(s Step) bool { return s.State != Broken })
	}
	return append(steps, read...)
}

// weigh says what a dropped packet means for clients. It is OK if no client takes its way, or if the step of a
// backend tells of it.
func (j *judge) weigh(p passed) State {
	backend, node := j.backendAt(p.Server), j.nodeCall()
	switch {
	case backend != nil && len(backend.fails) > 0 && !backend.byTunnel(), backend != nil && j.isTryOfNextHolder(p):
		return OK
	case p.Client == j.call.From && j.callerFails():
		return Broken
	case p.Client == node.From && j.fails(node) && !j.nodeMayBeExcluded():
		return j.doubt()
	case backend != nil && !j.showsClients() && j.fails(j.call) && !j.call.Stranger:
		return Broken
	case backend != nil, p.Client == j.call.From, j.isOfNode(p.Client):
		return OK
	case j.callerFails() && !j.hasArrived(j.call.From): // it may be the caller, behind NAT
		return Broken
	case j.ports[p.node].Firewall.Selective:
		return OK
	}
	return Warning
}

// isTryOfNextHolder reports whether a packet went straight from the next holder to a backend that it does not reach.
// The node's connections to the VIP may look the same.
func (j *judge) isTryOfNextHolder(p passed) bool {
	return !slices.Contains(j.serving, j.Client) && (p.Client != j.nodeCall().From || !j.fails(j.nodeCall()) || j.callerFails()) &&
		len(j.passages(func(sent passed) bool {
			return sent.node == j.Client && sent.Stage == model.StageLeft && sent.Server == p.Server && sent.Client == p.Client
		})) > 0 && p.node != j.Client
}

func (j *judge) isOfNode(addr netip.Addr) bool {
	for _, info := range j.Speakers {
		if slices.Contains(info.Addresses, addr) {
			return true
		}
	}
	return addr == j.nodeCall().From
}

// packets names the packets of a passage.
func (j *judge) packets(p passed) string {
	server := "the VIP"
	if backend := j.backendAt(p.Server); backend != nil {
		server = backend.shortName()
	}
	if p.Answer {
		return fmt.Sprintf("answers of %s to %s", server, p.Client)
	}
	return fmt.Sprintf("packets of %s to %s", p.Client, server)
}

// dropped returns the cause and the remedy of a drop.
func (j *judge) dropped(p passed) reason.Finding {
	backend, port := j.backendAt(p.Server), j.ports[p.node]
	if backend != nil && backend.node == p.node && !p.Answer && len(j.policies.names) > 0 {
		return reason.PolicyDrops.For(p.node, j.packets(p), j.policies.selecting("the pod"), j.admission(p.Client.String()))
	}
	rule, remedy := "the policy of "+p.chain(), ""
	if p.Rule.Handle != 0 {
		rule = fmt.Sprintf("the rule with handle %d in %s", p.Rule.Handle, p.chain())
	}
	if p.Answer && port.Answers.Chain == p.chain() {
		remedy = port.Answers.Remedy
	} else if !p.Answer && backend == nil && port.Firewall.Chain == p.chain() {
		remedy = port.Firewall.Remedy
	}
	return reason.RuleDrops.For(p.node, j.packets(p), rule, cmp.Or(remedy, fmt.Sprintf(
		"let the firewall or the network plugin that wrote the chain accept them; on %s, nft -a list chain %s %s %s shows it",
		p.node, p.Rule.Family, p.Rule.Table, p.Rule.Chain)))
}

// firewall judges the rules of a node by reading them. That alone tells of clients that the test cannot play.
func (j *judge) firewall(node string, port *PortFindings) Step {
	wall := port.Firewall
	drops := func(client netip.Addr) bool { return slices.Contains(wall.Dropped, client) }
	clients := clientsOf(j.addr, j.frontend)
	all := !slices.ContainsFunc(clients, func(client netip.Addr) bool { return !drops(client) })
	found := func(state State, whose string) Step {
		return step("", state, "%s drops packets of %s", wall.Chain, whose).
			because(reason.FirewallDrops.For(node, whose, wall.Chain, wall.Remedy))
	}
	switch {
	case port.Proxy != nil:
		return step("", Untried, "the service proxy decides which rules its packets pass")
	case wall.Unread != "":
		return step("", Untried, "%s", wall.Unread)
	case (!all || wall.Selective) && port.Answers.Chain != "":
		return j.droppedAnswers(node, port.Answers)
	case wall.Chain == "":
		return step("", OK, "no rule of nftables drops the packets")
	case len(wall.Dropped) == 0:
		return step("", Untried, "%s may drop other clients, by rules that the test cannot follow", wall.Chain)
	case all && !wall.Selective && (!j.call.reached() || len(j.frontend.ClientRanges()) == 0):
		return found(Broken, "clients")
	case drops(j.call.From) && j.callerFails() && !j.call.reached():
		return found(Broken, j.call.From.String())
	case wall.Selective || !slices.ContainsFunc(clients, drops):
		return step("", OK, "%s admits chosen clients", wall.Chain)
	}
	return found(Warning, "some clients")
}

// droppedAnswers only warns if the caller got an answer through the node. A caller with the VIP as its own
// address is on that node, and its answers are not forwarded.
func (j *judge) droppedAnswers(node string, wall Firewall) Step {
	state := Broken
	if j.call.reached() && j.call.From != j.addr {
		state = Warning
	}
	return step("", state, "%s drops answers of the backends", wall.Chain).
		because(reason.AnswersDropped.For(node, wall.Chain, wall.Remedy))
}
