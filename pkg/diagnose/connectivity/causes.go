package connectivity

import (
	"maps"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// A failed try has many causes. The try of the pod's own node tells the pod from the way to it, the trace shows
// where the way ends, and other pods and the other family tell one pod from all.

// whyOut says why a backend fails the health check that keeps it out.
func (j *judge) whyOut(t *tried) reason.Finding {
	if t.worst.Outcome != Unhealthy && t.by[t.node].Outcome == Answered {
		found := j.whyFails(t, t.fails[0], t.worst)
		found.Sentence = "health checks come from the nodes: " + found.Sentence
		return found
	}
	return reason.FailsCheck.For(t.name())
}

// whyFails says why the try of a node has failed.
func (j *judge) whyFails(t *tried, from string, try Backend) reason.Finding {
	own, askedOwn := t.by[t.node]
	ownPasses := askedOwn && (own.Outcome == Answered || own.Outcome == NotTried && j.frontend.Protocol == "UDP")
	drops := j.passages(func(p passed) bool {
		return p.isForeignDrop() && p.Server == t.addr && (p.node == from || p.node == t.node)
	})
	switch {
	case own.Outcome == Refused && t.pod != "" && !slices.ContainsFunc(drops, j.isOfOwnNode(t)):
		return j.whyMute(t)
	case len(drops) > 0:
		return j.dropped(drops[0])
	case try.Symptom != "":
		return j.whyNoReply(t, from, try.Symptom, ownPasses)
	case try.Outcome == Unhealthy:
		return reason.FailsCheck.For(t.name())
	case ownPasses && from != t.node:
		return j.whyCutOff(t, from)
	case try.Outcome == Refused && j.kind() == v1alpha1.BackendNodePort:
		return reason.MuteNodePort.For(t.name())
	case try.Outcome == Refused && t.pod != "":
		return reason.PodRefuses.For(t.name(), from, t.addr.Port(), j.podPorts(), j.policies.orElse())
	case try.Outcome == Refused:
		return reason.MuteServer.For(t.name(), t.addr.Port())
	case own.Outcome == Unreached && t.pod != "":
		return reason.SilentPod.For(t.name(), j.counted(t.node))
	}
	return reason.CutOff.For(from, t.name(), j.othersReach(t, from)+j.counted(from), j.policies.orElse())
}

// isOfOwnNode returns a filter for the packets that the node of a pod has made itself.
func (j *judge) isOfOwnNode(t *tried) func(passed) bool {
	return func(drop passed) bool {
		return drop.node == t.node && len(j.passages(func(p passed) bool {
			return p.node == t.node && p.Client == drop.Client && p.Stage == model.StageArrived && !p.Answer
		})) == 0
	}
}

// whyMute compares a pod that refuses its own node with its other address, and with the other pods.
func (j *judge) whyMute(t *tried) reason.Finding {
	for _, way := range j.Ways {
		i := slices.IndexFunc(way.Frontends, func(f *v1alpha1.Frontend) bool {
			return portOf(f) == portOf(j.frontend) && f.Service == j.frontend.Service
		})
		if i >= 0 && addressOf(way.VIP).Is4() != j.addr.Is4() && j.answersAt(way, way.Frontends[i], t.pod) {
			return reason.OneFamily.For(t.shortName(), t.addr.Port(), familyOf(addressOf(way.VIP).Is4()), familyOf(j.addr.Is4()))
		}
	}
	if !slices.ContainsFunc(j.tried, func(other *tried) bool { return len(other.answers) > 0 || other.by[other.node].Outcome == Answered }) {
		return reason.WrongTargetPort.For(t.addr.Port(), j.podPorts())
	}
	return reason.MutePod.For(t.shortName(), t.addr.Port())
}

// answersAt reports whether a pod has answered as a backend of another frontend.
func (j *judge) answersAt(way *Way, f *v1alpha1.Frontend, pod string) bool {
	if j.otherFamily == nil {
		j.otherFamily = newJudge(j.Facts, way, f)
	}
	return slices.ContainsFunc(j.otherFamily.tried, func(t *tried) bool { return t.pod == pod && len(t.answers) > 0 })
}

func familyOf(is4 bool) string {
	if is4 {
		return "IPv4"
	}
	return "IPv6"
}

// whyNoReply explains a backend that accepts a connection and fails the request.
func (j *judge) whyNoReply(t *tried, from string, symptom Symptom, ownPasses bool) reason.Finding {
	switch {
	case symptom == NeedsHeader:
		return reason.NeedsHeader.For(t.shortName())
	case symptom == RefusesHeader:
		return reason.RefusesHeader.For(t.shortName())
	case symptom == ServerError:
		return reason.ServerErrors.For(t.shortName())
	case symptom == LargeFails:
		return reason.LargePacketsLost.For("node "+from, t.name(), j.counted(from, t.node))
	case ownPasses && from != t.node:
		return reason.BreaksOffOnTheWay.For(t.name(), from, j.counted(from, t.node))
	case j.anyAnswers():
		return reason.HangingBackend.For(t.shortName())
	}
	return reason.NoReply.For()
}

// whyCutOff says where the way ends to a pod that answers its own node, if no traced rule has dropped a packet.
func (j *judge) whyCutOff(t *tried, from string) reason.Finding {
	sent := j.passages(func(p passed) bool {
		return p.node == from && p.Server == t.addr && p.Stage == model.StageLeft && !p.Answer
	})
	reach := func(stage model.Stage, answer bool) bool {
		return len(j.passages(func(p passed) bool {
			return p.node == t.node && p.Server == t.addr && p.Stage == stage && p.Answer == answer &&
				slices.ContainsFunc(sent, func(s passed) bool { return s.Client == p.Client })
		})) > 0
	}
	traced := j.Findings[from].Traced && j.Findings[t.node].Traced
	where := ""
	switch {
	case traced && len(sent) == 0:
		where = "; the packets do not leave " + from
	case traced && reach(model.StageLeft, true):
		where = "; its answers leave " + t.node + ", and get lost"
	case len(j.policies.names) > 0 && (!traced || reach(model.StageArrived, false)):
		return reason.PolicyMayDrop.For(t.name(), from, j.policies.selecting("the pod"), j.admission("node "+from))
	case traced && reach(model.StageLeft, false) && !reach(model.StageArrived, true):
		return reason.PodIgnores.For(t.name(), from)
	case traced && reach(model.StageArrived, false):
		where = "; the packets arrive at " + t.node + ", and no answer leaves it"
	case traced:
		where = "; the packets leave " + from + j.wayBack(from, t.addr.Addr()) + ", and do not arrive at " + t.node
	}
	return reason.BetweenNodes.For(t.name(), from, where+j.othersReach(t, from)+j.counted(t.node, from), t.node, j.policies.orElse())
}

// othersReach names further nodes that the backend answers, as the end of a sentence.
func (j *judge) othersReach(t *tried, from string) string {
	nodes := slices.DeleteFunc(slices.Sorted(maps.Keys(t.by)), func(node string) bool {
		return node == from || node == t.node || t.by[node].Outcome != Answered
	})
	if len(nodes) == 0 {
		return ""
	}
	return "; it answers " + list(nodes)
}

// nextHolder judges the way that clients would take after a failover, as far as it is worse than today's.
func (j *judge) nextHolder() []Step {
	port := j.ports[j.Client]
	if !j.Next || port == nil || len(j.serving) == 0 || slices.Contains(j.serving, j.Client) {
		return nil
	}
	warn := func(seen string, found reason.Finding) []Step {
		return []Step{step(stepNext, Warning, "%s: %s", j.Client, seen).because(found)}
	}
	if wall := j.firewall(j.Client, port); wall.State == Broken && j.firewall(j.Holder, j.ports[j.serving[0]]).State != Broken {
		return warn(wall.Seen, reason.Finding{Sentence: wall.Cause, Remedy: wall.Remedy})
	}
	if len(j.fullNodes(j.Client)) > 0 {
		return nil // step conntrack tells it
	}
	reached := 0
	for _, t := range j.tried {
		try := t.by[j.Client]
		switch {
		case try.Outcome == Answered, try.Tunnel && !try.Out && t.by[t.node].Outcome == Answered:
			reached++
		case try.Outcome == NotTried, len(t.answers) == 0, try.HasVIP, try.Tunnel && !try.Out:
		default:
			return warn(t.name()+": "+try.Detail, j.whyFails(t, j.Client, try))
		}
	}
	if port.Proxy != nil && j.fails(*port.Proxy) && j.passes(j.call) && len(j.frontend.SourceRanges) == 0 && !j.policiesMayExcludeNodes() {
		return warn(port.Proxy.String(), reason.PartialServiceProxy.For(j.Client))
	}
	if reached == 0 {
		return nil
	}
	return []Step{step(stepNext, OK, "%s reaches %d of %d backends", j.Client, reached, len(j.tried))}
}
