package viprequest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// NoHeader is the proxyProtocol of a frontend whose Service wants no header, whatever its pool says. No VIP object
// has the value.
const NoHeader v1alpha1.ProxyProtocol = "none"

// headers is what the annotation asks for. The zero value leaves all ports to the pool.
type headers struct {
	version v1alpha1.ProxyProtocol
	ports   []int32 // nil: all
}

func headersOf(svc *corev1.Service) (headers, error) {
	text := annotation(svc, AnnotationProxyProtocol)
	fail := func(problem, remedy string) (headers, error) {
		return headers{}, &Error{"annotation " + AnnotationProxyProtocol, text, problem, remedy}
	}
	version, list, hasPorts := strings.Cut(text, ":")
	h := headers{version: v1alpha1.ProxyProtocol(strings.ToLower(strings.TrimSpace(version)))}
	switch {
	case text == "", h.version == NoHeader && !hasPorts:
	case h.version != v1alpha1.ProxyV1 && h.version != v1alpha1.ProxyV2, hasPorts && len(items(list)) == 0:
		return fail("is not a valid value", "use v1, v2 or none, or a version with ports, as in v2:80,443")
	}
	for _, item := range items(list) {
		port, err := strconv.ParseUint(item, 10, 16)
		if err != nil || !slices.ContainsFunc(svc.Spec.Ports, func(p corev1.ServicePort) bool {
			return p.Port == int32(port) && (p.Protocol == "" || p.Protocol == corev1.ProtocolTCP)
		}) {
			return fail(fmt.Sprintf("names %.20q, which is no TCP port of the Service", item), "use numbers of spec.ports[].port")
		}
		h.ports = append(h.ports, int32(port))
	}
	return h, nil
}

// apply sets the proxyProtocol of the TCP frontends.
func (h headers) apply(frontends []v1alpha1.Frontend) []v1alpha1.Frontend {
	for i := range frontends {
		switch f := &frontends[i]; {
		case f.Protocol != corev1.ProtocolTCP:
		case h.ports == nil || slices.Contains(h.ports, f.Port):
			f.ProxyProtocol = h.version
		default:
			f.ProxyProtocol = NoHeader
		}
	}
	return frontends
}

// mapped returns the headers for an entry of a ConfigMap. :PROXY means version 1 for all ports, as in
// kube-keepalived-vip, unless the annotation names a version.
func (h headers) mapped(method Method) headers {
	if method == MethodPROXY && (h.version == "" || h.version == NoHeader) {
		return headers{version: v1alpha1.ProxyV1}
	}
	return h
}

// keepingHeaders returns frontends of a VIP object as a request that the pool does not change.
func keepingHeaders(frontends []v1alpha1.Frontend) []v1alpha1.Frontend {
	for i := range frontends {
		if f := &frontends[i]; f.Protocol == corev1.ProtocolTCP && !f.NeedsHeader() {
			f.ProxyProtocol = NoHeader
		}
	}
	return frontends
}

// checkHeader checks the proxyProtocol of a frontend in lb.yaml. all are the frontends of its VIP.
func (p *Problems) checkHeader(path string, f *v1alpha1.Frontend, all []v1alpha1.Frontend) {
	if f.ProxyProtocol == "" {
		return
	}
	path += ".proxyProtocol"
	port := int32(model.RelayPortV1)
	if f.ProxyProtocol == v1alpha1.ProxyV2 {
		port = model.RelayPortV2
	}
	switch {
	case f.Protocol != corev1.ProtocolTCP:
		p.Add(path, "%s is for TCP, and the port has protocol %s: remove the field", f.ProxyProtocol, f.Protocol)
	case f.Forwarding != "" && f.Forwarding != v1alpha1.ForwardMasquerade:
		p.Add(path, "%s needs forwarding Masquerade, not %s: remove one of the two fields", f.ProxyProtocol, f.Forwarding)
	case f.AffinitySeconds > 0 || string(f.Scheduler) == model.SourceHash.Name:
		p.Add(path, "with %s IPVS sees only one client, the relay: remove affinitySeconds, and use another scheduler "+
			"than sh", f.ProxyProtocol)
	case slices.ContainsFunc(all, func(o v1alpha1.Frontend) bool { return o.Port == port && o.Protocol == f.Protocol }):
		p.Add(path, "the relay needs port %d of the VIP for %s, and a frontend has it: use another port", port, f.ProxyProtocol)
	}
}
