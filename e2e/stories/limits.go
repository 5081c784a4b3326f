package stories

import "slices"

// limit is an exception from the promise that a client is served. Its name begins an entry of the list in
// docs/reference/failover-limits.md.
type limit struct {
	name    string
	applies func(s service, t *track) bool
}

// limitsOfSeveralCauses excuse nothing in a story with one cause.
var limitsOfSeveralCauses = []limit{
	{"A node's configuration can be outdated", isUnread},
	{"Failure detection needs an earlier response", isUnheard},
	{"Routers wait for a restarting speaker", func(s service, t *track) bool {
		return s.site.BGP() && s.anyNode(func(node string) bool {
			h := s.nodes[node]
			return t.mayUse(node) && h.informed < h.restarted && h.dead > h.restarted && s.now < h.restarted+30*second
		})
	}},
}

var limitsOfOneCause = []limit{
	{"Other nodes cannot detect every failure", isUnseen},
	{"Address conflicts take time to clear", func(s service, t *track) bool {
		at, ended := s.conflictEnded()
		mayAcquire := func(node string) bool { return s.canServe(node) && s.nodes[node].informed > at+15*second }
		return ended && t.answeredAt < at+second && !s.anyNode(mayAcquire)
	}},
	{"Some pod failures need a health check", func(s service, _ *track) bool { return !s.isChecked() && hidesHungPod(s) }},
	{"kube-proxy does not detect failed nodes", func(s service, _ *track) bool {
		return s.usesKubeProxy() && s.anyPod(func(p Pod) bool {
			return s.anyNode(func(node string) bool { return s.faults.OnLAN(node) && !s.reaches(node, p.Node) }) || !s.faults.OnLAN(p.Node)
		})
	}},
}

var limits = slices.Concat(limitsOfSeveralCauses, limitsOfOneCause)

// findLimit returns the name of the first limit that applies to a frontend, or "".
func findLimit(s service, t *track) string {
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

// isUnread reports whether a node on the way of the packets has missed a change, or no successor knows the cluster.
func isUnread(s service, t *track) bool {
	forwards := func(node string) bool {
		return s.onLink(node) && (t.mayUse(node) || s.usesNodeAddresses() && s.hasBackendOn(node))
	}
	if s.anyNode(func(node string) bool { return s.isBehind(node) && forwards(node) }) {
		return true
	}
	for f := range s.faults {
		// The speaker of a node finds a host port or a broken tunnel, and the others read of the tunnel.
		hasMissed := func(node string) bool {
			return (node == f.Target || t.mayUse(node)) && s.nodes[node].informed < s.beganAt[f]+s.takes(f)
		}
		if kinds[f.Kind].concerns != nil && t.harms(s, f) && s.now > s.beganAt[f]+s.takes(f) && s.anyNode(hasMissed) {
			return true
		}
	}
	isOverdue := func(node string) bool { // a new speaker does not know since when the VIPs wait for a replacement
		h := s.nodes[node]
		beganLater := func(other string) bool { return other != node && s.nodes[other].noSpeaker > h.spoke }
		return t.mayUse(node) && s.now > h.spoke+30*second && s.now < h.spoke+33*second && s.anyNode(beganLater)
	}
	keepsOwnPods := func(node string) bool { // the node shuts down while its speaker restarts
		h := s.nodes[node]
		isReserved := s.beganAt[Fault{"restart", node}] >= h.spoke && s.now < h.spoke+33*second
		endsUntold := s.faults.Speaker(node) == "shutdown" && h.untold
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
		return t.mayUse(node) && s.nodes[node].informed < at
	}
	if s.faults.Has(Cluster, "stale-watches") && s.anyNode(mayHaveLost) { // its successor has not read that
		return true
	}
	return lacksSuccessor(s, t)
}

// isBehind reports whether a node has missed a change of the Service.
func (s service) isBehind(node string) bool {
	h := s.nodes[node]
	return h.informed < min(s.editedAt[s.name]+second, s.now) || h.informed < h.off && !s.faults.Has(node, "no-pods")
}

// lacksSuccessor reports whether a VIP must move, and no node knows enough to take it.
func lacksSuccessor(s service, t *track) bool {
	succeeds := func(node string) bool { return t.canServe(s, node) && !s.isBehind(node) && !s.isNew(node) }
	runsOnPath := func(node string) bool { return t.mayUse(node) && s.onLink(node) && s.faults.Speaker(node) == "" }
	isStranded := func(node string) bool { return runsOnPath(node) && !s.canServe(node) }
	if !s.site.BGP() && s.anyNode(isStranded) && !s.anyNode(func(node string) bool { return succeeds(node) && s.hasAPI(node) }) {
		return true
	}
	inherits := func(node string) bool { return s.isNew(node) && runsOnPath(node) }
	routesExpire := func(node string) bool {
		return s.isNew(node) && (s.nodes[node].stoppedBlind || s.now > s.nodes[node].informed+29*second)
	}
	harmed := t.isHarmed(s) || s.site.BGP() && s.anyNode(routesExpire)
	return harmed && (!s.anyNode(succeeds) || s.anyNode(inherits))
}

// isUnheard reports whether the node of a backend has died before the serving speaker began to ping it.
func isUnheard(s service, t *track) bool {
	if t.steadyAt > s.changedAt { // the speaker has found out
		return false
	}
	return s.anyNode(func(dead string) bool {
		h := s.nodes[dead]
		// The fault of a second node calls resting speakers, which have pinged nobody.
		callsOthers := func(node string) bool {
			return node != dead && (s.nodes[node].dead > h.alive || (s.nodes[node].fellSilent-h.alive).Abs() < 2*second)
		}
		beganLater := s.editedAt[s.name] > h.alive-second || s.mayRest() && s.anyNode(callsOthers)
		isStranger := func(node string) bool {
			unasked := h.unpinged && (s.usesDSR() || s.site.BGP())
			neverHeard := unasked || !h.knownTo[node] || beganLater
			isOnPath := t.mayUse(node) && s.onLink(node)
			return isOnPath && node != dead && neverHeard
		}
		// To a holder without the pod network, the nodes of its new backends are the dead ones.
		isAlone := s.bootedWith(dead, "cut-overlay") || s.faults.Has(dead, "cut-overlay") && beganLater
		hasHeard := func(node string) bool { return node != dead && h.knownTo[node] }
		isAlone = isAlone || s.bootedWith(dead, "cut-hosts") && !s.anyNode(hasHeard)
		if t.mayUse(dead) && isAlone {
			return true
		}
		return h.alive < s.now && s.hasBackendOn(dead) && s.anyNode(isStranger)
	})
}

// isUnseen reports whether a standby has nobody left to hear, or a backend's node still answers pings and tells nothing.
func isUnseen(s service, t *track) bool {
	connected := slices.DeleteFunc(slices.Clone(s.members), func(node string) bool { return !s.onLink(node) || !s.faults.OnLAN(node) })
	isIsolated := func(node string) bool { return s.faults.Has(node, "cut-hosts") }
	servesWithPodNetwork := func(node string) bool { return t.canServe(s, node) && !s.faults.Has(node, "cut-overlay") }
	lacksWitness := len(connected) < 2 && (s.faults.Has(Cluster, "router-down") || s.anyNode(isIsolated))
	return lacksWitness && t.isHarmed(s) || s.anyNode(func(node string) bool {
		losesReplies := s.usesNodes() && s.usesDSR() && !s.onLink(node) && s.faults.OnLAN(node)
		mayRest := s.mayRest()
		endsUntold := s.faults.Speaker(node) == "shutdown" && s.nodes[node].untold
		goesUnnoticed := mayRest || s.usesDSR() || s.site.BGP()
		leavesBackends := endsUntold && goesUnnoticed && s.hasBackendOn(node)
		servesAlone := s.faults.Has(node, "cut-overlay") && !s.anyNode(servesWithPodNetwork)
		return losesReplies || (mayRest && servesAlone) || leavesBackends
	})
}

// heartbeatLasts is how long the heartbeat of a speaker without a VIP on the LAN counts.
const heartbeatLasts = 33 * second

// unreported is the exception from the promise that the commands tell the truth.
var unreported = limit{"Diagnostics depend on the speakers' reports", func(s service, _ *track) bool {
	writes := func(node string) bool {
		return s.faults.Speaker(node) == "" && s.faults.HasKubelet(node) && !s.isNew(node)
	}
	isUnnoticed := func(node string) bool {
		h := s.nodes[node]
		last := min(h.alive, h.spoke)
		if h.informed < h.off { // it has not written since its boot
			last = min(last, h.off)
		}
		hasHeard := func(other string) bool {
			inherits := h.alive < s.now && !s.site.BGP() // a holder's heartbeat tells the next speaker of dead nodes
			return writes(other) && h.knownTo[other] && (inherits || s.nodes[other].noSpeaker < last)
		}
		return last < s.now && s.now < last+heartbeatLasts && !s.anyNode(hasHeard)
	}
	bootedCutOff := func(node string) bool { return s.bootedWith(node, "cut-overlay", "cut-data", "cut-hosts") }
	if !s.anyNode(writes) || s.anyNode(isUnnoticed) || s.anyNode(bootedCutOff) {
		return true
	}
	onlyNodeCutOff := len(s.members) == 1 && s.faults.Has("n1", "cut-data", "cut-hosts")
	routesRefused := s.site.BGP() && s.faults.Has(Cluster, "router-refuses")
	return onlyNodeCutOff || routesRefused || s.faults.Has(Cluster, "stale-watches")
}}

// isNew reports whether the speaker of a node has not worked with the API server since it started.
func (w *world) isNew(node string) bool { return w.nodes[node].informed < w.nodes[node].noSpeaker }

// bootedWith reports whether a node has had one of some faults since its boot.
func (w *world) bootedWith(node string, kinds ...string) bool {
	return w.faults.Has(node, kinds...) && w.nodes[node].alive < w.nodes[node].off+5*second
}

// hidesHungPod reports whether a backend hangs, and no health check has had the time to notice that.
func hidesHungPod(s service) bool {
	return s.anyNode(func(node string) bool {
		f := Fault{"silent", node}
		since := max(s.beganAt[f], s.editedAt[s.name])
		isUnnoticed := !s.isChecked() || s.usesKubeProxy() || s.now < since+checkTime+recoveryTime
		return s.faults[f] && s.hasBackendOn(node) && isUnnoticed
	})
}
