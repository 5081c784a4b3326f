package viprequest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// NoProxyProtocol marks a frontend whose Service turns the PROXY protocol off, overriding its pool. The value is never
// stored in a VIP object.
const NoProxyProtocol v1alpha1.ProxyProtocol = "none"

// proxyProtocolRequest is the parsed value of AnnotationProxyProtocol. The zero value means that the pool's setting
// applies to all ports.
type proxyProtocolRequest struct {
	version v1alpha1.ProxyProtocol
	ports   []int32 // nil means all TCP ports
}

func parseProxyProtocol(svc *corev1.Service) (proxyProtocolRequest, error) {
	text := annotation(svc, AnnotationProxyProtocol)
	fail := func(problem, remedy string) (proxyProtocolRequest, error) {
		return proxyProtocolRequest{}, &Error{"annotation " + AnnotationProxyProtocol, text, problem, remedy}
	}

	version, list, hasPorts := strings.Cut(text, ":")
	request := proxyProtocolRequest{version: v1alpha1.ProxyProtocol(strings.ToLower(strings.TrimSpace(version)))}
	switch {
	case text == "", request.version == NoProxyProtocol && !hasPorts:
	case request.version != v1alpha1.ProxyV1 && request.version != v1alpha1.ProxyV2, hasPorts && len(splitList(list)) == 0:
		return fail("is not a valid value", "use v1, v2 or none, or a version with a list of ports, for example v2:80,443")
	}

	for _, item := range splitList(list) {
		port, err := strconv.ParseUint(item, 10, 16)
		if err != nil || !slices.ContainsFunc(svc.Spec.Ports, func(p corev1.ServicePort) bool {
			return p.Port == int32(port) && (p.Protocol == "" || p.Protocol == corev1.ProtocolTCP)
		}) {
			return fail(fmt.Sprintf("contains %.20q, which is not a TCP port of the Service", item), "use port numbers from spec.ports[].port")
		}
		request.ports = append(request.ports, int32(port))
	}

	slices.Sort(request.ports)
	request.ports = slices.Compact(request.ports)
	return request, nil
}

// apply sets the proxyProtocol of the TCP frontends.
func (r proxyProtocolRequest) apply(frontends []v1alpha1.Frontend) []v1alpha1.Frontend {
	for i := range frontends {
		f := &frontends[i]
		switch {
		case f.Protocol != corev1.ProtocolTCP:
		case r.ports == nil || slices.Contains(r.ports, f.Port):
			f.ProxyProtocol = r.version
		default:
			f.ProxyProtocol = NoProxyProtocol
		}
	}
	return frontends
}

// forMethod adjusts the requested PROXY protocol to the forwarding method in a ConfigMap line. As in
// kube-keepalived-vip, the method PROXY turns on version 1 for all ports. If the Service's annotation names a version,
// the annotation applies instead.
func (r proxyProtocolRequest) forMethod(method Method) proxyProtocolRequest {
	if method == MethodPROXY && (r.version == "" || r.version == NoProxyProtocol) {
		return proxyProtocolRequest{version: v1alpha1.ProxyV1}
	}
	return r
}
