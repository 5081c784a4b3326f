package probe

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
	"github.com/fairlead/fairlead/pkg/reason"
)

// tried is what all nodes saw of one backend.
type tried struct {
	addr      netip.AddrPort
	pod, node string // may be empty
	tunnel    bool
	// answers lists the nodes that got an answer, and fails those that did not. worst is the try of the first
	// of these, or else any try.
	answers, fails []string
	worst          Backend
	// dead is the try of a node that takes the backend's node for dead, if there is one.
	dead Backend
}

func (t *tried) name() string {
	switch {
	case t.pod != "":
		return fmt.Sprintf("pod %s (%s)", t.pod, t.addr)
	case t.node != "":
		return fmt.Sprintf("node %s (%s)", t.node, t.addr)
	}
	return t.addr.String()
}

// tried returns the backends of the frontend, sorted by address.
func (j *judge) tried() []*tried {
	all := map[netip.AddrPort]*tried{}
	for _, node := range slices.Sorted(maps.Keys(j.ports)) {
		for _, b := range j.ports[node].Backends {
			if all[b.Addr] == nil {
				all[b.Addr] = &tried{addr: b.Addr, worst: b}
			}
			t := all[b.Addr]
			if b.DeadNode != "" {
				t.dead = b
			}
			switch t.tunnel = t.tunnel || b.Tunnel; b.Outcome {
			case NotTried:
			case Answered:
				t.answers = append(t.answers, node)
			default:
				if t.fails = append(t.fails, node); len(t.fails) == 1 || t.worst.Out && !b.Out {
					t.worst = b
				}
			}
		}
	}
	owners := j.owners()
	for _, t := range all {
		t.pod, t.node = owners[t.addr.Addr()].pod, owners[t.addr.Addr()].node
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *tried) int { return a.addr.Compare(b.addr) })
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
	all := j.tried()
	if len(all) == 0 && j.hasOnlyDummy() {
		return j.dummy()
	}
	if len(all) == 0 {
		if found, certain := j.whyNoBackend(); certain || len(j.serving) > 0 && j.ports[j.serving[0]].Unplanned == "" {
			return []Step{step(stepBackend, Broken, "there is none").because(found)}
		}
		return []Step{step(stepBackend, Untried, "no node has tried any")}
	}
	anyAnswers := slices.ContainsFunc(all, func(t *tried) bool { return len(t.answers) > 0 })
	allRefuse := !anyAnswers && !slices.ContainsFunc(all, func(t *tried) bool {
		return len(t.fails) > 0 && t.worst.Outcome != Refused
	})
	for _, t := range all {
		s := j.backend(t, anyAnswers, allRefuse)
		s.Backend, s.Pod = t.addr.String(), t.pod
		steps = append(steps, s)
	}
	return steps
}

func (j *judge) backend(t *tried, anyAnswers, allRefuse bool) Step {
	switch {
	case t.dead.DeadNode != "":
		return t.onDeadNode()
	case len(t.fails) == 0 && len(t.answers) == 0:
		return step(stepBackend, Untried, "%s: %s", t.name(), t.worst.Detail)
	case len(t.fails) == 0:
		return step(stepBackend, OK, "%s answers %s", t.name(), list(t.answers))
	}
	s := step(stepBackend, Broken, "%s from %s: %s", t.name(), list(t.fails), t.worst.Detail)
	if t.worst.Out && anyAnswers {
		s.State, s.Seen = Warning, s.Seen+"; it gets no connections"
		return s.because(reason.FailsCheck.For(t.name()))
	}
	otherWay := t.worst.HasVIP || t.worst.Outcome == Unreached && t.worst.Tunnel && len(t.answers) > 0
	switch port := t.addr.Port(); {
	case t.worst.Outcome == Unhealthy:
		return s.because(reason.FailsCheck.For(t.name()))
	case otherWay && j.frontend.HealthCheck == nil && j.call.Outcome == Answered:
		s.State = Warning
		return s.because(reason.OtherWay.For(t.name()))
	case t.worst.Outcome == Unreached && t.pod != "" && t.node != "":
		return s.because(reason.CutOff.For(list(t.fails), t.name()+" on node "+t.node))
	case t.worst.Outcome == Unreached:
		return s.because(reason.CutOff.For(list(t.fails), t.name()))
	case allRefuse && j.kind() == v1alpha1.BackendPods:
		return s.because(reason.WrongTargetPort.For(port, j.podPorts()))
	case j.kind() == v1alpha1.BackendNodePort:
		return s.because(reason.MuteNodePort.For(t.name()))
	case t.pod != "":
		return s.because(reason.MutePod.For("pod "+t.pod, port))
	}
	return s.because(reason.MuteServer.For(t.name(), t.addr.Port()))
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
