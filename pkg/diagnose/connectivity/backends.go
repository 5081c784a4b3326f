package connectivity

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// tried is what all nodes saw of one backend.
type tried struct {
	addr      netip.AddrPort
	pod, node string // may be empty
	tunnel    bool
	// by has the try of each node.
	by map[string]Backend
	// Of the nodes that serve, answers lists those that got an answer, and fails those that did not. worst is the
	// try of the first of these, or else any try.
	answers, fails []string
	worst          Backend
	// dead is the try of a node that takes the backend's node for dead, if there is one.
	dead Backend
}

func (t *tried) shortName() string {
	switch {
	case t.pod != "":
		return "pod " + t.pod
	case t.node != "":
		return "node " + t.node
	}
	return t.addr.String()
}

func (t *tried) name() string {
	switch {
	case t.pod != "" && t.node != "":
		return fmt.Sprintf("pod %s (%s) on %s", t.pod, t.addr, t.node)
	case t.pod != "" || t.node != "":
		return fmt.Sprintf("%s (%s)", t.shortName(), t.addr)
	}
	return t.addr.String()
}

// byTunnel reports whether clients reach the pod by another way than the node that has tried it.
func (t *tried) byTunnel() bool { return t.worst.Tunnel && !t.worst.HasVIP }

func (t *tried) add(node string, b Backend) {
	if b.DeadNode != "" {
		t.dead = b
	}
	t.tunnel = t.tunnel || b.Tunnel
	switch b.Outcome {
	case NotTried:
	case Answered:
		t.answers = append(t.answers, node)
		if len(t.fails) == 0 {
			t.worst = b
		}
	default:
		t.fails = append(t.fails, node)
		if len(t.fails) == 1 || t.worst.Out && !b.Out {
			t.worst = b
		}
	}
}

// gather returns the backends of the frontend, sorted by address. The tries of nodes that do not serve are only
// for comparison, unless no node that serves has answered.
func (j *judge) gather() []*tried {
	all, nodes := map[netip.AddrPort]*tried{}, slices.Sorted(maps.Keys(j.ports))
	deciding := j.serving
	if len(deciding) == 0 {
		deciding = nodes
	}
	for _, node := range deciding {
		for _, b := range j.ports[node].Backends {
			if all[b.Addr] == nil {
				all[b.Addr] = &tried{addr: b.Addr, worst: b, by: map[string]Backend{}}
			}
			all[b.Addr].add(node, b)
		}
	}
	for _, node := range nodes {
		for _, b := range j.ports[node].Backends {
			if t := all[b.Addr]; t != nil {
				t.by[node] = b
			}
		}
	}
	owners := j.owners()
	for _, t := range all {
		t.pod, t.node = owners[t.addr.Addr()].pod, owners[t.addr.Addr()].node
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *tried) int { return a.addr.Compare(b.addr) })
}

func (j *judge) backendAt(addr netip.AddrPort) *tried {
	i, found := slices.BinarySearchFunc(j.tried, addr, func(t *tried, addr netip.AddrPort) int { return t.addr.Compare(addr) })
	if !found {
		return nil
	}
	return j.tried[i]
}

// owners returns the pods and nodes that have addresses.
func (j *judge) owners() map[netip.Addr]tried {
	owners := map[netip.Addr]tried{}
	for node, info := range j.Speakers {
		for _, addr := range info.Addresses {
			owners[addr] = tried{node: node}
		}
	}
	for _, slice := range j.slices() {
		for _, endpoint := range slice.Endpoints {
			addr, err := netip.ParseAddr(cmp.Or(endpoint.Addresses...))
			if err == nil && endpoint.TargetRef != nil {
				owners[addr] = tried{pod: endpoint.TargetRef.Name, node: *cmp.Or(endpoint.NodeName, new(string))}
			}
		}
	}
	return owners
}

func (j *judge) kind() v1alpha1.BackendKind {
	return cmp.Or(cmp.Or(j.frontend.Backends, &v1alpha1.Backends{}).Kind, v1alpha1.BackendPods)
}

// slices returns the EndpointSlices that list the backends of the frontend.
func (j *judge) slices() []*discoveryv1.EndpointSlice {
	family := map[bool]discoveryv1.AddressType{true: discoveryv1.AddressTypeIPv4, false: discoveryv1.AddressTypeIPv6}
	return slices.DeleteFunc(slices.Clone(j.Services[ServiceOf(j.frontend)].Slices), func(s *discoveryv1.EndpointSlice) bool {
		return s.AddressType != family[j.addr.Is4()] || j.kind() != v1alpha1.BackendPods
	})
}

// backends makes a step for each backend.
func (j *judge) backends() (steps []Step) {
	all := j.tried
	if len(all) == 0 && j.hasOnlyDummy() {
		return j.dummy()
	}
	if len(all) == 0 {
		if found, certain := j.whyNoBackend(); certain || len(j.serving) > 0 && j.ports[j.serving[0]].Unplanned == "" {
			return []Step{step(stepBackend, Broken, "there is none").because(found)}
		}
		return []Step{step(stepBackend, Untried, "no node has tried any")}
	}
	for _, t := range all {
		s := j.backend(t)
		s.Backend, s.Pod = t.addr.String(), t.pod
		steps = append(steps, s)
	}
	return steps
}

func (j *judge) anyAnswers() bool {
	return slices.ContainsFunc(j.tried, func(t *tried) bool { return len(t.answers) > 0 })
}

func (j *judge) backend(t *tried) Step {
	seen := func(state State, format string, args ...any) Step {
		return step(stepBackend, state, "%s: %s", t.name(), fmt.Sprintf(format, args...))
	}
	failed := seen(Broken, "from %s: %s", list(t.fails), t.worst.Detail)
	own, clientsPass := t.by[t.node], j.passes(j.call) || !j.callerFails() && j.passes(j.nodeCall())
	switch {
	case t.dead.DeadNode != "":
		return t.onDeadNode()
	case len(t.fails) == 0 && len(t.answers) == 0:
		return seen(Untried, "%s", t.worst.Detail)
	case len(t.fails) == 0:
		return seen(OK, "from %s: %s", list(t.answers), cmp.Or(t.worst.Detail, acceptsConnections))
	case t.worst.Out && j.anyAnswers():
		failed.State, failed.Seen = Warning, failed.Seen+"; it gets no connections"
		return failed.because(j.whyOut(t))
	case t.worst.Symptom != "" && j.Request.Path != "" && j.passes(j.call):
		return seen(OK, "from %s: %s", list(t.fails), acceptsConnections) // clients ask for another path than nodes
	case t.worst.Symptom == ServerError && !j.anyAnswers():
		failed.State = Warning
	case t.byTunnel() && own.Outcome == Answered && !j.policies.admitNobody:
		return seen(OK, "from its own node: %s; clients come by tunnel", cmp.Or(own.Detail, acceptsConnections))
	case t.byTunnel() && own.Outcome == NotTried && t.worst.Symptom == "" && j.policiesMayExcludeNodes():
		return seen(Untried, "from %s: %s; clients come by tunnel, and %s", list(t.fails), t.worst.Detail, j.policies.selecting("the pod"))
	case j.frontend.HealthCheck == nil && (t.worst.HasVIP || t.byTunnel() && own.Outcome == NotTried) &&
		(clientsPass || j.frontend.Protocol != corev1.ProtocolTCP && t.worst.HasVIP && !j.callerFails()):
		failed.State = Warning
		return failed.because(reason.OtherWay.For(t.name()))
	case len(j.fullNodes(t.node, t.fails[0])) > 0 && t.worst.Outcome == Unreached:
		failed.State = Failed
		return failed
	}
	return failed.because(j.whyFails(t, t.fails[0], t.worst))
}

// onDeadNode only warns if clients notice nothing: the backend is left out, or answers after all.
func (t *tried) onDeadNode() Step {
	s := step(stepBackend, Warning, "%s: node %s does not answer pings", t.name(), t.dead.DeadNode)
	switch {
	case t.dead.Out:
		s.Seen += "; it gets no connections"
	case t.dead.Outcome != Answered:
		s.State = Broken
	}
	return s.because(reason.DeadNode.For(t.dead.DeadNode))
}

func (j *judge) podPorts() string {
	if ports := j.Services[ServiceOf(j.frontend)].PodPorts; ports != "" {
		return " (" + ports + ")"
	}
	return ""
}

// whyNoBackend says why the frontend may have no backend, and whether the EndpointSlices prove it.
func (j *judge) whyNoBackend() (found reason.Finding, certain bool) {
	service := j.Services[ServiceOf(j.frontend)].Object
	if j.kind() != v1alpha1.BackendPods {
		return reason.NoServer.For("", j.kind()), false
	} else if service == nil {
		return reason.NoBackend.For(""), false
	}
	endpoints, ready, unready := j.endpoints()
	var target intstr.IntOrString
	for _, port := range service.Spec.Ports {
		if port.Name == j.frontend.PortName && port.Protocol == j.frontend.Protocol {
			target = port.TargetPort
		}
	}
	switch {
	case ready:
		return reason.NoBackend.For(""), false
	case len(unready) > 0:
		return reason.PodsNotReady.For(list(unready)), true
	case endpoints > 0 && len(service.Spec.Selector) > 0 && target.Type == intstr.String:
		return reason.UnknownTargetPort.For(target.StrVal, j.podPorts()), true
	case endpoints > 0:
		return reason.UnknownSlicePort.For(j.frontend.PortName, j.frontend.Protocol), true
	case len(service.Spec.Selector) == 0:
		return reason.NoSelector.For("", service.Name), true
	}
	return reason.NoPod.For("", labels.FormatLabels(service.Spec.Selector)), true
}

// endpoints counts all endpoints of the Service. The other results are about those with the frontend's port.
func (j *judge) endpoints() (all int, anyReady bool, unready []string) {
	for _, slice := range j.slices() {
		all += len(slice.Endpoints)
		if !slices.ContainsFunc(slice.Ports, func(p discoveryv1.EndpointPort) bool {
			return *cmp.Or(p.Name, new(string)) == j.frontend.PortName &&
				*cmp.Or(p.Protocol, new(corev1.ProtocolTCP)) == j.frontend.Protocol
		}) {
			continue
		}
		for _, endpoint := range slice.Endpoints {
			if *cmp.Or(endpoint.Conditions.Ready, new(true)) {
				anyReady = true
			} else {
				name := cmp.Or(endpoint.TargetRef, &corev1.ObjectReference{}).Name
				unready = append(unready, cmp.Or(name, cmp.Or(endpoint.Addresses...)))
			}
		}
	}
	return all, anyReady, unready
}
