package stories

import "slices"

// knownLimit is an exception from the promise that a client is served. Its name begins an entry of the list in
// docs/develop/election.md#overlapping-failures.
type knownLimit struct {
	name    string
	applies func(s serviceView, t *frontendState) bool
}

// limitsOfSeveralCauses excuse nothing in a story with one cause.
var limitsOfSeveralCauses = []knownLimit{
	{"A node's configuration can be outdated", hasMissedChange},
	{"Failure detection needs an earlier response", diedBeforeFirstPing},
	{"Routers wait for a restarting speaker", func(s serviceView, t *frontendState) bool {
		return s.site.BGP() && s.anyNode(func(node string) bool {
			h := s.nodes[node]
			return t.mayUse(node) && h.syncedAt < h.restartedAt && h.deadAt > h.restartedAt && s.now < h.restartedAt+30*second
		})
	}},
}

var limitsOfOneCause = []knownLimit{
	{"Other nodes cannot detect every failure", isFailureUndetectable},
	{"Address conflicts take time to clear", func(s serviceView, t *frontendState) bool {
		at, ended := s.conflictEnded()
		mayAcquire := func(node string) bool { return s.canServe(node) && s.nodes[node].syncedAt > at+15*second }
		return ended && t.answeredAt < at+second && !s.anyNode(mayAcquire)
	}},
	{"Some pod failures need a health check", func(s serviceView, t *frontendState) bool {
		return (!s.hasHealthCheck() || s.unchecked) && hasUndetectedHungPod(s) || staysWithHungPods(s, t)
	}},
	{"kube-proxy does not detect failed nodes", func(s serviceView, _ *frontendState) bool {
		return s.usesKubeProxy() && s.anyPod(func(p Pod) bool {
			return s.anyNode(func(node string) bool { return s.faults.OnLAN(node) && !s.reaches(node, p.Node) }) || !s.faults.OnLAN(p.Node)
		})
	}},
}

var limits = slices.Concat(limitsOfSeveralCauses, limitsOfOneCause)

// findLimit returns the name of the first limit that applies to a frontend, or "".
func findLimit(s serviceView, t *frontendState) string {
	candidates := limits
	if s.oneCause {
		candidates = limitsOfOneCause
	}
	for _, l := range candidates {
		if l.applies(s, t) {
			return l.name
		}
	}
	return ""
}

// hasMissedChange reports whether a node on the way of the packets has missed a change, or no successor knows the cluster.
func hasMissedChange(s serviceView, t *frontendState) bool {
	forwards := func(node string) bool {
		return s.onLink(node) && (t.mayUse(node) || s.usesNodeAddresses() && s.hasBackendOn(node))
	}
	if s.anyNode(func(node string) bool { return s.hasMissedEdit(node) && forwards(node) }) {
		return true
	}
	for f := range s.faults {
		// The speaker of a node finds a host port or a broken tunnel, and the others read of the tunnel.
		hasMissed := func(node string) bool {
			return (node == f.Target || t.mayUse(node)) && s.nodes[node].syncedAt < s.beganAt[f]+s.allowedOutage(f)
		}
		if eventKinds[f.Kind].affectsService != nil && t.isAffectedBy(s, f) && s.now > s.beganAt[f]+s.allowedOutage(f) && s.anyNode(hasMissed) {
			return true
		}
	}
	isOverdue := func(node string) bool { // a new speaker does not know since when the VIPs wait for a replacement
		h := s.nodes[node]
		beganLater := func(other string) bool { return other != node && s.nodes[other].noSpeakerAt > h.speakerWorkedAt }
		return t.mayUse(node) && s.now > h.speakerWorkedAt+30*second && s.now < h.speakerWorkedAt+33*second && s.anyNode(beganLater)
	}
	keepsOwnPods := func(node string) bool { // the node shuts down while its speaker restarts
		h := s.nodes[node]
		isReserved := s.beganAt[Fault{"restart", node}] >= h.speakerWorkedAt && s.now < h.speakerWorkedAt+33*second
		endsUntold := s.faults.Speaker(node) == "shutdown" && h.shutdownWriteFailed
		return t.mayUse(node) && s.hasBackendOn(node) && endsUntold && isReserved
	}
	if s.anyNode(isOverdue) || s.anyNode(keepsOwnPods) {
		return true
	}
	mayHaveLost := func(node string) bool {
		at := s.endedAt[Fault{"cut-api", node}]
		if s.usesRelay() {
			at = max(at, s.endedAt[Fault{"kill-relay", node}])
		}
		return t.mayUse(node) && s.nodes[node].syncedAt < at
	}
	if s.faults.Has(Cluster, "stale-watches") && s.anyNode(mayHaveLost) { // its successor has not read that
		return true
	}
	return lacksSuccessor(s, t)
}

// hasMissedEdit reports whether a node has missed a change of the Service.
func (s serviceView) hasMissedEdit(node string) bool {
	h := s.nodes[node]
	return h.syncedAt < min(s.editedAt[s.name]+second, s.now) || h.syncedAt < h.poweredOffAt && !s.faults.Has(node, "no-pods")
}

// lacksSuccessor reports whether a VIP must move, and no node knows enough to take it.
func lacksSuccessor(s serviceView, t *frontendState) bool {
	succeeds := func(node string) bool {
		return t.canServe(s, node) && !s.hasMissedEdit(node) && !s.isSpeakerUnsynced(node)
	}
	runsOnPath := func(node string) bool { return t.mayUse(node) && s.onLink(node) && s.faults.Speaker(node) == "" }
	isStranded := func(node string) bool { return runsOnPath(node) && !s.canServe(node) }
	if !s.site.BGP() && s.anyNode(isStranded) && !s.anyNode(func(node string) bool { return succeeds(node) && s.hasAPI(node) }) {
		return true
	}
	inherits := func(node string) bool { return s.isSpeakerUnsynced(node) && runsOnPath(node) }
	routesExpire := func(node string) bool {
		return s.isSpeakerUnsynced(node) && (s.nodes[node].stoppedWithoutAPI || s.now > s.nodes[node].syncedAt+29*second)
	}
	harmed := t.isAffected(s) || s.site.BGP() && s.anyNode(routesExpire)
	return harmed && (!s.anyNode(succeeds) || s.anyNode(inherits))
}

// diedBeforeFirstPing reports whether the node of a backend has died before the serving speaker began to ping it.
func diedBeforeFirstPing(s serviceView, t *frontendState) bool {
	if t.lastStableAt > s.changedAt { // the speaker has found out
		return false
	}
	return s.anyNode(func(dead string) bool {
		h := s.nodes[dead]
		// The fault of a second node calls resting speakers, which have pinged nobody.
		callsOthers := func(node string) bool {
			return node != dead && (s.nodes[node].deadAt > h.aliveAt || (s.nodes[node].speakerStoppedAt-h.aliveAt).Abs() < 2*second)
		}
		beganLater := s.editedAt[s.name] > h.aliveAt-second || s.mayHaveInactiveSpeakers() && s.anyNode(callsOthers)
		isStranger := func(node string) bool {
			unasked := h.pingsBlocked && (s.usesDSR() || s.site.BGP())
			neverHeard := unasked || !h.knownToNodes[node] || beganLater
			isOnPath := t.mayUse(node) && s.onLink(node)
			return isOnPath && node != dead && neverHeard
		}
		// To a holder without the pod network, the nodes of its new backends are the dead ones.
		isAlone := s.hadFaultSinceBoot(dead, "cut-overlay") || s.faults.Has(dead, "cut-overlay") && beganLater
		hasHeard := func(node string) bool { return node != dead && h.knownToNodes[node] }
		isAlone = isAlone || s.hadFaultSinceBoot(dead, "cut-hosts") && !s.anyNode(hasHeard)
		if t.mayUse(dead) && isAlone {
			return true
		}
		return h.aliveAt < s.now && s.hasBackendOn(dead) && s.anyNode(isStranger)
	})
}

// isFailureUndetectable reports whether a standby has nobody left to hear, or a backend's node still answers pings and tells nothing.
func isFailureUndetectable(s serviceView, t *frontendState) bool {
	connected := slices.DeleteFunc(slices.Clone(s.members), func(node string) bool { return !s.onLink(node) || !s.faults.OnLAN(node) })
	isIsolated := func(node string) bool { return s.faults.Has(node, "cut-hosts") }
	servesWithPodNetwork := func(node string) bool { return t.canServe(s, node) && !s.faults.Has(node, "cut-overlay") }
	lacksWitness := len(connected) < 2 && (s.faults.Has(Cluster, "router-down") || s.anyNode(isIsolated))
	// The standby may serve for a moment, and then return the VIP to the isolated node.
	isAffected := t.isAffected(s) || t.affectedByFault && s.anyNode(isIsolated)
	// On a second network, a standby must have seen another node there before.
	startedTooLate := func(holder string) bool {
		cutAt := s.beganAt[Fault{"cut-data", holder}]
		return s.faults.Has(holder, "cut-data") && t.mayUse(holder) && len(connected) == 1 && s.nodes[connected[0]].noSpeakerAt+2*second > cutAt
	}
	return lacksWitness && isAffected || s.anyNode(startedTooLate) || s.anyNode(func(node string) bool {
		losesReplies := s.usesNodes() && s.usesDSR() && !s.onLink(node) && s.faults.OnLAN(node)
		mayRest := s.mayHaveInactiveSpeakers()
		endsUntold := s.faults.Speaker(node) == "shutdown" && s.nodes[node].shutdownWriteFailed
		goesUnnoticed := mayRest || s.usesDSR() || s.site.BGP()
		leavesBackends := endsUntold && goesUnnoticed && s.hasBackendOn(node)
		servesAlone := s.faults.Has(node, "cut-overlay") && !s.anyNode(servesWithPodNetwork)
		return losesReplies || (mayRest && servesAlone) || leavesBackends
	})
}

// heartbeatLifetime is how long the heartbeat of a speaker without a VIP on the LAN counts.
const heartbeatLifetime = 33 * second

// missingReportsLimit is the exception from the promise that the commands tell the truth. Its name is a heading of
// docs/troubleshooting.md.
var missingReportsLimit = knownLimit{"When `status` can be wrong", func(s serviceView, _ *frontendState) bool {
	writes := func(node string) bool {
		return s.faults.Speaker(node) == "" && s.faults.HasKubelet(node) && !s.isSpeakerUnsynced(node)
	}
	isUnnoticed := func(node string) bool {
		h := s.nodes[node]
		last := min(h.aliveAt, h.speakerWorkedAt)
		if h.syncedAt < h.poweredOffAt { // it has not written since its boot
			last = min(last, h.poweredOffAt)
		}
		hasHeard := func(other string) bool {
			inherits := h.aliveAt < s.now && !s.site.BGP() // a holder's heartbeat tells the next speaker of dead nodes
			return writes(other) && h.knownToNodes[other] && (inherits || s.nodes[other].noSpeakerAt < last)
		}
		return last < s.now && s.now < last+heartbeatLifetime && !s.anyNode(hasHeard)
	}
	bootedCutOff := func(node string) bool { return s.hadFaultSinceBoot(node, "cut-overlay", "cut-data", "cut-hosts") }
	if !s.anyNode(writes) || s.anyNode(isUnnoticed) || s.anyNode(bootedCutOff) {
		return true
	}
	onlyNodeCutOff := len(s.members) == 1 && s.faults.Has("n1", "cut-data", "cut-hosts")
	routesRefused := s.site.BGP() && s.faults.Has(Cluster, "router-refuses")
	return onlyNodeCutOff || routesRefused || s.faults.Has(Cluster, "stale-watches")
}}

// isSpeakerUnsynced reports whether the speaker of a node has not worked with the API server since it started.
func (w *world) isSpeakerUnsynced(node string) bool {
	return w.nodes[node].syncedAt < w.nodes[node].noSpeakerAt
}

// hadFaultSinceBoot reports whether a node has had one of some faults since its boot.
func (w *world) hadFaultSinceBoot(node string, kinds ...string) bool {
	return w.faults.Has(node, kinds...) && w.nodes[node].aliveAt < w.nodes[node].poweredOffAt+5*second
}

// hasUndetectedHungPod reports whether a backend hangs, and no health check has had the time to notice that.
func hasUndetectedHungPod(s serviceView) bool {
	return s.anyNode(func(node string) bool {
		f := Fault{"silent", node}
		since := max(s.beganAt[f], s.editedAt[s.name])
		isUnnoticed := !s.hasHealthCheck() || s.unchecked || s.usesKubeProxy() || s.now < since+checkTime+recoveryTime
		return s.faults[f] && s.hasBackendOn(node) && isUnnoticed
	})
}

// staysWithHungPods reports whether the VIP of a Local Service is on a node whose pods hang. Failed checks do not move it.
func staysWithHungPods(s serviceView, t *frontendState) bool {
	usesOwnPods := s.isLocal() && !s.hasSetting("backend", "backends.kind", "Nodes", "Static")
	withdraws := s.site.BGP() && s.poolSettings["withdrawWithoutBackends"] == "true"
	return usesOwnPods && !withdraws && s.anyNode(func(node string) bool {
		return t.mayUse(node) && s.faults.Has(node, "silent") && s.hasBackendOn(node)
	})
}
