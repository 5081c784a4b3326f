package connectivity

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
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
	// tried has the backends, and policies the NetworkPolicies that select them.
	tried       []*tried
	policies    policies
	otherFamily *judge // see answersAt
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
		j.saw[node] = saw
		if frontend != nil && saw.Ports[portOf(frontend)] != nil {
			j.ports[node] = saw.Ports[portOf(frontend)]
		}
		if saw.Serves && (frontend == nil || j.ports[node] != nil) {
			j.serving = append(j.serving, node)
		}
	}
	if frontend != nil {
		j.tried, j.policies = j.gather(), facts.Services[ServiceOf(frontend)].ingressPolicies()
	}
	return j
}

func (j *judge) path() Path {
	path := Path{Address: j.VIP.Spec.Address, unknown: len(j.serving) == 0 && !j.call.reached()}
	if j.VIP.Spec.OnLAN() {
		path.Steps = append(j.offLink(), j.neighbours())
	}
	if j.VIP.Spec.ByBGP() {
		path.Steps = append(path.Steps, j.routers())
	}
	if f := j.frontend; f != nil {
		path.Service, path.Port, path.Protocol = ServiceOf(f), f.Port, string(f.Protocol)
		backends := j.backends()
		path.Steps = slices.Concat(path.Steps, j.conntrack(), j.firewalls(anyBroken(backends)), j.relay(), j.ofEachNode(stepTables, j.tables),
			j.serviceProxy(backends), j.tunnels(), backends, j.waysBack(), j.nextHolder(), j.podsAsClients())
		path.Steps = append(j.clients(path.Steps), path.Steps...)
		path.depth, path.clients = j.depth(), j.clientNames()
	}
	path.Steps = append(path.Steps, j.signs()...)
	path.doubtful = j.isDoubtful(path.Steps)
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

func isMasqueraded(f *v1alpha1.Frontend) bool {
	return f.Forwarding != v1alpha1.ForwardDirect && f.Forwarding != v1alpha1.ForwardTunnel
}

// anyBroken reports whether a step keeps clients away. A broken tunnel does not.
func anyBroken(steps []Step) bool {
	return slices.ContainsFunc(steps, func(s Step) bool { return s.State == Broken && s.Name != stepTunnel })
}

// doubt returns the state of a fault that keeps clients away. If the caller got all its answers, it does not.
func (j *judge) doubt() State {
	if j.passes(j.call) {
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

func (j *judge) tables(node string, port *PortFindings) Step {
	switch {
	case port.Unplanned != "":
		return step("", Broken, "the port is closed").because(reason.Unplanned.For(port.Unplanned))
	case port.Missing != "":
		return step("", Broken, "%s", port.Missing).because(reason.KernelLacks.For(node))
	case port.Proxy != nil:
		return step("", OK, "the port is open for the service proxy")
	case len(j.straysOf(port)) > 0:
		return step("", Broken, "connections go to %s, which is no backend", list(j.straysOf(port))).
			because(reason.Diverted.For(node))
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
			found := reason.Unheard.For(list(info.Unheard), info.LivenessPort)
			found.Sentence = "node " + node + ": " + found.Sentence
			return []Step{step(stepSigns, Warning, "%s misses %d of the running speakers on UDP port %d", node,
				info.UnheardCount, info.LivenessPort).because(found)}
		}
	}
	return nil
}
