package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Port is a frontend of a VIP.
type Port struct {
	Port int32 `json:"port"`
	// EndPort is the last port of a port range.
	EndPort  int32  `json:"endPort,omitempty"`
	Protocol string `json:"protocol"`
	Service  string `json:"service"`
	// TargetPort is the Service's targetPort for this port. It is only set if the user asked about this Service, and
	// the Service's pods are the backends.
	TargetPort string `json:"targetPort,omitempty"`
	// Backends is the kind of the backends.
	Backends v1alpha1.BackendKind `json:"backends"`
	// Forwarding is the forwarding mode in use. Wanted is the configured mode, and is only set if it differs.
	Forwarding v1alpha1.Forwarding `json:"forwarding"`
	Wanted     v1alpha1.Forwarding `json:"wantedForwarding,omitempty"`
	// MasqueradedOn lists the nodes that cannot receive tunnelled packets. Connections to backends on these nodes fall
	// back to Masquerade.
	MasqueradedOn []string `json:"masqueradedOn,omitempty"`
	// Uncertain is true if it is unknown whether this port has fallen back to the forwarding mode Masquerade. That is
	// the case if an earlier port of the same Service has fallen back, because speakers report only the first such
	// port.
	Uncertain bool `json:"uncertain,omitempty"`
	// Local is true if the Service has externalTrafficPolicy Local.
	Local        bool     `json:"local,omitempty"`
	SourceRanges []string `json:"sourceRanges,omitempty"`
	// ProxyProtocol is the version of the PROXY protocol header that the backends receive, or empty.
	ProxyProtocol v1alpha1.ProxyProtocol `json:"proxyProtocol,omitempty"`
	// InternalTraffic is ServiceProxy if kube-proxy takes the connections of pods and nodes.
	InternalTraffic v1alpha1.InternalTraffic `json:"internalTraffic,omitempty"`
	// Unserved says that no backend is ready.
	Unserved bool `json:"unserved,omitempty"`
}

// portLines formats ports for the text output. Ports that belong to the same Service and are served in the same way
// share a line.
func portLines(all []Port) []string {
	return model.Map(model.GroupBy(all, func(p Port) string { return fmt.Sprint(p.Service, p.EndPort > 0, p.describeForwarding()) }), func(same []Port) string {
		numbers := model.Map(same, Port.name)
		text := listNames(numbers, len(numbers)) + " to " + same[0].Service
		targets := model.Map(same, func(p Port) string { return cmp.Or(p.TargetPort, "unknown") })
		switch {
		case slices.ContainsFunc(same, func(p Port) bool { return p.TargetPort != same[0].TargetPort }):
			text += ", targetPorts " + listNames(targets, len(targets))
		case same[0].TargetPort != "":
			text += ", targetPort " + same[0].TargetPort
		}
		return text + same[0].describeForwarding()
	})
}

func (p Port) name() string {
	return (&v1alpha1.Frontend{Port: p.Port, EndPort: p.EndPort, Protocol: corev1.Protocol(p.Protocol)}).Ports()
}

// describeForwarding describes how a port is served.
func (p Port) describeForwarding() (text string) {
	if p.Backends != v1alpha1.BackendPods {
		text += ", backends of kind " + string(p.Backends)
	}
	if p.Local {
		text += ", pods of the same node only"
	}

	text += ", by " + string(p.Forwarding)
	switch {
	case p.Wanted != "":
		text += " instead of " + string(p.Wanted)
	case p.Uncertain:
		text += " or by Masquerade"
	case len(p.MasqueradedOn) > 0:
		text += " (by Masquerade to " + listNames(p.MasqueradedOn, len(p.MasqueradedOn)) + ")"
	}

	if p.ProxyProtocol != "" {
		text += ", with the PROXY protocol " + string(p.ProxyProtocol)
	}
	if len(p.SourceRanges) > 0 {
		text += "; only for clients in " + listNames(p.SourceRanges, len(p.SourceRanges))
	}
	if p.InternalTraffic == v1alpha1.InternalServiceProxy {
		text += "; pods and nodes connect through kube-proxy"
	}
	if p.Unserved {
		text += "; no backend is ready"
	}
	return text
}

// ports describes the frontends of a VIP. service may be nil.
func (c *Cluster) ports(vip *v1alpha1.VIP, service *corev1.Service) (out []Port) {
	// unserved has the ports without a ready backend, by Service. An empty list means all ports of that Service.
	unserved := map[string][]string{}
	for entry := range strings.SplitSeq(vip.Status.Unserved, ",") {
		name, ports, _ := strings.Cut(entry, " ")
		unserved[name] = strings.Fields(ports)
	}

	remarked := map[string]bool{}
	nodes := c.liveNodes()
	for _, f := range vip.Spec.Frontends {
		name := types.NamespacedName{Namespace: f.Service.Namespace, Name: f.Service.Name}
		p := Port{
			Port: f.Port, EndPort: f.EndPort, Protocol: string(f.Protocol), Service: name.String(),
			SourceRanges: f.ClientRanges(), ProxyProtocol: f.ProxyProtocol,
			Backends:   cmp.Or(cmp.Or(f.Backends, &v1alpha1.Backends{}).Kind, v1alpha1.BackendPods),
			Forwarding: cmp.Or(f.Forwarding, v1alpha1.ForwardMasquerade), InternalTraffic: f.InternalTraffic,
		}
		if p.Backends == v1alpha1.BackendPods {
			p.TargetPort = targetPort(service, &f)
			p.Local = f.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
		}

		ports, listed := unserved[p.Service]
		p.Unserved = listed && (len(ports) == 0 || slices.Contains(ports, f.Ports()))
		p.MasqueradedOn = slices.DeleteFunc(slices.Clone(nodes),
			func(node string) bool { return p.Local || c.tunnelFailure(node, vip, &f) == "" })

		remark := reason.ForwardingProblemsOf(vip).Of(p.Service).Find(reason.Masqueraded)
		named := remark != nil && remark.Port == f.Ports()
		p.resolveForwarding(named, remarked[p.Service], len(nodes))
		if named && p.Wanted != "" {
			remarked[p.Service] = true
		}
		out = append(out, p)
	}
	return out
}

// egressLines returns a line of text for each Service whose pods use the VIP as the source IP of their outgoing
// connections.
func egressLines(vip *v1alpha1.VIP) (lines []string) {
	for _, f := range vip.Spec.Frontends {
		if f.Egress == nil {
			continue
		}
		line := fmt.Sprintf("pods of %s/%s use the VIP as source IP for connections to %s", f.Service.Namespace, f.Service.Name,
			listNames(f.Egress.Destinations, len(f.Egress.Destinations)))
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// resolveForwarding changes p.Forwarding from the configured mode to the mode that is really in use. The argument named
// is true if the VIP's holder reports that this port has fallen back to Masquerade. The argument earlier is true if the
// holder reports that for an earlier port of the same Service. nodes is the number of running speakers.
func (p *Port) resolveForwarding(named, earlier bool, nodes int) {
	closed := len(p.MasqueradedOn)
	allPorts := p.Forwarding == v1alpha1.ForwardTransparent || p.Forwarding == v1alpha1.ForwardServiceProxy
	switch {
	case p.Forwarding == v1alpha1.ForwardMasquerade, closed > 0 && closed < nodes:
	case closed > 0, named, earlier && allPorts:
		p.Wanted = p.Forwarding
		p.Forwarding = v1alpha1.ForwardMasquerade
		p.MasqueradedOn = nil
	default:
		// Whether the modes Direct and Tunnel can be used depends on the port number. So if an earlier port of the
		// Service has fallen back to Masquerade, it is unknown whether this port has too.
		p.Uncertain = earlier
	}
}

// tunnelFailure returns why a node cannot receive tunnelled packets for a frontend that needs them, or "".
func (c *Cluster) tunnelFailure(node string, vip *v1alpha1.VIP, f *v1alpha1.Frontend) string {
	addr, _ := netip.ParseAddr(vip.Spec.Address) // an invalid address matches no tunnel failure
	info := c.facts.Heartbeats[node].Info
	closed := info.TunnelFailures.Of(model.Frontend{Addr: addr, Port: uint16(f.Port), Proto: model.Protocol(f.Protocol)})
	switch f.Forwarding {
	case v1alpha1.ForwardTransparent:
		return cmp.Or(info.TunnelError, closed)
	case v1alpha1.ForwardTunnel:
		return closed
	default:
		return ""
	}
}

// targetPort returns the target port of a frontend if it belongs to the Service, or "".
func targetPort(service *corev1.Service, f *v1alpha1.Frontend) string {
	if service == nil || service.Namespace != f.Service.Namespace || service.Name != f.Service.Name {
		return ""
	}
	for _, port := range service.Spec.Ports {
		if port.Name == f.PortName && port.Protocol == f.Protocol {
			return port.TargetPort.String()
		}
	}
	return ""
}

// missingPort returns a finding if a port of a Service is missing from its VIP. It skips VIPs that are mapped by a
// ConfigMap.
func missingPort(vip *v1alpha1.VIP, service *corev1.Service) reason.Finding {
	if service == nil || slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return f.ConfigMap != "" }) {
		return reason.Finding{}
	}
	for _, port := range service.Spec.Ports {
		wanted := v1alpha1.Frontend{Port: port.Port, Protocol: cmp.Or(port.Protocol, corev1.ProtocolTCP)}
		if !slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return f.Overlaps(&wanted) }) {
			return reason.PortMissing.For(wanted.Ports())
		}
	}
	return reason.Finding{}
}
