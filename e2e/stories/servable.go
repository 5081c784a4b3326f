package stories

import (
	"cmp"
	"slices"
	"strings"
)

// servableServices returns the Services that must answer the client before anything happens. It knows only the manual, so a
// product that refuses too much cannot excuse itself by a condition.
func (s Story) servableServices() []string {
	w := newWorld(s)
	lasting := slices.DeleteFunc(s.steps(), Event.isCause)
	w.objects = objectsOf(s.Site, w.members, lasting)
	for _, h := range w.nodes {
		h.kubeletSeenAt = second
	}
	for _, e := range lasting {
		if eventKinds[e.Kind].isFault() {
			return nil
		}
		for _, node := range e.podNodes() {
			w.pods = append(w.pods, Pod{Service: e.Target, Node: node})
		}
	}
	return slices.DeleteFunc(s.services(), func(name string) bool { return !w.serviceView(name).isServable() })
}

func (s serviceView) isServable() bool {
	if s.blocksClient() || s.serverLacksVIP() {
		return false
	}
	if s.settings["fairlead.dev/share-namespaces"] != "" && s.settings["fairlead.dev/share-key"] == "" {
		return false
	}
	return s.hasValidBackends() && s.hasValidForwarding() && s.anyNode(s.canServe)
}

// serverLacksVIP reports whether packets for the VIP go unchanged to the server outside the cluster.
func (s serviceView) serverLacksVIP() bool {
	return s.poolSettings["backends.kind"] == "Static" && s.hasSetting("forwarding", "forwarding", "Direct", "Tunnel")
}

func (s serviceView) hasValidBackends() bool {
	permitted := cmp.Or(s.poolSettings["serviceBackends"], "[Pods, NodePort]")
	if !strings.Contains(permitted, s.settings["fairlead.dev/backend"]) {
		return false
	}
	if s.settings["fairlead.dev/backend-port"] != "" && s.settings["fairlead.dev/backend"] != "Nodes" {
		return false
	}
	if s.settings["fairlead.dev/backend-nodes"] != "" && !strings.HasPrefix(s.settings["fairlead.dev/backend"], "Node") {
		return false
	}
	return !s.usesRelay() || !s.hasSetting("backend", "backends.kind", "Nodes", "Static")
}

func (s serviceView) hasValidForwarding() bool {
	if s.settings["fairlead.dev/forwarding"] == "ServiceProxy" {
		return s.poolSettings["allowServiceProxy"] == "true" || s.poolSettings["forwarding"] == "ServiceProxy"
	}
	return true
}
