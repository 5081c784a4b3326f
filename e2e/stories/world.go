package stories

import (
	"cmp"
	"slices"
	"time"
)

// noAPI is the fault that the API server takes no writes, for whatever reason.
var noAPI = Fault{"no-api", Cluster}

// world is all that the judge knows beside what the client sees: what the director has done, and when.
type world struct {
	site      Site
	services  []string
	now       time.Duration
	changedAt time.Duration
	faults    Faults
	objects   map[string]values
	pods      []Pod
	// beganAt and endedAt are when each fault last began and ended.
	beganAt, endedAt map[Fault]time.Duration
	// editedAt is when each Service last changed in the API server, with its pool, its pods or the Nodes.
	editedAt map[string]time.Duration
	// nodes has all nodes that have been members of the cluster.
	nodes   map[string]*history
	members []string
	// oneCause is set while a story with one cause plays.
	oneCause bool
}

func newWorld(story Story) *world {
	w := &world{
		site: story.Site, services: story.services(), faults: Faults{}, objects: map[string]values{},
		beganAt: map[Fault]time.Duration{}, endedAt: map[Fault]time.Duration{}, editedAt: map[string]time.Duration{},
		nodes: map[string]*history{},
	}
	for _, node := range w.site.NodeNames() {
		w.addMember(node)
	}
	return w
}

// addMember adds a node that has just booted.
func (w *world) addMember(node string) {
	w.members = append(w.members, node)
	w.objects[node] = values{}
	w.nodes[node] = &history{knownTo: map[string]bool{}, off: w.now, dead: w.now, noSpeaker: w.now, uninformed: w.now}
}

// mayRest reports whether the cluster has had more speakers than candidates.
func (w *world) mayRest() bool { return len(w.nodes) > w.site.Candidates }

// history has the last times at which something was true of a node.
type history struct {
	// off: it had no power. noSpeaker: no process of a speaker existed. informed: the speaker had been working with the API
	// server for a while.
	off, noSpeaker, uninformed, informed time.Duration
	// kubelet: it reached the API server. givenUp: Kubernetes may have called the node and its pods not ready.
	kubelet, givenUp time.Duration
	// restarted: its speaker ended while the router could hear that.
	restarted time.Duration
	// alive: the node and its pods could be reached. knownTo has the nodes whose speakers had heard it then, and have had power since.
	alive, dead time.Duration
	knownTo     map[string]bool
	// untold says that the node shuts down, and its speaker could not write that. It ends with the power.
	untold bool
	// stoppedBlind says that its last speaker stopped without the API server. Routers then wait only for their hold time.
	stoppedBlind bool
	// owned is when its last report may have had the first address of the pool.
	owned time.Duration
	// spoke is when its speaker last worked, and fellSilent when it last ceased to.
	spoke, fellSilent time.Duration
	// unpinged says that a firewall dropped pings when the node was last alive.
	unpinged bool
	// wasDown says that its pods have ended at some time, or that Kubernetes may have given them up.
	wasDown bool
}

// nodeGrace is the least time after which Kubernetes gives a silent node up.
const nodeGrace = 30 * second

func (w *world) followNodes() {
	for _, node := range w.members {
		h := w.nodes[node]
		w.followLife(node, h)
		speaker := w.faults.Speaker(node)
		if (speaker == "kill" || speaker == "restart") && w.onLink(node) {
			h.restarted = w.now
		}
		if !w.faults.Has(node, "shutdown") {
			h.untold = speaker != "" || !w.hasAPI(node)
		}
		if speaker == "" {
			h.spoke = w.now
		} else if w.now < h.spoke+2*second {
			h.fellSilent = h.spoke
			h.stoppedBlind = speaker == "restart" && !w.hasAPI(node)
		}
		if speaker == "poweroff" {
			h.untold = false
			h.off = w.now
		}
		if speaker != "" && speaker != "freeze" {
			h.noSpeaker = w.now
		}
		if speaker != "" || !w.hasAPI(node) || w.faults.Has(Cluster, "stale-watches") {
			h.uninformed = w.now
		} else if w.now > h.uninformed+3*second {
			h.informed = w.now
		}
		if w.faults.Has(node, "own") || h.informed < h.owned {
			h.owned = w.now
		}
		if w.hasAPI(node) {
			h.kubelet = w.now
		} else if w.now > h.kubelet+nodeGrace && !w.faults.HasKubelet(node) || h.givenUp > h.kubelet {
			h.givenUp = w.now
			for _, service := range w.services {
				w.editedAt[service] = w.now
			}
		}
	}
}

func (w *world) followLife(node string, h *history) {
	if w.faults.Has(node, "poweroff", "no-pods") || w.objects[node] == nil || h.givenUp > 0 {
		h.wasDown = true
	}
	if w.onLink(node) && !w.faults.Has(node, "no-pods", "cut-overlay") {
		h.alive = w.now
		h.unpinged = w.faults.Has(node, "cut-ping") || w.site.Families == "ipv4" && w.faults.Has(node, "cut-ping4")
	} else {
		h.dead = w.now
	}
	for other, peer := range w.nodes {
		switch {
		case w.faults.Has(other, "poweroff"), w.now < h.alive+second && w.now < peer.noSpeaker+2*second:
			h.knownTo[other] = false
		case h.alive == w.now && w.now > max(h.dead, peer.dead)+second && !w.isNew(other):
			h.knownTo[other] = true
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

// service is the view of the world from one Service.
type service struct {
	*world
	name      string
	own, pool values
}

func (w *world) service(name string) service {
	return service{w, name, w.objects[name], w.objects["pool"]}
}

// asks reports whether the Service's annotation or the pool's field has one of some values. Either may apply.
func (s service) asks(annotation, field string, among ...string) bool {
	return slices.Contains(among, s.own["fairlead.dev/"+annotation]) || slices.Contains(among, s.pool[field])
}

func (s service) isLocal() bool { return s.own["externalTrafficPolicy"] == "Local" }
func (s service) hasEgress() bool {
	return s.own["fairlead.dev/egress"] != "" && s.pool["allowEgress"] == "true"
}
func (s service) isClosed() bool  { return s.own["loadBalancerSourceRanges"] == "$STRANGERS" }
func (s service) usesNodes() bool { return s.asks("backend", "backends.kind", "Nodes", "NodePort") }
func (s service) usesRelay() bool { return s.asks("proxy-protocol", "proxyProtocol", "v1", "v2") }

func (s service) usesKubeProxy() bool {
	return s.asks("forwarding", "forwarding", "ServiceProxy") || s.asks("backend", "backends.kind", "NodePort")
}

func (s service) isChecked() bool {
	return s.own["fairlead.dev/health-check"] != "" || s.pool["healthCheck.intervalSeconds"] != ""
}

func (s service) forwarding() string {
	return cmp.Or(s.own["fairlead.dev/forwarding"], s.pool["forwarding"])
}

// usesNodeAddresses reports whether packets may go to the first addresses of nodes.
func (s service) usesNodeAddresses() bool {
	return s.usesNodes() || s.site.BGP() || s.usesDSR()
}

func (s service) usesDSR() bool {
	return s.asks("forwarding", "forwarding", "Transparent", "Direct", "Tunnel") || s.site.BGP() && s.pool["forwarding"] == ""
}

// sharers returns the Services that may have the same VIP, with the Service itself.
func (s service) sharers() (all []service) {
	const key = "fairlead.dev/share-key"
	for _, name := range s.services {
		if other := s.service(name); name == s.name || s.own[key] != "" && other.own[key] != "" {
			all = append(all, other)
		}
	}
	return all
}

// selects reports whether the stories' one node selector, if it is set, admits a node.
func selects(selector, node string) bool { return selector == "" || node == "n1" || node == "n2" }

func (s service) anyPod(passes func(Pod) bool) bool {
	return slices.ContainsFunc(s.pods, func(p Pod) bool { return p.Service == s.name && passes(p) })
}

func (s service) hasPodOn(node string) bool {
	return s.anyPod(func(p Pod) bool { return p.Node == node })
}

func (s service) hasBackendOn(node string) bool { return s.usesNodes() || s.hasPodOn(node) }

func (s service) isReady(p Pod) bool {
	h := s.nodes[p.Node]
	return !p.Unready && !p.Terminating && h.givenUp < h.kubelet && s.objects[p.Node] != nil
}

// reaches reports whether a node gets an answer from the programs of another node, or its own.
func (s service) reaches(from, to string) bool {
	connected := func(node string) bool {
		return s.onLink(node) && !s.faults.Has(node, "cut-overlay") && (!s.usesNodeAddresses() || s.faults.OnLAN(node))
	}
	return !s.faults.Has(to, "poweroff", "no-pods", "silent") && (from == to || connected(from) && connected(to))
}

// lacksModule reports whether the kernel of a node may lack a module that the Service's VIP needs.
func (s service) lacksModule(node string) bool {
	choosesScheduler := func(o service) bool { return o.own["fairlead.dev/scheduler"]+o.pool["scheduler"] != "" }
	return s.faults.Has(node, "lack-ipvs", "lack-mh") ||
		s.faults.Has(node, "lack-schedulers") && slices.ContainsFunc(s.sharers(), choosesScheduler)
}

// canServe reports whether a node is allowed to have the VIP, is on the client's link, and reaches a living, ready backend.
func (s service) canServe(node string) bool {
	if s.objects[node] == nil || !selects(s.pool["nodeSelector"], node) || !s.onLink(node) || s.lacksModule(node) {
		return false
	}
	lacksRouter := s.site.BGP() && s.faults.Has(Cluster, "router-down", "router-refuses")
	lacksRelay := s.usesRelay() && s.faults.Has(node, "kill-relay")
	if lacksRouter || lacksRelay {
		return false
	}
	isBackend := func(other string) bool {
		isSelected := selects(s.pool["backends.nodeSelector"]+s.own["fairlead.dev/backend-nodes"], other)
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
		last = max(last, h.owned)
	}
	return last, last > 0
}
