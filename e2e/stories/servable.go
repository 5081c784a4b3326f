package stories

import (
	"cmp"
	"slices"
	"strings"
)

// servable returns the Services that must answer the client before anything happens. It knows only the manual, so a
// product that refuses too much cannot excuse itself by a condition.
func (s Story) servable() []string {
	w := newWorld(s)
	lasting := slices.DeleteFunc(s.steps(), Event.isCause)
	w.objects = objectsOf(s.Site, w.members, lasting)
	for _, h := range w.nodes {
		h.kubelet = second
	}
	for _, e := range lasting {
		if kinds[e.Kind].isFault() {
			return nil
		}
		for _, node := range e.podNodes() {
			w.pods = append(w.pods, Pod{Service: e.Target, Node: node})
		}
	}
	return slices.DeleteFunc(s.services(), func(name string) bool { return !w.service(name).isServable() })
}

func (s service) isServable() bool {
	if s.isClosed() || s.serverLacksVIP() {
		return false
	}
	if s.own["fairlead.dev/share-namespaces"] != "" && s.own["fairlead.dev/share-key"] == "" {
		return false
	}
	return s.hasValidBackends() && s.hasValidForwarding() && s.anyNode(s.canServe)
}

// serverLacksVIP reports whether packets for the VIP go unchanged to the server outside the cluster.
func (s service) serverLacksVIP() bool {
	return s.pool["backends.kind"] == "Static" && s.asks("forwarding", "forwarding", "Direct", "Tunnel")
}

func (s service) hasValidBackends() bool {
	permitted := cmp.Or(s.pool["serviceBackends"], "[Pods, NodePort]")
	if !strings.Contains(permitted, s.own["fairlead.dev/backend"]) {
		return false
	}
	if s.own["fairlead.dev/backend-port"] != "" && s.own["fairlead.dev/backend"] != "Nodes" {
		return false
	}
	if s.own["fairlead.dev/backend-nodes"] != "" && !strings.HasPrefix(s.own["fairlead.dev/backend"], "Node") {
		return false
	}
	return !s.usesRelay() || !s.asks("backend", "backends.kind", "Nodes", "Static")
}

func (s service) hasValidForwarding() bool {
	if s.own["fairlead.dev/forwarding"] == "ServiceProxy" {
		return s.pool["allowServiceProxy"] == "true" || s.pool["forwarding"] == "ServiceProxy"
	}
	return true
}
