package stories

import (
	"slices"
	"strings"
)

// checkConnection wants a connection to last as long as its backend. With one cause only a VIP that had to move may break it.
// With more causes the promise holds while nothing happens to the Service.
func (j *judge) checkConnection(s serviceView, t *frontendState, reply Reply) {
	if j.oneCause {
		loses := func(node string) bool {
			return (t.mayUse(node) || node == reply.Broken.Node) && j.losesConnections(s, node)
		}
		isOfNode := j.faults.Any("own") && j.isUsedByOtherHost(reply.At.Addr())
		// The reset for a connection through an old holder can come after that node has been removed.
		wasRemoved := reply.Broken.Node != "" && !slices.Contains(j.members, reply.Broken.Node)
		t.hadToMove = t.hadToMove || isOfNode || wasRemoved || j.anyNode(loses)
	}
	broken := reply.Broken
	if broken.Backend == "" || j.isChanging(s.name) || !s.keepsConnections(broken.Backend) {
		return
	}
	at := j.now - broken.Waited
	excused := t.hadToMove
	if !j.oneCause {
		excused = len(j.faults) > 0 || at < t.mayBreakUntil || j.anyMissedEdit(s)
	}
	if !excused && at > j.drainsUntil[s.name] {
		j.reportViolation("connections", "a connection to %s through %v broke: %s", broken.Backend, reply.Frontend, broken.Why)
	}
}

// resetTime is how long a new holder may take to notice that packets do not pass through the old holder.
const resetTime = 4 * second

// checkHang wants a reset for a connection that cannot continue through an old holder. That needs a speaker on the nodes before it.
func (j *judge) checkHang(t *frontendState, reply Reply) {
	if j.anyNode(func(node string) bool { return j.faults.Speaker(node) != "" && !j.faults.Has(node, "poweroff") }) {
		t.lackedSpeakerAt = j.now
	}
	if min(reply.Hangs, j.now-t.lackedSpeakerAt) > resetTime+j.slack {
		j.reportViolation("connections", "a connection through %v has hung between two holders for %v", reply.Frontend, reply.Hangs)
	}
}

// checkIdleClient wants a reset for an idle client whose connection through an old holder has ended.
func (j *judge) checkIdleClient(s serviceView, t *frontendState, reply Reply) {
	if !reply.IdleClientHangs || reply.Failure != "" || len(j.faults) > 0 || j.isChanging(s.name) || j.twoNodesLostPower() {
		t.idleClientOKAt = j.now
	} else if j.now > t.idleClientOKAt+resetTime+j.slack {
		j.reportViolation("connections", "an idle client of %v has got no reset after its connection through an old holder ended", reply.Frontend)
	}
}

// twoNodesLostPower reports whether both holders may have rebooted. The manual says that such a node knows no clients.
func (j *judge) twoNodesLostPower() bool {
	powerCuts := 0
	for f := range j.beganAt {
		if f.Kind == "poweroff" {
			powerCuts++
		}
	}
	return powerCuts > 1
}

// keepsConnections reports whether a pod, a node or the server has run all the time, and no setting ends its connections.
func (s serviceView) keepsConnections(backend string) bool {
	if s.oneCause && s.poolSettings["healthCheck.removeAfterSeconds"] != "" {
		return false
	}
	// A holder that has used the pods for lack of NodePorts drains them when a NodePort returns.
	mayHaveReturned := s.hasSetting("backend", "backends.kind", "NodePort") && s.now < s.changedAt+recoveryTime
	if mayHaveReturned && s.poolSettings["drainSeconds"] != "" && strings.Contains(backend, "-") {
		return false
	}
	hasRun := func(node string) bool { return !s.oneCause || !s.nodes[node].wasDown }
	if isPod := strings.Contains(backend, "-"); !isPod {
		isStatic := s.hasSetting("backend", "backends.kind", "Static")
		if !isNode(backend) && !isStatic && s.poolSettings["healthCheck.lastResort"] != "" {
			return s.oneCause && s.poolSettings["drainSeconds"] == "" // it drains when the other backends recover
		}
		return s.oneCause && (!isNode(backend) || hasRun(backend))
	}
	return s.anyPod(func(p Pod) bool {
		drains := s.poolSettings["drainSeconds"] == "" && s.now < s.editedAt[s.name]+drainTime
		stays := s.isReady(p) || drains
		if s.dropsFailedPods() && (p.Unready || !s.faults.OnLAN(p.Node) || !s.onLink(p.Node)) {
			return false
		}
		return p.Name == backend && stays && hasRun(p.Node)
	})
}

// dropsFailedPods reports whether TCP shares its affinity with UDP. The manual then lets both leave a failed pod at once.
func (s serviceView) dropsFailedPods() bool {
	ranges := s.settings["fairlead.dev/port-ranges"]
	hasUDP := strings.HasSuffix(ranges, "UDP") || s.settings["ports"] != ""
	return s.settings["sessionAffinity"] != "" && ranges != "" && hasUDP
}

// losesConnections reports whether a plain announcer on a node would lose its connections now, or the manual lets
// the VIP move from there.
func (j *judge) losesConnections(s serviceView, node string) bool {
	if j.faults.Has(node, "poweroff", "shutdown", "damage-ipvs", "damage-nft") || j.objects[node] == nil {
		return true
	}
	if s.usesRelay() && j.faults.Has(node, "kill-relay") {
		return true
	}
	if len(j.members) == 2 && j.faults.Any("cut-hosts") { // two nodes cannot tell which of them is isolated
		return true
	}
	// A holder without a backend cannot tell that the whole switch has failed, or that a backend's link has just returned.
	if !s.hasBackendOn(node) && (j.faults.Has(node, "cut-data") || j.anyNode(s.lostDataLinkBriefly)) {
		return true
	}
	// Off the link, each node misses the announcers, and replaces them. A new node may replace one too.
	if s.site.BGP() && s.limitsAnnouncers() && (!s.onLink(node) || len(j.members) > j.site.Nodes) {
		return true
	}
	// The router has dropped the routes of all nodes, and their sessions return in any order.
	cut := Fault{"cut-lan", node}
	sessionMayHaveEnded := j.faults[cut] && j.now > j.beganAt[cut]+s.routerDetectionTime()*2/3
	if s.site.BGP() && sessionMayHaveEnded && len(j.members) > 1 {
		return true
	}
	mayFinish := len(j.faults) == 0 || j.isPausing(node)
	return s.mustLeave(node) && s.hasSuccessor(node) && (!mayFinish || !s.oldHolderFinishesConnections())
}

// isPausing reports whether a node has just lost a link, or stands still. It may then return in time to finish its connections.
func (j *judge) isPausing(node string) bool {
	return slices.ContainsFunc([]string{"cut-lan", "cut-carrier", "cut-data", "cut-data-carrier"}, func(kind string) bool {
		f := Fault{kind, node}
		return j.faults[f] && j.now < j.beganAt[f]+longestPause-j.slack
	})
}

// oldHolderFinishesConnections reports whether the Service has Masquerade to its pods in Layer 2 mode.
func (s serviceView) oldHolderFinishesConnections() bool {
	hasPods := !s.hasSetting("backend", "backends.kind", "Nodes", "NodePort", "Static")
	return hasPods && !s.site.BGP() && !s.usesDSR() && !s.usesKubeProxy() && !s.usesRelay()
}

// lostDataLinkBriefly reports whether the only node with backends had a link failure of about a second.
func (s serviceView) lostDataLinkBriefly(node string) bool {
	f := Fault{"cut-data", node}
	hasOtherBackend := s.anyNode(func(other string) bool { return other != node && s.hasBackendOn(other) })
	return s.endedAt[f] > 0 && !s.faults[f] && s.endedAt[f] < s.beganAt[f]+2*second && s.hasBackendOn(node) && !hasOtherBackend
}

func (s serviceView) hasSuccessor(node string) bool {
	return s.anyNode(func(other string) bool { return other != node && s.mayTakeOver(other) })
}

// mustLeave reports whether the manual moves a VIP away from a node, if another node can serve.
func (s serviceView) mustLeave(node string) bool {
	staysInCordon := !s.site.BGP() && !s.usesDSR() && !s.nodes[node].hadTerminatingPod
	if settings := s.objects[node]; settings[maintenanceLabel] != "" || settings["unschedulable"] != "" && !staysInCordon {
		return true
	}
	noAPI := Fault{"cut-api", node}
	if s.faults.Has(node, "kill", "freeze") || s.faults[noAPI] && s.now > s.beganAt[noAPI]+servesWithoutAPIFor || !s.faults.OnLAN(node) || !s.onLink(node) {
		return true
	}
	withdrawsRoutes := s.site.BGP() && s.faults.Has(node, "restart") && s.objects["peer"]["gracefulRestart"] == "false"
	if withdrawsRoutes || s.aloneLostGateway(node) {
		return true
	}
	return slices.ContainsFunc(s.servicesSharingVIP(), func(o serviceView) bool {
		followsPods := o.hasEgress() && s.now < s.editedAt[o.name]+editTime
		othersDoBetter := !o.canServe(node) && o.anyNode(o.canServe)
		return followsPods || othersDoBetter
	})
}

// aloneLostGateway reports whether a node has lost the pool's gateway, and another one reaches it.
func (s serviceView) aloneLostGateway(node string) bool {
	reaches := func(node string) bool { return !s.faults.Has(node, "cut-gateway") }
	return s.poolSettings["gateways"] != "" && !reaches(node) && s.anyNode(reaches)
}

// mayTakeOver reports whether a node is sound, and a candidate for the VIP. When a switch fails, no node is.
func (s serviceView) mayTakeOver(node string) bool {
	isSound := s.onLink(node) && s.faults.OnLAN(node) && s.faults.Speaker(node) == ""
	needsPod := s.isLocal() && !s.hasSetting("backend", "backends.kind", "Nodes", "NodePort", "Static")
	if needsPod && !s.hasPodOn(node) {
		return false
	}
	return isSound && selectorMatches(s.poolSettings["nodeSelector"], node)
}
