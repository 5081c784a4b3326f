package connectivity

import (
	"maps"
	"regexp"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// This file finds out why a backend probe failed, from three kinds of evidence. A probe from the pod's own node shows
// whether the pod itself or the path to it is broken. The packet trace shows how far the packets get. The results for
// the other pods and for the other IP family show whether one pod is affected or all.

// whyExcluded explains why a backend that is excluded from new connections fails its health check or outlier probe.
func (j *judge) whyExcluded(t *probedBackend) reason.Finding {
	if j.frontend.HealthCheck == nil {
		return j.whyFails(t, t.fails[0], t.worst)
	}
	if t.worst.Outcome != Unhealthy && t.byNode[t.node].Outcome == Answered {
		found := j.whyFails(t, t.fails[0], t.worst)
		return found.Reason.Quoting("health checks are sent from the nodes, and "+found.Sentence(), found.Remedy())
	}
	return j.whyFailsCheck(t)
}

// whyFailsCheck explains a backend that fails its health check. The check's settings are right if another backend passes.
func (j *judge) whyFailsCheck(t *probedBackend) reason.Finding {
	found := reason.FailsCheck.For(t.name())
	switch {
	case j.anyAnswers():
		return found.WithRemedy(reason.FixThisBackend.For())
	case len(j.backends) > 1:
		return found.WithRemedy(reason.CorrectCheck.For())
	}
	return found
}

// whyFails says why the probe from a node has failed.
func (j *judge) whyFails(t *probedBackend, from string, probe Backend) reason.Finding {
	own, askedOwn := t.byNode[t.node]
	isUntestedUDP := own.Outcome == NotTried && j.frontend.Protocol == "UDP"
	ownPasses := askedOwn && (own.Outcome == Answered || isUntestedUDP)

	drops := j.flows(func(p nodeFlow) bool {
		isOnPath := p.node == from || p.node == t.node
		return p.isForeignDrop() && p.Server == t.addr && isOnPath
	})
	// The pod's node may also drop unrelated connections to the VIP. Prefer a drop of the probe's own packets, because
	// that explains the failure better.
	if i := slices.IndexFunc(drops, func(drop nodeFlow) bool { return j.hasLeft(from, drop) }); i > 0 {
		drops[0], drops[i] = drops[i], drops[0]
	}

	switch {
	case own.Outcome == Refused && t.pod != "" && !slices.ContainsFunc(drops, j.sentByOwnNode(t)):
		return j.whyNotListening(t)
	case len(drops) > 0:
		return j.whyDropped(drops[0])
	case probe.OnlyAnswersNode:
		return reason.RepliesMissVIP.For(t.name(), from, j.addr)
	case probe.Symptom != "":
		return j.whyNoReply(t, from, probe.Symptom, ownPasses)
	case probe.Outcome == Unhealthy:
		return j.whyFailsCheck(t)
	case ownPasses && from != t.node:
		return j.whyUnreachable(t, from)
	case probe.Outcome == Refused && j.backendKind() == v1alpha1.BackendNodePort:
		return reason.MuteNodePort.For(t.name())
	case probe.Outcome == Refused && t.pod != "":
		return j.withDeclaredPorts(reason.PodRefuses.For(t.name(), from, t.addr.Port(), j.podPorts(), j.policies.asPossibleCause()), t)
	case probe.Outcome == Refused:
		return reason.MuteServer.For(t.name(), t.addr.Port())
	case own.Outcome == Unreached && t.pod != "":
		return reason.SilentPod.For(t.name(), j.describeDropCounters(t.node))
	}

	others := j.describeOtherNodes(t, from)
	found := reason.CutOff.For(from, t.name(), others+j.describeDropCounters(from), j.policies.asPossibleCause())
	if others != "" { // so the backend is up
		return found.WithRemedy(reason.CheckPathOfNode.For(from, j.policies.asPossibleCause()))
	}
	return found
}

// hasLeft reports whether the packet trace of the given node shows outgoing packets with the same client and server as
// flow.
func (j *judge) hasLeft(node string, flow nodeFlow) bool {
	return len(j.flows(func(sent nodeFlow) bool {
		return sent.isAt(node, model.StageLeft) && sent.Server == flow.Server && sent.Client == flow.Client
	})) > 0
}

// sentByOwnNode returns a filter that matches packets which originate on the pod's node: they were traced there, but
// not as arriving from outside.
func (j *judge) sentByOwnNode(t *probedBackend) func(nodeFlow) bool {
	return func(drop nodeFlow) bool {
		return drop.node == t.node && len(j.flows(func(p nodeFlow) bool {
			return p.isAt(t.node, model.StageArrived) && p.Client == drop.Client && !p.Reply
		})) == 0
	}
}

// whyNotListening explains a pod that refuses connections even from its own node. The pod may listen on only one IP
// family. Otherwise, if no other pod answers either, the targetPort or the listen address is wrong. If only pods of other
// workloads answer, the selector may match too many pods.
func (j *judge) whyNotListening(t *probedBackend) reason.Finding {
	for _, way := range j.Targets {
		i := slices.IndexFunc(way.Frontends, func(f *v1alpha1.Frontend) bool {
			return portOf(f) == portOf(j.frontend) && f.Service == j.frontend.Service
		})
		if i >= 0 && addressOf(way.VIP).Is4() != j.addr.Is4() && j.answersAt(way, way.Frontends[i], t.pod) {
			return reason.OneFamily.For(t.shortName(), t.addr.Port(), iprange.FamilyOf(addressOf(way.VIP)), iprange.FamilyOf(j.addr))
		}
	}

	answering := slices.DeleteFunc(slices.Clone(j.backends), func(other *probedBackend) bool {
		return len(other.answers) == 0 && other.byNode[other.node].Outcome != Answered
	})
	if len(answering) == 0 {
		return j.withDeclaredPorts(reason.WrongTargetPort.For(t.addr.Port(), j.podPorts()), t)
	}

	found := reason.MutePod.For(t.shortName(), t.addr.Port())
	mayBeReplica := func(other *probedBackend) bool { return other.pod == "" || workloadOf(other.pod) == workloadOf(t.pod) }
	service := j.Services[ServiceOf(j.frontend)].Object
	if service == nil || len(service.Spec.Selector) == 0 || slices.ContainsFunc(answering, mayBeReplica) {
		return found
	}
	return found.WithRemedy(reason.NarrowSelector.For(t.shortName(), answering[0].pod, t.addr.Port()))
}

// replicaSuffix matches what controllers append to a workload's name: an ordinal or five random characters, which for a
// Deployment follow the hash of its pod template.
var replicaSuffix = regexp.MustCompile(`(-[bcdfghjklmnpqrstvwxz2-9]{6,10})?-[^-]*$`)

// workloadOf guesses the name of a pod's workload. EndpointSlices have only the pod's name.
func workloadOf(pod string) string { return replicaSuffix.ReplaceAllString(pod, "") }

// answersAt reports whether a pod answered a probe as a backend of frontend f, which is the same Service port in the
// other IP family.
func (j *judge) answersAt(way *Target, f *v1alpha1.Frontend, pod string) bool {
	if j.otherFamily == nil {
		j.otherFamily = newJudge(j.Facts, way, f)
	}
	return slices.ContainsFunc(j.otherFamily.backends, func(t *probedBackend) bool { return t.pod == pod && len(t.answers) > 0 })
}

// whyNoReply explains a backend that accepts a connection and fails the request.
func (j *judge) whyNoReply(t *probedBackend, from string, symptom Symptom, ownPasses bool) reason.Finding {
	switch {
	case symptom == NeedsProxyProtocol, symptom == RefusesProxyProtocol:
		return j.whyWrongHeader(t, symptom)
	case symptom == ServerError:
		return reason.ServerErrors.For(t.shortName())
	case symptom == LargeFails:
		return reason.LargePacketsLost.For(j.Wording.Sprintf("{node} %s", from), t.name(), j.describeDropCounters(from, t.node))
	case ownPasses && from != t.node:
		return reason.BreaksOffOnTheWay.For(t.name(), from, j.describeDropCounters(from, t.node))
	case j.anyAnswers():
		return reason.HangingBackend.For(t.shortName())
	}
	return reason.NoReply.For()
}

// whyUnreachable explains a pod that answers its own node but not the node from, when no traced rule has dropped a
// packet. It uses the traces of both nodes to say where the packets are lost.
func (j *judge) whyUnreachable(t *probedBackend, from string) reason.Finding {
	sent := j.flows(func(p nodeFlow) bool {
		return p.isAt(from, model.StageLeft) && p.Server == t.addr && !p.Reply
	})
	seenOnPodNode := func(stage model.Stage, answer bool) bool {
		return len(j.flows(func(p nodeFlow) bool {
			if !p.isAt(t.node, stage) || p.Server != t.addr || p.Reply != answer {
				return false
			}
			return slices.ContainsFunc(sent, func(s nodeFlow) bool { return s.Client == p.Client })
		})) > 0
	}

	traced := j.Findings[from].Traced && j.Findings[t.node].Traced
	// Cilium drops packets before netfilter, so the trace does not show that they have arrived.
	mayHaveArrived := !traced || seenOnPodNode(model.StageArrived, false) || j.hasCilium()

	where := ""
	switch {
	case traced && len(sent) == 0:
		where = ". The packets do not leave " + from
	case traced && seenOnPodNode(model.StageLeft, true):
		where = ". Its replies leave " + t.node + " but do not arrive"
	case len(j.policies.names) > 0 && mayHaveArrived:
		return reason.PolicyMayDrop.For(t.name(), from, j.policies.describe("the pod"), j.ingressRemedy("node "+from, false))
	case traced && seenOnPodNode(model.StageLeft, false) && !seenOnPodNode(model.StageArrived, true):
		return reason.PodIgnores.For(t.name(), from)
	case traced && seenOnPodNode(model.StageArrived, false):
		where = ". The packets arrive at " + t.node + ", but no reply leaves that node"
	case j.hasCilium():
		return reason.CiliumMayDrop.For(t.name(), from, t.node)
	case traced:
		where = ". The packets leave " + from + j.describeRoute(from, t.addr.Addr()) + " but do not arrive at " + t.node
	}
	return reason.BetweenNodes.For(t.name(), from, where+j.describeOtherNodes(t, from)+j.describeDropCounters(t.node, from), t.node, j.policies.asPossibleCause())
}

// describeOtherNodes returns a sentence that lists the nodes which can reach the backend, leaving out the backend's own
// node and the node named by from. The sentence is meant to be appended to a message, and is "" if there are no such
// nodes.
func (j *judge) describeOtherNodes(t *probedBackend, from string) string {
	nodes := slices.DeleteFunc(slices.Sorted(maps.Keys(t.byNode)), func(node string) bool {
		return node == from || node == t.node || t.byNode[node].Outcome != Answered
	})
	if len(nodes) == 0 {
		return ""
	}
	return ". It does respond to " + listNames(nodes)
}

// nextHolderSteps judges the path through the node that would hold the VIP after a failover. It reports only the
// problems that the current holder does not have.
func (j *judge) nextHolderSteps() []Step {
	port := j.ports[j.Client]
	isStandby := j.ClientIsNextHolder && len(j.serving) > 0 && !slices.Contains(j.serving, j.Client)
	if !isStandby || port == nil {
		return nil
	}

	warn := func(seen string, found reason.Finding) []Step {
		return []Step{j.newStep(stepNextHolder, Warning, "%s: %s", j.Client, seen).because(found)}
	}
	if rules := j.firewallRulesStep(j.Client, port); rules.State == Broken && j.firewallRulesStep(j.Holder, j.ports[j.serving[0]]).State != Broken {
		return warn(rules.Seen, rules.found)
	}
	if len(j.nodesWithFullConntrack(j.Client)) > 0 {
		return nil // conntrackSteps already reports the full table
	}

	reached := 0
	for _, t := range j.backends {
		probe := t.byNode[j.Client]
		switch {
		case t.worst.OnlyAnswersNode:
			// Skip this backend. It fails only for probes with the VIP as source IP, and the node that would take over
			// cannot send those because it does not have the VIP yet.
		case probe.Outcome == Answered, probe.Tunnel && !probe.Excluded && t.byNode[t.node].Outcome == Answered:
			reached++
		case probe.Outcome == NotTried, len(t.answers) == 0, probe.DSR, probe.Tunnel && !probe.Excluded:
		default:
			steps := warn(t.name()+": "+probe.Detail, j.whyFails(t, j.Client, probe))
			if probe.Symptom == LargeFails && t.node == j.Holder &&
				slices.ContainsFunc(j.backends, func(other *probedBackend) bool { return other.node == j.Client }) {
				// Large packets are lost between the current holder and the node that would take over. That node also
				// runs backends, whose replies to clients already cross this path. So clients are affected now, and not
				// only after a failover.
				steps[0].State = Broken
			}
			return steps
		}
	}

	onlyProxyFails := port.ServiceProxy != nil && j.fails(*port.ServiceProxy) && j.passes(j.call)
	if onlyProxyFails && len(j.frontend.SourceRanges) == 0 && !j.policiesMayExcludeNodes() {
		return warn(port.ServiceProxy.String(), reason.PartialServiceProxy.For(j.Client))
	}
	if reached == 0 {
		return nil
	}
	return []Step{j.newStep(stepNextHolder, OK, "%s can reach %d of %d backends", j.Client, reached, len(j.backends))}
}
