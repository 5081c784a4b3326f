package probe

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/reason"
)

// judge makes the steps of one Path.
type judge struct {
	*Facts
	*Way
	frontend *v1alpha1.Frontend // nil if the VIP has none
	addr     netip.Addr
	call     Call
	// saw has what the nodes saw of the VIP, and ports of the frontend. Of these nodes, serving serve the VIP.
	saw     map[string]*VIPFindings
	ports   map[string]*PortFindings
	serving []string
}

func newJudge(facts *Facts, way *Way, frontend *v1alpha1.Frontend) *judge {
	j := &judge{
		Facts: facts, Way: way, frontend: frontend, addr: addressOf(way.VIP), call: Call{Detail: "left out by --no-connect"},
		saw: map[string]*VIPFindings{}, ports: map[string]*PortFindings{},
	}
	for _, node := range slices.Sorted(maps.Keys(facts.Findings)) {
		saw := facts.Findings[node].VIPs[way.VIP.Name]
		if saw == nil {
			continue
		}
		if j.saw[node] = saw; frontend != nil && saw.Ports[portOf(frontend)] != nil {
			j.ports[node] = saw.Ports[portOf(frontend)]
		}
		if saw.Serves && (frontend == nil || j.ports[node] != nil) {
			j.serving = append(j.serving, node)
		}
	}
	return j
}

func (j *judge) path() Path {
	path := Path{Address: j.VIP.Spec.Address, unknown: len(j.serving) == 0 && j.call.Outcome != Answered}
	if j.VIP.Spec.OnLAN() {
		path.Steps = append(j.offLink(), j.neighbours())
	}
	if j.VIP.Spec.ByBGP() {
		path.Steps = append(path.Steps, j.routers())
	}
	if f := j.frontend; f != nil {
		path.Service, path.Port, path.Protocol = ServiceOf(f), f.Port, string(f.Protocol)
		path.Steps = slices.Concat(path.Steps, j.ofEachNode(stepFirewall, j.firewall), j.relay(),
			j.ofEachNode(stepTables, j.tables), j.serviceProxy(), j.tunnels(), j.backends())
		path.Steps = slices.Insert(path.Steps, 0, j.caller(path.Steps))
	}
	path.Steps = append(path.Steps, j.signs()...)
	return path
}

func (j *judge) isAnnounced() bool { return j.Holder != "" || len(j.Announcers) > 0 || j.RoutesUnread }

// unseen says why no node that serves has answered.
func (j *judge) unseen() string {
	for _, node := range append([]string{j.Holder}, j.Announcers...) {
		if err := j.Failures[node]; err != nil {
			return "node " + node + ": " + err.Error()
		}
	}
	if !j.isAnnounced() {
		return "no node serves the address"
	}
	return "no node that was asked serves the address now"
}

// caller judges the connection from the caller's machine. If it fails, one of the later steps may explain it.
func (j *judge) caller(later []Step) Step {
	call, ranges := j.call, rangesOf(j.addr, j.frontend)
	explained := slices.ContainsFunc(later, func(s Step) bool { return s.State == Broken && s.Name != stepTunnel })
	failed := step(stepCaller, Broken, "from %s: %s", call.From, call.Detail)
	untried := step(stepCaller, Untried, "%s", call.Detail)
	if call.Stranger {
		untried.Seen = failed.Seen + ", and it does not reach the nodes either"
	}
	if len(ranges) > 0 {
		untried.Seen += "; the port admits only " + list(j.frontend.ClientRanges())
	}
	switch {
	case call.Outcome == Answered && !j.isAnnounced():
		return step(stepCaller, Warning, "from %s: answered", call.From).because(reason.Impostor.For())
	case call.Outcome == Answered && j.frontend.ProxyProtocol != "":
		return step(stepCaller, OK, "from %s: the relay has answered", call.From)
	case call.Outcome == Answered:
		return step(stepCaller, OK, "from %s: answered", call.From)
	case call.Outcome == NotTried:
		return untried
	case explained:
		failed.State = Failed
		return failed
	case call.Stranger:
		return untried
	case call.From == j.addr && !j.isMasqueraded():
		return step(stepCaller, Untried, "it has the VIP itself, so the backends cannot answer it")
	case len(ranges) > 0 && !slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(call.From) }):
		return failed.because(reason.OutsideRanges.For(call.From, list(j.frontend.ClientRanges())))
	case len(j.serving) == 0:
		return failed.because(reason.Unexplained.For(j.unseen()))
	}
	return failed.because(reason.LostOnTheWay.For())
}

func (j *judge) isMasqueraded() bool {
	return j.frontend.Forwarding != v1alpha1.ForwardDirect && j.frontend.Forwarding != v1alpha1.ForwardTunnel
}

// doubt returns the state of a fault that keeps all clients away. If the caller got an answer, it does not.
func (j *judge) doubt() State {
	if j.call.Outcome == Answered {
		return Warning
	}
	return Broken
}

// ofEachNode makes one step for all nodes that serve and see the same, and one for those that were not seen.
func (j *judge) ofEachNode(name string, of func(node string, port *PortFindings) Step) (steps []Step) {
	if len(j.serving) == 0 {
		return []Step{step(name, Untried, "%s", j.unseen())}
	}
	var nodes [][]string
	for _, node := range j.serving {
		s := of(node, j.ports[node])
		i := slices.IndexFunc(steps, func(other Step) bool { return other.State == s.State && other.Seen == s.Seen })
		if i < 0 {
			i, steps, nodes = len(steps), append(steps, s), append(nodes, nil)
		}
		nodes[i] = append(nodes[i], node)
	}
	for i := range steps {
		steps[i].Name, steps[i].Seen = name, list(nodes[i])+": "+steps[i].Seen
	}
	unseen := slices.DeleteFunc(slices.Clone(j.Announcers), func(node string) bool { return slices.Contains(j.serving, node) })
	if j.Holder != "" && !slices.Contains(j.serving, j.Holder) && !slices.Contains(unseen, j.Holder) {
		unseen = append(unseen, j.Holder)
	}
	if len(unseen) > 0 && name == stepTables {
		why := "not asked; choose nodes with --nodes"
		if slices.ContainsFunc(unseen, func(node string) bool { return j.Failures[node] != nil }) {
			why = j.unseen()
		}
		steps = append(steps, step(stepOthers, Untried, "%s: %s", list(unseen), why))
	}
	return steps
}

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
		return step("", Untried, "%s drops packets that no rule accepts, and has rules that the test cannot follow", wall.Chain)
	case all && !wall.Selective && (j.call.Outcome != Answered || len(j.frontend.ClientRanges()) == 0):
		return found(Broken, "clients")
	case drops(j.call.From) && j.call.Outcome != Answered && j.call.Outcome != NotTried && !j.call.Stranger:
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
	if j.call.Outcome == Answered && j.call.From != j.addr {
		state = Warning
	}
	return step("", state, "%s drops answers of the backends", wall.Chain).
		because(reason.AnswersDropped.For(node, wall.Chain, wall.Remedy))
}

func (j *judge) tables(node string, port *PortFindings) Step {
	switch {
	case port.Unplanned != "":
		return step("", Broken, "the port is closed").because(reason.Unplanned.For(port.Unplanned))
	case port.Missing != "":
		return step("", Broken, "%s", port.Missing).because(reason.KernelLacks.For(node))
	case port.Proxy != nil:
		return step("", OK, "the port is open for the service proxy")
	case port.Active == 1:
		return step("", OK, "the port is open, and IPVS has 1 backend")
	}
	return step("", OK, "the port is open, and IPVS has %d backends", port.Active)
}

// signs judges whether the nodes that were asked hear the other speakers, and whether all hear the holder.
func (j *judge) signs() []Step {
	for _, node := range slices.Sorted(maps.Keys(j.Speakers)) {
		info := j.Speakers[node]
		if info.UnheardCount > 0 && (j.saw[node] != nil || slices.Contains(info.Unheard, j.Holder)) {
			found := reason.Unheard.For(list(info.Unheard), info.SignsPort)
			found.Sentence = "node " + node + ": " + found.Sentence
			return []Step{step(stepSigns, Warning, "%s misses %d of the running speakers on UDP port %d", node,
				info.UnheardCount, info.SignsPort).because(found)}
		}
	}
	return nil
}
