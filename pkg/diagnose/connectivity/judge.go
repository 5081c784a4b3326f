package connectivity

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// judge evaluates what the test found about one frontend (port) of a VIP. It produces one Step for each part of the
// path from a client to the backends.
type judge struct {
	*Facts
	*Target
	frontend *v1alpha1.Frontend // nil if the VIP has none
	addr     netip.Addr
	call     Call

	vipByNode map[string]*VIPFindings  // what each node saw of the VIP
	ports     map[string]*PortFindings // what each node saw of the frontend
	serving   []string                 // the nodes that answered the query and serve the VIP

	// backends are the backends that were probed. policies describes the ingress NetworkPolicies that select their
	// pods.
	backends    []*probedBackend
	policies    policies
	otherFamily *judge // the same port in the other IP family, cached by answersAt
}

func newJudge(facts *Facts, way *Target, frontend *v1alpha1.Frontend) *judge {
	j := &judge{
		Facts: facts, Target: way, frontend: frontend, addr: addressOf(way.VIP), call: Call{Detail: "skipped because of --no-connect"},
		vipByNode: map[string]*VIPFindings{}, ports: map[string]*PortFindings{},
	}

	for _, node := range slices.Sorted(maps.Keys(facts.Findings)) {
		saw := facts.Findings[node].VIPs[way.VIP.Name]
		if saw == nil {
			continue
		}
		j.vipByNode[node] = saw
		if frontend != nil && saw.Ports[portOf(frontend)] != nil {
			j.ports[node] = saw.Ports[portOf(frontend)]
		}
		if saw.Serves && (frontend == nil || j.ports[node] != nil) {
			j.serving = append(j.serving, node)
		}
	}

	if frontend != nil {
		j.backends = j.collectBackends()
		j.policies = facts.Services[ServiceOf(frontend)].ingressPolicies()
	}
	return j
}

func (j *judge) path() Path {
	path := Path{Address: j.VIP.Spec.Address, unknown: len(j.serving) == 0 && !j.call.reached()}
	if j.VIP.Spec.OnLAN() {
		path.Steps = append(j.offLinkSteps(), j.arpStep())
	}
	if j.VIP.Spec.ByBGP() {
		path.Steps = append(path.Steps, j.routersStep())
	}

	if f := j.frontend; f != nil {
		if j.Wording == reason.InCluster { // fairlead-lb has no Services
			path.Service = ServiceOf(f)
		}
		path.Port = f.Port
		path.EndPort = f.EndPort
		path.Protocol = string(f.Protocol)

		backends := append(j.backendSteps(), j.realServerSteps()...)
		path.Steps = slices.Concat(path.Steps, j.conntrackSteps(), j.flowtableSteps(), j.firewallSteps(anyBroken(backends)), j.relaySteps(),
			j.stepsPerNode(stepTables, j.tablesStep), j.serviceProxySteps(backends), j.tunnelSteps(), backends, j.gatewaySteps(),
			j.returnRouteSteps(), j.nextHolderSteps(), j.egressPolicySteps(), j.egressSteps())
		path.Steps = append(j.clientSteps(path.Steps), path.Steps...)

		path.depth = j.probeDepth()
		node := j.nodeCall()
		callerAnswered := j.call.Outcome == Answered && !j.callerHasVIP()
		path.allAnswered = callerAnswered && !j.fails(node) && !anyBroken(backends)
		callerTried := (j.passes(j.call) || j.callerFails()) && !j.callerBypassesDSR()
		nodeTried := j.passes(node) || (j.fails(node) && !j.nodeMayBeExcluded())
		path.otherClients = j.otherClients()
		path.hadClient = callerTried || nodeTried
	}

	// A standby of fairlead-lb cannot query the holder, so its own probes are all that it can know.
	if j.OnBalancer && slices.ContainsFunc(path.Steps, func(s Step) bool { return s.State == OK }) {
		path.unknown = false
	}
	path.Steps = append(path.Steps, j.livenessSteps()...)
	path.needsSecondRound = j.needsSecondRound(path.Steps)
	path.Steps = append(path.Steps, j.ownDropSteps()...)
	return path
}

// otherClients returns the value of Path.otherClients.
func (j *judge) otherClients() []string {
	served := slices.Concat(model.Map(j.serving, func(node string) []netip.Addr { return j.ports[node].Served })...)
	served = slices.DeleteFunc(served, func(a netip.Addr) bool { return a == j.call.From || a == j.addr || j.isNodeAddress(a) })
	return model.Distinct(model.Map(served, netip.Addr.String))
}

func (j *judge) isAnnounced() bool {
	mayHaveOtherRoute := j.LacksPeer && !j.VIP.Spec.OnLAN()
	byFairlead := j.Holder != "" || len(j.Announcers) > 0
	return byFairlead || j.RoutesUnread || mayHaveOtherRoute
}

// whyUnseen explains why there are no findings from a node that serves the VIP.
func (j *judge) whyUnseen() string {
	for _, node := range append([]string{j.Holder}, j.Announcers...) {
		if err := j.Failures[node]; err != nil {
			return j.Wording.Sprintf("{node} %s: %v", node, err)
		}
	}
	if !j.isAnnounced() {
		return j.Wording.Choose("no {node} serves the address")
	}
	return j.Wording.Choose("none of the queried {node}s currently announces the address")
}

func isMasqueraded(f *v1alpha1.Frontend) bool {
	return f.Forwarding != v1alpha1.ForwardDirect && f.Forwarding != v1alpha1.ForwardTunnel
}

// anyBroken reports whether one of the steps is Broken in a way that affects all kinds of clients. It ignores the
// tunnel step, because only some clients use tunnels. It also ignores the steps about the outgoing traffic of pods.
func anyBroken(steps []Step) bool {
	return slices.ContainsFunc(steps, func(s Step) bool {
		return s.State == Broken && !slices.Contains([]string{stepTunnel, stepPods, stepEgress}, s.Name)
	})
}

// brokenUnlessCallerPasses returns the state for a fault that is expected to block clients: Broken, or only Warning if
// all connections of this machine succeeded anyway.
func (j *judge) brokenUnlessCallerPasses() State {
	if j.callerPassesAsClient() {
		return Warning
	}
	return Broken
}

// stepsPerNode calls the given function for each node that serves the VIP, and merges equal results into one step that
// lists the nodes. If name is stepTables, it adds one more step that lists the nodes which hold or announce the VIP but
// have reported no findings.
func (j *judge) stepsPerNode(name string, of func(node string, port *PortFindings) Step) (steps []Step) {
	if len(j.serving) == 0 {
		return []Step{j.newStep(name, Untried, "%s", j.whyUnseen())}
	}

	var nodes [][]string
	for _, node := range j.serving {
		s := of(node, j.ports[node])
		i := slices.IndexFunc(steps, func(other Step) bool { return other.State == s.State && other.Seen == s.Seen })
		if i < 0 {
			i = len(steps)
			steps = append(steps, s)
			nodes = append(nodes, nil)
		}
		nodes[i] = append(nodes[i], node)
	}

	for i := range steps {
		steps[i].Name = name
		steps[i].Seen = listNames(nodes[i]) + ": " + steps[i].Seen
	}

	unseen := slices.DeleteFunc(slices.Clone(j.Announcers), func(node string) bool { return slices.Contains(j.serving, node) })
	if j.Holder != "" && !slices.Contains(j.serving, j.Holder) && !slices.Contains(unseen, j.Holder) {
		unseen = append(unseen, j.Holder)
	}
	if len(unseen) > 0 && name == stepTables {
		why := "not queried; use --nodes to include them"
		if slices.ContainsFunc(unseen, func(node string) bool { return j.Failures[node] != nil }) {
			why = j.whyUnseen()
		}
		steps = append(steps, j.newStep(stepOthers, Untried, "%s: %s", listNames(unseen), why))
	}
	return steps
}

// tablesStep checks whether the frontend is programmed in a node's nftables rules and IPVS table.
func (j *judge) tablesStep(node string, port *PortFindings) Step {
	switch {
	case port.Unplanned != "":
		return j.newStep("", Broken, "the port is closed").because(reason.Unplanned.For(port.Unplanned))
	case port.Missing != "":
		return j.newStep("", Broken, "%s", port.Missing).because(reason.KernelLacks.For(node))
	case port.Limit.Max > 0:
		return j.connectionLimitStep(port.Limit)
	case port.ServiceProxy != nil:
		return j.newStep("", OK, "the port is open, and kube-proxy or its replacement forwards its traffic")
	case len(j.unknownBackendsOf(port)) > 0:
		return j.newStep("", Broken, "connections go to %s, which is not a backend", listNames(j.unknownBackendsOf(port))).
			because(reason.Diverted.For(node))
	case j.frontend.IsRange():
		return j.newStep("", OK, "the first and last ports of the range are open, and IPVS has %d backends for it", port.Active)
	case port.Active == 1:
		return j.newStep("", OK, "the port is open, and IPVS has 1 backend")
	}
	return j.newStep("", OK, "the port is open, and IPVS has %d backends", port.Active)
}

// livenessSteps warns if a queried node does not receive the keepalives of other speakers, or if any node does not
// receive those of the VIP's holder.
func (j *judge) livenessSteps() []Step {
	for _, node := range slices.Sorted(maps.Keys(j.Speakers)) {
		info := j.Speakers[node]
		if info.UnheardCount > 0 && (j.vipByNode[node] != nil || slices.Contains(info.Unheard, j.Holder)) {
			found := reason.Unheard.For(listNames(info.Unheard), info.LivenessPort)
			return []Step{j.newStep(stepLiveness, Warning, "%s is not receiving keepalives from %d of the running speakers on UDP "+
				"port %d", node,
				info.UnheardCount, info.LivenessPort).becauseOn(node, found)}
		}
	}
	return nil
}
