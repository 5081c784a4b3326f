package stories

import (
	"net/netip"
	"slices"
	"strings"
)

// checkSettings wants source ranges, source IPs and affinity to hold, unless the Service's condition says why not.
func (j *judge) checkSettings(s serviceView, t *frontendState, reply Reply) {
	last := t.lastBackend
	t.lastBackend = ""
	if j.isChanging(s.name) || j.anyMissedEdit(s) {
		return
	}
	if s.blocksClient() && len(reply.Answers) > 0 && !j.isTableMissing() {
		j.reportViolation("settings", "%v answers a client outside its source ranges", reply.Frontend)
	}
	j.checkSourceIP(s, t, reply)
	if len(j.faults) > 0 || j.now < t.mayBreakUntil {
		return
	}
	for _, answer := range reply.Answers {
		owner, _, isPod := strings.Cut(answer.Backend, "-")
		switch {
		case isPod && owner != s.name:
			j.reportViolation("bystanders", "pod %s answers at %v", answer.Backend, reply.Frontend)
		case j.conditionExplains(s.name) || j.conditionLags(s) || j.now < j.editedAt[s.name]+editTime:
			return
		case s.settings["sessionAffinity"] != "" && last != "" && last != answer.Backend:
			j.reportViolation("settings", "%v has session affinity, and both %s and %s answer", reply.Frontend, last, answer.Backend)
		}
		last, t.lastBackend = answer.Backend, answer.Backend
	}
}

// checkSourceIP wants backends to see the client, also while pods come and go. Faults excuse only SNAT in place of a
// tunnel or of DSR, and SNAT for an aggregate.
func (j *judge) checkSourceIP(s serviceView, t *frontendState, reply Reply) {
	if s.usesRelay() || j.conditionExplains(s.name) || j.conditionLags(s) {
		return
	}
	isQuiet := len(j.faults) == 0 && j.now >= t.mayBreakUntil
	hasAggregate := s.poolSettings["aggregate.ipv4Length"]+s.poolSettings["aggregate.ipv6Length"] != ""
	for _, answer := range reply.Answers {
		isLocal := s.isLocal() && strings.Contains(answer.Backend, "-") && !s.usesNodes()
		avoidsSNAT := slices.Contains([]string{"Transparent", "Direct", "Tunnel"}, s.forwarding()) && s.anyPod(s.isReady)
		if !answer.SawClient && (isLocal && (isQuiet || !hasAggregate) || avoidsSNAT && isQuiet) {
			j.reportViolation("settings", "%v: %s does not see the client's source IP", reply.Frontend, answer.Backend)
		}
	}
}

// isTableMissing reports whether another program has removed a table of nftables, and no speaker has worked there since.
func (j *judge) isTableMissing() bool {
	return j.anyNode(func(node string) bool {
		f := Fault{"damage-nft", node}
		return j.faults[f] || j.nodes[node].syncedAt < j.endedAt[f]+eventKinds[f.Kind].allowedOutage+j.slack
	})
}

// conditionLags reports whether a Service has changed while no controller may have been leading.
func (j *judge) conditionLags(s serviceView) bool {
	at, ended := j.endedAt[noAPI]
	return ended && j.editedAt[s.name] >= at && j.now < at+controllerTime
}

// anyMissedEdit reports whether a speaker may not have read the last edit of a Service.
func (j *judge) anyMissedEdit(s serviceView) bool {
	return j.anyNode(func(node string) bool { return j.nodes[node].syncedAt+editTime < j.editSettlesAt[s.name]+second })
}

// checkEgress wants a way out for each pod, and a VIP as source IP only for the pods that asked for it.
func (j *judge) checkEgress() {
	owners := map[netip.Addr][]string{}
	for _, name := range j.services {
		for _, addr := range j.addressesOf(name) {
			owners[addr] = append(owners[addr], name)
		}
	}
	if !slices.ContainsFunc(j.services, func(name string) bool { return j.serviceView(name).hasEgress() }) {
		return
	}
	for _, p := range j.pods {
		s := j.serviceView(p.Service)
		together := !s.anyPod(func(other Pod) bool { return other.Node != p.Node })
		for _, vip := range j.addressesOf(p.Service) {
			switch source, err := j.stage.SourceOf(p, vip.Is4()); {
			case j.isChanging(p.Service):
			case err != nil:
				j.reportViolation("settings", "pod %s has no way out: %v", p.Name, err)
			case owners[source] != nil && (source != vip || !s.hasEgress()):
				j.reportViolation("settings", "pod %s leaves with the VIP of %v", p.Name, owners[source])
			case s.hasEgress() && together && source != vip && !j.conditionExplains(p.Service) && !j.hasConflict(p.Service):
				j.reportViolation("settings", "pod %s leaves with %v instead of its VIP, and no condition says why", p.Name, source)
			}
		}
	}
}
