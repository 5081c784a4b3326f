package connectivity

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// How far the probes of a port went.
const (
	depthRequest   = "whole HTTP requests with a large packet"
	depthHandshake = "only handshakes (--http PATH sends requests)"
	depthDatagram  = "only datagrams, which show a closed port"
	depthCheck     = "only health checks"
)

// probeDepth says how far the probes of the frontend went, or returns "" if there were none.
func (j *judge) probeDepth() string {
	details := []string{j.call.Detail, j.nodeCall().Detail}
	probed := j.call.Tried > 0
	for _, t := range j.backends {
		details = append(details, t.worst.Detail)
		probed = probed || t.worst.Outcome != NotTried || t.worst.Detail == quietDetail
	}
	switch {
	case !probed:
		return ""
	case j.frontend.Protocol == corev1.ProtocolUDP && (j.call.Tried > 0 || j.frontend.HealthCheck == nil):
		return depthDatagram
	case j.frontend.Protocol != corev1.ProtocolTCP:
		return depthCheck
	case j.call.Symptom != "", slices.ContainsFunc(details, func(d string) bool { return strings.HasPrefix(d, answersRequest) }):
		return depthRequest
	case j.call.check.Path != "" && !j.call.reached():
		return ""
	}
	return depthHandshake
}

// clientNames returns who has connected to the frontend.
func (j *judge) clientNames() (names []string) {
	if j.passes(j.call) || j.callerFails() {
		names = append(names, "this machine")
	}
	if call := j.nodeCall(); j.passes(call) || j.fails(call) && !j.nodeMayBeExcluded() {
		names = append(names, "node "+j.describeNodeClient())
	}
	return names
}

// needsSecondRound reports whether a second round may change the steps, or explain them.
func (j *judge) needsSecondRound(steps []Step) bool {
	unsure := slices.ContainsFunc(j.serving, func(node string) bool {
		return j.ports[node] != nil && j.ports[node].Firewall.Chain != "" && len(j.ports[node].Firewall.Dropped) == 0
	})
	return unsure || slices.ContainsFunc(steps, func(s Step) bool {
		return s.State == Broken && s.Name != stepTunnel && s.Name != stepStatus ||
			s.State == Warning && s.Name != stepLiveness && s.Name != stepForwarding && s.Name != stepRouters
	}) || j.frontend != nil && j.fails(j.call)
}

// traceError says why the first node has refused a trace, or returns "".
func (f Facts) traceError() string {
	for _, node := range slices.Sorted(maps.Keys(f.Findings)) {
		if why := f.Findings[node].TraceError; why != "" {
			return " Node " + node + " could not " + why + "."
		}
	}
	return ""
}

// proofOf says what was tried, and what was not.
func proofOf(paths []Path, untraced string) string {
	ports := map[string][]Path{}
	var clients, depths []string
	for _, path := range paths {
		ports[path.depth] = append(ports[path.depth], path)
		for _, client := range path.clients {
			if !slices.Contains(clients, client) {
				clients = append(clients, client)
			}
		}
	}
	for _, depth := range []string{depthRequest, depthHandshake, depthDatagram, depthCheck} {
		if len(ports[depth]) > 0 {
			depths = append(depths, portsOf(ports[depth])+": "+depth)
		}
	}
	text := "Tried " + strings.Join(depths, "; ") + "."
	if len(depths) == 0 {
		text = "No request has reached a backend."
	}
	if len(clients) == 0 {
		return text + " No client has tried the VIP." + untraced
	}
	return text + " Clients were " + listNames(clients) + "; others may meet other routes, firewalls and NetworkPolicies." + untraced
}
