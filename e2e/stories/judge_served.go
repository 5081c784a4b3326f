package stories

import (
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	// editTime is how long an edit of a Service or its pool may take, and controllerTime the election of another controller.
	editTime, controllerTime = 6 * second, 20 * second
	// steadyTime is how long all requests must succeed to end an allowance.
	steadyTime = 2 * second
	// handoverTime is how long an old holder serves on, with a second to read the Leases.
	handoverTime = 6 * second
	// drainTime is the default of drainSeconds.
	drainTime = 30 * second
	// conflictTime is how long the condition AddressConflict outlasts the other host.
	conflictTime = 60 * second
	// ownedTime is how long an address counts as that of a node after its speaker has reported the loss.
	ownedTime = 20 * second
	// holdTime is how long a router without BFD uses a dead node, and checkTime how long a default health check takes.
	holdTime, checkTime = 9 * second, 19 * second
)

// checkServed wants every request answered that a node can serve, except for the manual's times and limits.
func (j *judge) checkServed(s service, t *track, reply Reply) {
	if j.hasReturned(t, j.changedAt) {
		t.steadyAt = j.now
	}
	if j.hasReturned(t, t.excusedAt) {
		t.excusedUntil = min(t.excusedUntil, j.now)
	}
	outcome := j.classify(s, t, reply.Frontend)
	j.count(t, outcome)
	exempt := outcome != owed && outcome != allowed
	if exempt && (len(j.faults) > 0 || reply.Failure != "") {
		j.excuse(t, s.timeToReturn())
	}
	if exempt || reply.Failure == "" {
		return
	}
	j.awaitedAt = j.now
	if outcome == allowed {
		j.checkFrozenGap(t, reply)
		return
	}
	if j.now > t.wrongAt+j.slack/2 {
		t.wrongSince = j.now
	}
	t.wrongAt = j.now
	if j.now >= t.wrongSince+j.slack {
		j.broken("served", "%v: %s", reply.Frontend, reply.Failure)
	}
}

// classify returns whether a request is owed an answer, or why not.
func (j *judge) classify(s service, t *track, f Frontend) string {
	canServe := func(node string) bool { return t.canServe(s, node) && t.canServe(j.asAccepted(s), node) }
	if !j.isOpen(f) || !j.anyNode(canServe) {
		return nobodyCan
	}
	if j.isStolen(f.At.Addr()) {
		return addressLost
	}
	if s.faults.Any("silent") && !s.isChecked() && s.mustHaveEjected(f) {
		return owed
	}
	if name := findLimit(s, t); name != "" {
		return name
	}
	if j.now < t.excusedUntil || j.isChanging(s.name) {
		return allowed
	}
	return owed
}

func (j *judge) count(t *track, outcome string) {
	if len(j.faults) == 0 {
		t.hit = false
		return
	}
	j.verdict.Requests.InFaults[outcome]++
	if t.hit {
		j.verdict.Requests.AfterHit[outcome]++
	}
}

// hasReturned reports whether a frontend has answered steadily after some time, so that its allowance ends.
func (j *judge) hasReturned(t *track, since time.Duration) bool {
	if j.now < max(t.failedAt, since)+steadyTime+j.slack {
		return false
	}
	return !j.anyNode(func(node string) bool { return t.mayUse(node) && j.servesOnlyForNow(node) })
}

// servesOnlyForNow reports whether the gap of a fault may still lie ahead. The addresses and routes of a node without a working
// speaker expire, and a speaker that has just read of its successor lets go after the handover.
func (j *judge) servesOnlyForNow(node string) bool {
	informedFor := j.now - j.nodes[node].uninformed
	catchesUp := informedFor > 0 && informedFor < handoverTime+j.slack
	return j.faults.Speaker(node) != "" || catchesUp
}

// asAccepted returns a Service with the settings that it keeps while its last edit is refused.
func (j *judge) asAccepted(s service) service {
	if j.isRefused(s.name) && j.accepted[s.name] != nil {
		s.own = j.accepted[s.name]
	}
	return s
}

// isStolen reports whether a stranger or a node uses an address. It takes the first one of the pool.
func (j *judge) isStolen(addr netip.Addr) bool {
	hadIt := func(node string) bool { return j.nodes[node].owned > 0 && j.now < j.nodes[node].owned+ownedTime }
	return (j.faults.Any("stranger") || j.anyNode(hadIt)) && slices.Contains(j.stage.Layout().FirstAddresses(), addr)
}

// canServe also wants a speaker on the node. While that restarts, the kernel serves what it has.
func (t *track) canServe(s service, node string) bool {
	speaker := s.faults.Speaker(node)
	inherited := speaker == "restart" && slices.Contains(t.via, node) && !t.isHarmed(s)
	runs := speaker == "" || inherited || s.kernelServesOn(node)
	return runs && s.canServe(node)
}

func (t *track) mayUse(node string) bool { return t.via == nil || slices.Contains(t.via, node) }

// harms reports whether a fault would also cost requests with an announcer that stays where it is.
func (t *track) harms(s service, f Fault) bool {
	if f.Kind == "kill-relay" {
		return s.usesRelay() && t.mayUse(f.Target)
	}
	if concerns := kinds[f.Kind].concerns; concerns != nil && !concerns(s) {
		return false
	}
	isHarmless := s.takes(f) == 0 && f.Kind != "kill"
	cutsUnusedNetwork := f.cutsLAN() && s.site.Networks == 2 && !s.usesNodeAddresses()
	if isHarmless || cutsUnusedNetwork {
		return false
	}
	return t.mayUse(f.Target) || s.hasBackendOn(f.Target)
}

func (t *track) isHarmed(s service) bool {
	for f := range s.faults {
		if t.harms(s, f) {
			return true
		}
	}
	return t.failedAt >= t.answeredAt && s.now < t.excusedUntil
}

func (j *judge) excuse(t *track, d time.Duration) {
	if d > 0 {
		t.excusedAt = j.now
		t.excusedUntil = max(t.excusedUntil, j.now+d+j.slack)
	}
	t.movingUntil = max(t.movingUntil, t.excusedUntil, j.now+recoveryTime+j.slack)
}

// takes returns the manual's time for a fault alone.
func (s service) takes(f Fault) time.Duration {
	if (f.Kind == "kill" || f.Kind == "restart") && s.objects["peer"]["gracefulRestart"] == "false" {
		return second
	}
	if kinds[f.Kind].takes > 0 && s.awaitsEgressNode() { // only a heartbeat decides
		return max(kinds[f.Kind].takes, kinds["freeze"].takes)
	}
	if f.cutsLAN() && s.site.Networks == 2 && s.usesNodes() { // the holder keeps the clients, and loses the way to its backends
		return max(kinds[f.Kind].takes, kinds["cut-overlay"].takes)
	}
	return kinds[f.Kind].takes
}

// awaitsEgressNode reports whether the VIP follows pods with egress, and its backends may be on nodes that do not stand by.
func (s service) awaitsEgressNode() bool {
	isExcluded := func(p Pod) bool { return !selects(s.pool["nodeSelector"], p.Node) }
	return slices.ContainsFunc(s.sharers(), service.hasEgress) && (len(s.sharers()) > 1 || s.anyPod(isExcluded))
}

// refusesAfterReturn reports whether a node that a fault has cut off may get clients before its health checks pass again.
func (s service) refusesAfterReturn(f Fault) bool {
	withdraws := s.site.BGP() && s.pool["withdrawWithoutBackends"] == "true"
	return s.pool["healthCheck.whenAllFail"] == "Closed" && !withdraws && f.cutsLAN()
}

// longer adds the times of routers and health checks.
func (s service) longer(d time.Duration) time.Duration {
	if d >= recoveryTime {
		d += second // a revocation waits for ten seconds after an outage, and the takeover follows
	}
	if d >= recoveryTime && s.isChecked() {
		d += checkTime
	}
	if d > 0 {
		d += s.routerTime()
	}
	return d
}

// isAlone reports whether no fault of another node or kind exists, or has just ended. The steps of a reboot count as one.
func (w *world) isAlone(f Fault) bool {
	reboot := []string{"shutdown", "no-pods", "poweroff"}
	recent := maps.Clone(w.faults)
	for other, at := range w.endedAt {
		recent[other] = recent[other] || w.now < at+recoveryTime
	}
	for other, counts := range recent {
		same := other == f || other.Target == f.Target && slices.Contains(reboot, f.Kind) && slices.Contains(reboot, other.Kind)
		if counts && (!same || w.faults[other] && w.endedAt[other] > 0) {
			return false
		}
	}
	return true
}

// faultsChanged gives Fairlead the manual's time for each fault that has begun or ended.
func (j *judge) faultsChanged(faults Faults) {
	var changed []Fault
	for f := range j.faults {
		if !faults[f] {
			j.endedAt[f] = j.now
			changed = append(changed, f)
		}
	}
	for f := range faults {
		if !j.faults[f] {
			j.beganAt[f] = j.now
			changed = append(changed, f)
		}
	}
	j.faults = faults
	for frontend, t := range j.tracks {
		s := j.service(frontend.Service)
		for _, f := range changed {
			t.hit = t.hit || t.harms(s, f)
			j.excuse(t, s.longer(t.allowance(s, f)))
		}
	}
}

// allowance returns for how long the beginning or the end of a fault may cost requests.
func (t *track) allowance(s service, f Fault) time.Duration {
	began := s.faults[f]
	if !began && s.refusesAfterReturn(f) {
		return recoveryTime
	}
	if !t.harms(s, f) && !t.isHarmed(s) && s.now >= t.excusedUntil {
		return 0
	}
	meetsAnother := !s.isAlone(f) || s.now < s.editedAt[s.name]+editTime
	if meetsAnother && !s.oneCause {
		return recoveryTime
	}
	if !began && !t.isHarmed(s) {
		return 0
	}
	if s.oneCause {
		return s.takesAlone(f)
	}
	return s.takes(f)
}

// objectChanged excuses the Services that an edit is about, and no bystander.
func (j *judge) objectChanged(name string, before, after values) {
	const key = "fairlead.dev/share-key"
	if !j.isRefused(name) {
		j.accepted[name] = before
	}
	takes := editTime
	for _, f := range []Fault{noAPI, {"kill-controller", Cluster}, {"api-slow", Cluster}, {"stale-watches", Cluster}} {
		if at, ended := j.endedAt[f]; ended && j.now < at+controllerTime {
			takes = editTime + controllerTime
		}
	}
	for _, other := range j.services {
		shares := j.objects[other][key] != "" && before[key]+after[key] != ""
		switch {
		case isNode(name) && (before == nil || after == nil):
			j.edited(other, kinds["delete-node"].takes, true)
			if j.service(other).usesKubeProxy() { // it ends with its Node, and returns after a back-off
				j.changingUntil[other] = j.now + 45*second
			}
		case isNode(name):
			j.edited(other, 0, true)
		case name == other || name == "pool" || name == "peer" || shares:
			j.changingUntil[other] = max(j.changingUntil[other], j.now+takes)
			j.edited(other, 0, true)
			if before != nil {
				j.drainsUntil[other] = j.changingUntil[other] + drainTime
			}
		}
	}
}

func (j *judge) podsChanged(pods []Pod) {
	before := j.pods
	j.pods = pods
	for _, p := range slices.Concat(before, pods) {
		if slices.Contains(before, p) == slices.Contains(pods, p) {
			continue
		}
		owner := j.service(p.Service)
		if !owner.isLocal() && !owner.hasEgress() {
			j.edited(p.Service, 0, false)
			continue
		}
		for _, s := range owner.sharers() {
			j.edited(s.name, 0, true)
		}
	}
}

// edited notes a change in the API server that concerns a Service, and may move its VIPs.
func (j *judge) edited(name string, takes time.Duration, moves bool) {
	j.editedAt[name] = j.now
	s := j.service(name)
	for f, t := range j.tracks {
		switch {
		case f.Service != name:
		case t.isHarmed(s) || j.faults.Has(Cluster, "api-slow"):
			j.excuse(t, s.longer(recoveryTime))
		case moves:
			j.excuse(t, takes)
		}
	}
}
