package stories

import (
	"slices"
	"time"
)

// ejectTime is how long a broken pod may get connections.
const ejectTime = 10 * second

// epilogue returns the steps of the event of that name, and their length.
func (s Story) epilogue() (steps []Event, length time.Duration) {
	i := slices.IndexFunc(s.Events, func(e Event) bool { return e.Kind == "epilogue" })
	if i < 0 {
		return nil, 0
	}
	outsider := Event{At: recoveryTime, For: 20 * second, Kind: "outsider", Target: Cluster}
	broken := Event{At: outsider.At + 10*second, For: 25 * second, Kind: "silent", Target: s.Events[i].Target}
	return []Event{outsider, broken}, broken.At + broken.For + recoveryTime
}

// hasOnlyPodFaults reports whether nothing but broken pods and refused clients has happened of late.
func (s serviceView) hasOnlyPodFaults() bool {
	isOther := func(f Fault) bool { return f.Kind != "silent" && f.Kind != "outsider" }
	for f := range s.beganAt {
		if isOther(f) && (s.faults[f] || s.now < s.endedAt[f]+2*recoveryTime) {
			return false
		}
	}
	return s.now > s.editedAt[s.name]+recoveryTime
}

// mustHaveEjected reports whether the manual promises by now that the broken pods get no connections to a frontend.
func (s serviceView) mustHaveEjected(f Frontend) bool {
	isPlainTCP := !f.UDP && s.settings["fairlead.dev/port-ranges"] == ""
	seesClients := s.isLocal() || s.usesDSR()
	hasOtherBackends := s.usesNodes() || s.usesKubeProxy()
	if !isPlainTCP || seesClients || hasOtherBackends || !s.hasOnlyPodFaults() {
		return false
	}
	if s.settings["sessionAffinity"] != "" { // the probes of a silent pod time out
		return false
	}
	broken, sound := 0, 0
	for _, p := range s.pods {
		switch fault := (Fault{"silent", p.Node}); {
		case p.Service != s.name || !s.isReady(p):
		case !s.faults[fault]:
			sound++
		case s.now < s.beganAt[fault]+ejectTime:
			return false
		default:
			broken++
		}
	}
	return broken > 0 && broken <= sound
}

// mustUsePod reports whether a node must use a sound pod. With Local, a node that has a pod uses those of no other node.
func (s serviceView) mustUsePod(node string, p Pod) bool {
	return !s.isLocal() || node == p.Node || !s.hasPodOn(node)
}

// checkHealthyPods wants connections for each sound pod, whatever clients and other pods do.
func (j *judge) checkHealthyPods(s serviceView, t *frontendState, reply Reply) {
	if len(reply.ZeroWeight) == 0 || !s.hasOnlyPodFaults() {
		return
	}
	// A quorum or an edit of the backends may spare sound pods.
	if s.hasHealthCheck() || j.drainsUntil[s.name] > 0 {
		return
	}
	// When a VIP starts to answer, outside clients avoid the pods whose tunnels are still being tested.
	if s.usesDSR() && j.now < t.failedAt+second+j.slack {
		return
	}
	for _, p := range j.pods {
		fault := Fault{"silent", p.Node}
		wasBroken := j.faults[fault] || (j.endedAt[fault] > 0 && j.now < j.endedAt[fault]+returnTime)
		isDenied := func(spared ZeroWeightPod) bool { return spared.Name == p.Name && s.mustUsePod(spared.Node, p) }
		if p.Service == s.name && s.isReady(p) && !wasBroken && slices.ContainsFunc(reply.ZeroWeight, isDenied) {
			j.reportViolation("bystanders", "pod %s is sound, and gets no connections to %v", p.Name, reply.Frontend)
		}
	}
}
