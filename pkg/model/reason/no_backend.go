package reason

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// Remedies for a port without a ready backend. They replace the general remedy if the objects show the cause.
var (
	MakeEndpointsReady = &Reason{Remedy: "set conditions.ready to true in the Service's EndpointSlices, or check the program that manages them"}
	AddEndpoints       = &Reason{Remedy: "add a ready endpoint to EndpointSlice %s, or check the program that manages it"}
	checkSlices        = &Reason{Remedy: "the Service has no spec.selector, so compare it with its EndpointSlices. They need the label " +
		"kubernetes.io/service-name=%[2]s, a ready endpoint, and the same port names and protocols as the Service (%[3]s). " +
		"To see what is missing, run: kubectl fairlead test %[1]s/%[2]s"}
	addPortToSlices    = &Reason{Remedy: "add the port to the Service's EndpointSlices, with the same name and protocol as in spec.ports"}
	correctPortName    = &Reason{Remedy: "check that the pods have a port named %q, or correct spec.ports[].targetPort"}
	addStaticBackend   = &Reason{Remedy: "add a server's %s address to {spec.backends.addresses of the VIPPool|the frontend's backends in lb.yaml}"}
	selectBackendNodes = &Reason{Remedy: "check that the backends' node selector matches a Ready node. " +
		"It is set in spec.backends.nodeSelector of the VIPPool, or in the annotation fairlead.dev/backend-nodes"}
)

// WithoutServers returns the finding for a frontend whose backends are not pods, if none of them is ready. ports is the
// first argument of NoServer.
func WithoutServers(vip *v1alpha1.VIP, f *v1alpha1.Frontend, ports string) Finding {
	found := NoServer.For(ports, f.Backends.Kind)
	isOfFamily := func(address string) bool {
		return strings.Contains(address, ":") == (familyOf(vip) == corev1.IPv6Protocol)
	}
	switch {
	case f.Backends.Kind == v1alpha1.BackendStatic && !slices.ContainsFunc(f.Backends.Addresses, isOfFamily):
		return found.WithRemedy(addStaticBackend.For(string(familyOf(vip))))
	case f.Backends.NodeSelector != nil && (f.HealthCheck == nil || !hasBackends(vip)):
		return found.WithRemedy(selectBackendNodes.For())
	}
	return found
}

// portsWithoutBackend explains why only some ports of a Service have no ready backend. frontends are those ports.
// Kubernetes gives every pod a numeric targetPort, so the targetPort can only be the cause if it is a name.
func portsWithoutBackend(vip *v1alpha1.VIP, service *corev1.Service, frontends []v1alpha1.Frontend, ports string) Finding {
	found := NoTargetPort.For(ports)
	for _, port := range service.Spec.Ports {
		isUnserved := slices.ContainsFunc(frontends, func(f v1alpha1.Frontend) bool {
			return f.Port == port.Port && f.Protocol == cmp.Or(port.Protocol, corev1.ProtocolTCP)
		})
		if isUnserved && port.TargetPort.StrVal != "" && !lacksSelector(service) {
			return found.WithRemedy(correctPortName.For(port.TargetPort.StrVal))
		}
	}
	if failed := failedChecks(vip, frontends); failed != nil {
		return failed.For(ports)
	}
	if lacksSelector(service) {
		return found.WithRemedy(addPortToSlices.For())
	}
	return found
}

// withoutEndpoints explains why a Service without a selector has no ready backend. frontends is the number of its
// frontends. The VIP counts the backends of all its Services together. It does not show whether EndpointSlices exist,
// so the remedy must not ask for one.
func withoutEndpoints(vip *v1alpha1.VIP, service *corev1.Service, frontends int) Finding {
	found := NoSelector.For("", service.Name)
	if hasBackends(vip) && frontends == len(vip.Spec.Frontends) {
		return found.WithRemedy(MakeEndpointsReady.For())
	}
	var ports []string
	for _, port := range service.Spec.Ports {
		ports = append(ports, fmt.Sprintf("%q %s", port.Name, cmp.Or(port.Protocol, corev1.ProtocolTCP)))
	}
	return found.WithRemedy(checkSlices.For(service.Namespace, service.Name, model.ListFew(ports, 4)))
}

// hasBackends reports whether a VIP has any backends, ready or not.
func hasBackends(vip *v1alpha1.VIP) bool {
	return vip.Status.Backends != "" && !strings.HasSuffix(vip.Status.Backends, "/0")
}
