package stories

import (
	"cmp"
	"slices"
	"time"
)

// noAPI is the fault that the API server takes no writes, for whatever reason.
var noAPI = Fault{"no-api", Cluster}

// world is all that the judge knows beside what the client sees: what the runner has done, and when.
type world struct {
	site      Site
	services  []string
	now       time.Duration
	changedAt time.Duration
	faults    Faults
	objects   map[string]objectSettings
	pods      []Pod
	// beganAt and endedAt are when each fault last began and ended.
	beganAt, endedAt map[Fault]time.Duration
	// editedAt is when each Service last changed in the API server, with its pool, its pods or the Nodes.
	editedAt map[string]time.Duration
	// nodes has all nodes that have been members of the cluster.
	nodes   map[string]*nodeHistory
	members []string
	// oneCause is set while a story with one cause plays.
	oneCause bool
}

func newWorld(story Story) *world {
	w := &world{
		site: story.Site, services: story.services(), faults: Faults{}, objects: map[string]objectSettings{},
		beganAt: map[Fault]time.Duration{}, endedAt: map[Fault]time.Duration{}, editedAt: map[string]time.Duration{},
		nodes: map[string]*nodeHistory{},
	}
	for _, node := range w.site.NodeNames() {
		w.addMember(node)
	}
	return w
}

// addMember adds a node that has just booted.
func (w *world) addMember(node string) {
	w.members = append(w.members, node)
	w.objects[node] = objectSettings{}
	w.nodes[node] = &nodeHistory{knownToNodes: map[string]bool{}, poweredOffAt: w.now, deadAt: w.now, noSpeakerAt: w.now, unsyncedAt: w.now}
}

// mayHaveInactiveSpeakers reports whether the cluster has had more speakers than candidates.
func (w *world) mayHaveInactiveSpeakers() bool { return len(w.nodes) > w.site.Candidates }

// nodeHistory has the last times at which something was true of a node.
type nodeHistory struct {
	// poweredOffAt: it had no power. noSpeakerAt: no process of a speaker existed. syncedAt: the speaker had been working with the API
	// server for a while.
	poweredOffAt, noSpeakerAt, unsyncedAt, syncedAt time.Duration
	// kubeletSeenAt: it reached the API server. notReadyAt: Kubernetes may have called the node and its pods not ready.
	kubeletSeenAt, notReadyAt time.Duration
	// restartedAt: its speaker ended while the router could hear that.
	restartedAt time.Duration
	// aliveAt: the node and its pods could be reached. knownToNodes has the nodes whose speakers had heard it then, and have had power since.
	aliveAt, deadAt time.Duration
	knownToNodes    map[string]bool
	// shutdownWriteFailed says that the node shuts down, and its speaker could not write that. It ends with the power.
	shutdownWriteFailed bool
	// stoppedWithoutAPI says that its last speaker stopped without the API server. Routers then wait only for their hold time.
	stoppedWithoutAPI bool
	// ownedAddressAt is when its last report may have had the first address of the pool.
	ownedAddressAt time.Duration
	// speakerWorkedAt is when its speaker last worked, and speakerStoppedAt when it last ceased to.
	speakerWorkedAt, speakerStoppedAt time.Duration
	// pingsBlocked says that a firewall dropped pings when the node was last alive.
	pingsBlocked bool
	// hadTerminatingPod says that a pod on it has terminated, which makes a cordon a drain.
	hadTerminatingPod bool
	// wasDown says that its pods have ended at some time, or that Kubernetes may have given them up.
	wasDown bool
}

// nodeGrace is the least time after which Kubernetes gives a silent node up.
const nodeGrace = 30 * second

func (w *world) updateNodeHistories() {
	for _, node := range w.members {
		h := w.nodes[node]
		w.updateLiveness(node, h)
		speaker := w.faults.Speaker(node)
		if (speaker == "kill" || speaker == "restart") && w.onLink(node) {
			h.restartedAt = w.now
		}
		if !w.faults.Has(node, "shutdown") {
			h.shutdownWriteFailed = speaker != "" || !w.hasAPI(node)
		}
		if speaker == "" {
			h.speakerWorkedAt = w.now
		} else if w.now < h.speakerWorkedAt+2*second {
			h.speakerStoppedAt = h.speakerWorkedAt
			h.stoppedWithoutAPI = speaker == "restart" && !w.hasAPI(node)
		}
		if speaker == "poweroff" {
			h.shutdownWriteFailed = false
			h.poweredOffAt = w.now
		}
		if speaker != "" && speaker != "freeze" {
			h.noSpeakerAt = w.now
		}
		if speaker != "" || !w.hasAPI(node) || w.faults.Has(Cluster, "stale-watches") {
			h.unsyncedAt = w.now
		} else if w.now > h.unsyncedAt+3*second {
			h.syncedAt = w.now
		}
		if w.faults.Has(node, "own") || h.syncedAt < h.ownedAddressAt {
			h.ownedAddressAt = w.now
		}
		if w.hasAPI(node) {
			h.kubeletSeenAt = w.now
		} else if w.now > h.kubeletSeenAt+nodeGrace && !w.faults.HasKubelet(node) || h.notReadyAt > h.kubeletSeenAt {
			h.notReadyAt = w.now
			for _, service := range w.services {
				w.editedAt[service] = w.now
			}
		}
	}
}

func (w *world) updateLiveness(node string, h *nodeHistory) {
	if w.faults.Has(node, "poweroff", "no-pods") || w.objects[node] == nil || h.notReadyAt > 0 {
		h.wasDown = true
	}
	h.hadTerminatingPod = h.hadTerminatingPod || slices.ContainsFunc(w.pods, func(p Pod) bool { return p.Node == node && p.Terminating })
	if w.onLink(node) && !w.faults.Has(node, "no-pods", "cut-overlay") {
		h.aliveAt = w.now
		h.pingsBlocked = w.faults.Has(node, "cut-ping") || w.site.Families == "ipv4" && w.faults.Has(node, "cut-ping4")
	} else {
		h.deadAt = w.now
	}
	for other, peer := range w.nodes {
		switch {
		case w.faults.Has(other, "poweroff"), w.now < h.aliveAt+second && w.now < peer.noSpeakerAt+2*second:
			h.knownToNodes[other] = false
		case h.aliveAt == w.now && w.now > max(h.deadAt, peer.deadAt)+second && !w.isSpeakerUnsynced(other):
			h.knownToNodes[other] = true
		}
	}
}

func (w *world) apiWorks() bool          { return !w.faults[noAPI] }
func (w *world) hasAPI(node string) bool { return w.apiWorks() && w.faults.HasKubelet(node) }

// anyNode reports whether a node passes a test.
func (w *world) anyNode(passes func(node string) bool) bool {
	return slices.ContainsFunc(w.members, passes)
}

// onLink reports whether a node is on the link of the client or its router, which also carries the pod network.
func (w *world) onLink(node string) bool {
	if w.site.Networks == 2 {
		return !w.faults.Has(node, "poweroff", "cut-data", "cut-data-carrier")
	}
	return w.faults.OnLAN(node)
}

// serviceView is the view of the world from one Service.
type serviceView struct {
	*world
	name                   string
	settings, poolSettings objectSettings
	// unchecked is true while the judge looks at a UDP frontend, to which the stories' health checks do not apply.
	unchecked bool
}

func (w *world) serviceView(name string) serviceView {
	return serviceView{world: w, name: name, settings: w.objects[name], poolSettings: w.objects["pool"]}
}

// hasSetting reports whether the Service's annotation or the pool's field has one of some values. Either may apply.
func (s serviceView) hasSetting(annotation, field string, among ...string) bool {
	return slices.Contains(among, s.settings["fairlead.dev/"+annotation]) || slices.Contains(among, s.poolSettings[field])
}

func (s serviceView) isLocal() bool { return s.settings["externalTrafficPolicy"] == "Local" }
func (s serviceView) hasEgress() bool {
	return s.settings["fairlead.dev/egress"] != "" && s.poolSettings["allowEgress"] == "true"
}
func (s serviceView) blocksClient() bool {
	return s.settings["loadBalancerSourceRanges"] == "$STRANGERS"
}
func (s serviceView) usesNodes() bool {
	return s.hasSetting("backend", "backends.kind", "Nodes", "NodePort")
}
func (s serviceView) usesRelay() bool {
	return s.hasSetting("proxy-protocol", "proxyProtocol", "v1", "v2")
}

func (s serviceView) usesKubeProxy() bool {
	return s.hasSetting("forwarding", "forwarding", "ServiceProxy") || s.hasSetting("backend", "backends.kind", "NodePort")
}

func (s serviceView) hasHealthCheck() bool {
	return s.settings["fairlead.dev/health-check"] != "" || s.poolSettings["healthCheck.intervalSeconds"] != ""
}

func (s serviceView) forwarding() string {
	return cmp.Or(s.settings["fairlead.dev/forwarding"], s.poolSettings["forwarding"])
}

// usesNodeAddresses reports whether packets may go to the first addresses of nodes.
func (s serviceView) usesNodeAddresses() bool {
	return s.usesNodes() || s.site.BGP() || s.usesDSR()
}

func (s serviceView) usesDSR() bool {
	return s.hasSetting("forwarding", "forwarding", "Transparent", "Direct", "Tunnel") || s.site.BGP() && s.poolSettings["forwarding"] == ""
}

// limitsAnnouncers reports whether the VIP has maxAnnouncers, from its pool or as the default for session affinity.
func (s serviceView) limitsAnnouncers() bool {
	return s.poolSettings["maxAnnouncers"] != "" || slices.ContainsFunc(s.servicesSharingVIP(), func(o serviceView) bool {
		isSticky := o.settings["sessionAffinity"] != "" && o.forwarding() == ""
		hasAggregate := o.poolSettings["aggregate.ipv4Length"]+o.poolSettings["aggregate.ipv6Length"] != ""
		hasPods := !o.hasSetting("backend", "backends.kind", "Nodes", "NodePort", "Static")
		followsPods := o.isLocal() || o.hasEgress()
		isExempt := hasAggregate || followsPods || o.usesRelay()
		return isSticky && hasPods && !isExempt
	})
}

// servicesSharingVIP returns the Services that may have the same VIP, with the Service itself.
func (s serviceView) servicesSharingVIP() (all []serviceView) {
	const key = "fairlead.dev/share-key"
	for _, name := range s.services {
		if other := s.serviceView(name); name == s.name || s.settings[key] != "" && other.settings[key] != "" {
			all = append(all, other)
		}
	}
	return all
}

// selectorMatches reports whether the stories' one node selector, if it is set, admits a node.
func selectorMatches(selector, node string) bool {
	return selector == "" || node == "n1" || node == "n2"
}

func (s serviceView) anyPod(passes func(Pod) bool) bool {
	return slices.ContainsFunc(s.pods, func(p Pod) bool { return p.Service == s.name && passes(p) })
}

func (s serviceView) hasPodOn(node string) bool {
	return s.anyPod(func(p Pod) bool { return p.Node == node })
}

func (s serviceView) hasBackendOn(node string) bool { return s.usesNodes() || s.hasPodOn(node) }

func (s serviceView) isReady(p Pod) bool {
	h := s.nodes[p.Node]
	return !p.Unready && !p.Terminating && h.notReadyAt < h.kubeletSeenAt && s.objects[p.Node] != nil
}

// reaches reports whether a node gets an answer from the programs of another node, or its own.
func (s serviceView) reaches(from, to string) bool {
	connected := func(node string) bool {
		return s.onLink(node) && !s.faults.Has(node, "cut-overlay") && (!s.usesNodeAddresses() || s.faults.OnLAN(node))
	}
	return !s.faults.Has(to, "poweroff", "no-pods", "silent") && (from == to || connected(from) && connected(to))
}

// lacksModule reports whether the kernel of a node may lack a module that the Service's VIP needs.
func (s serviceView) lacksModule(node string) bool {
	choosesScheduler := func(o serviceView) bool {
		return o.settings["fairlead.dev/scheduler"]+o.poolSettings["scheduler"] != ""
	}
	return s.faults.Has(node, "lack-ipvs", "lack-mh") ||
		s.faults.Has(node, "lack-schedulers") && slices.ContainsFunc(s.servicesSharingVIP(), choosesScheduler)
}

// canServe reports whether a node is allowed to have the VIP, is on the client's link, and reaches a living, ready backend.
func (s serviceView) canServe(node string) bool {
	if s.objects[node] == nil || !selectorMatches(s.poolSettings["nodeSelector"], node) || !s.onLink(node) || s.lacksModule(node) {
		return false
	}
	lacksRouter := s.site.BGP() && s.faults.Has(Cluster, "router-down", "router-refuses")
	lacksRelay := s.usesRelay() && s.faults.Has(node, "kill-relay")
	if lacksRouter || lacksRelay {
		return false
	}
	isBackend := func(other string) bool {
		isSelected := selectorMatches(s.poolSettings["backends.nodeSelector"]+s.settings["fairlead.dev/backend-nodes"], other)
		if !isSelected || !s.reaches(node, other) || !s.isReady(Pod{Node: other}) {
			return false
		}
		return !s.isLocal() || s.anyPod(func(p Pod) bool { return p.Node == other && s.isReady(p) })
	}
	if s.usesNodes() && !s.anyNode(isBackend) {
		return false
	}
	return s.anyPod(func(p Pod) bool { return s.isReady(p) && s.reaches(node, p.Node) && (!s.isLocal() || p.Node == node) })
}

// conflictEnded returns when a stranger or a node last gave the first address of the pool up.
func (w *world) conflictEnded() (last time.Duration, ended bool) {
	last = w.endedAt[Fault{"stranger", Cluster}]
	for _, h := range w.nodes {
		last = max(last, h.ownedAddressAt)
	}
	return last, last > 0
}
