package controller

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/model/compat"
)

// This file handles the forwarding mode ServiceProxy, in which kube-proxy (or its replacement) forwards the traffic
// instead of IPVS. The Service's status has ipMode VIP, so kube-proxy intercepts all of the Service's ports on this
// address, for all pods. That is why the pool must allow the mode, and why it applies to all ports of a Service or to
// none.

func hasServiceProxyForwardingMode(f v1alpha1.Frontend) bool {
	return f.Forwarding == v1alpha1.ForwardServiceProxy
}

// whyServiceProxyModeIsDenied explains why a Service may not choose the forwarding mode ServiceProxy, in which
// kube-proxy forwards its traffic. It returns "" if the Service may. If the pool was deleted, a Service that already
// had this mode keeps it.
func whyServiceProxyModeIsDenied(pool *v1alpha1.VIPPool, previousFrontends []v1alpha1.Frontend) string {
	const annotation = "annotation " + viprequest.AnnotationForwarding + ` "ServiceProxy"`
	switch {
	case pool == nil && !slices.ContainsFunc(previousFrontends, hasServiceProxyForwardingMode):
		return annotation + " is ignored, because the address is not in any VIPPool. Add it to a VIPPool with spec.allowServiceProxy"
	case pool == nil || pool.Spec.AllowServiceProxy || pool.Spec.Forwarding == v1alpha1.ForwardServiceProxy:
		return ""
	}
	return fmt.Sprintf("%s is not allowed by VIPPool %q, so the pool's forwarding mode applies. "+
		"Ask the pool's administrator to set spec.allowServiceProxy", annotation, pool.Name)
}

// applyServiceProxyForwarding adjusts the frontends that have the forwarding mode ServiceProxy (forwarding by
// kube-proxy). It changes `frontends` in place, and returns a warning for each setting that has no effect.
//
// Where that mode cannot work, a frontend gets the mode Masquerade (forwarding by IPVS with NAT) instead.
//
// `portConflict` is true if another Service uses one of the requested ports.
func applyServiceProxyForwarding(
	contribution vipContribution, frontends []v1alpha1.Frontend, portConflict bool,
) (warnings []string) {
	needsProxyProtocol := slices.ContainsFunc(frontends, func(f v1alpha1.Frontend) bool {
		return contribution.ownsFrontend(f) && f.NeedsHeader()
	})
	// If one port of a Service has the forwarding mode ServiceProxy, give that mode to all its ports. This matters for
	// a port that was added after the pool was deleted, because that port cannot inherit the mode from the pool.
	allPorts := contribution.specOwnersEntry == nil && slices.ContainsFunc(frontends, func(f v1alpha1.Frontend) bool {
		return contribution.ownsFrontend(f) && hasServiceProxyForwardingMode(f)
	})
	for i := range frontends {
		f := &frontends[i]
		if !contribution.ownsFrontend(*f) || !allPorts && !hasServiceProxyForwardingMode(*f) {
			continue
		}
		f.Forwarding = v1alpha1.ForwardServiceProxy
		var problem string
		switch found := compat.Of(f).With(compat.ProxyProtocol, needsProxyProtocol).Incompatibility(compat.ServiceProxy); {
		case found.Found():
			problem = found.String()
		case portConflict:
			problem = "kube-proxy (or its replacement) would also intercept a port that another Service uses on this address. " +
				"Remove that port from this Service"
		}
		if problem != "" {
			f.Forwarding = v1alpha1.ForwardMasquerade
			problem = "forwarding mode Masquerade is used instead of ServiceProxy, because " + problem
		} else if names := dropIPVSSettings(f); len(names) > 0 {
			problem = fmt.Sprintf("forwarding mode ServiceProxy ignores %s from the VIPPool or the annotations. "+
				"If no other Service needs them, remove these settings. Otherwise use another forwarding mode", strings.Join(names, ", "))
		}
		if problem != "" && !slices.Contains(warnings, problem) {
			warnings = append(warnings, problem)
		}
	}
	return warnings
}

// dropIPVSSettings clears the fields of a frontend that apply only when IPVS forwards the traffic. It returns the names
// of the fields that had an effect.
func dropIPVSSettings(f *v1alpha1.Frontend) (droppedNames []string) {
	toPods := f.Backends == nil || equality.Semantic.DeepEqual(*f.Backends, v1alpha1.Backends{Kind: v1alpha1.BackendPods})
	for name, set := range map[string]bool{
		"backends": !toPods, "drainSeconds": f.DrainSeconds != nil, "healthCheck": f.HealthCheck != nil,
		"scheduler": f.Scheduler != "",
	} {
		if set {
			droppedNames = append(droppedNames, name)
		}
	}
	f.Backends = nil
	f.DrainSeconds = nil
	f.HealthCheck = nil
	f.Scheduler = ""
	slices.Sort(droppedNames)
	return droppedNames
}

// ipModeForServiceAddress returns the ipMode for a Service's address (KEP-1860): VIP if the Service leaves traffic to
// kube-proxy, and Proxy otherwise. With ipMode VIP, kube-proxy intercepts the traffic to the address.
//
// The result is always Proxy if another host has the address, or if another Service has one of the ports. The reason is
// that kube-proxy must not intercept the traffic of that host or Service.
func ipModeForServiceAddress(svc *corev1.Service, vip *v1alpha1.VIP) corev1.LoadBalancerIPMode {
	held := meta.FindStatusCondition(vip.Status.Conditions, v1alpha1.VIPHeld)
	if held != nil && (held.Reason == v1alpha1.VIPReasonConflict || held.Reason == v1alpha1.VIPReasonNodeAddress) {
		return corev1.LoadBalancerIPModeProxy
	}
	mode := corev1.LoadBalancerIPModeProxy
	for _, f := range vip.Spec.Frontends {
		own := ipam.RequesterOfFrontend(f) == ipam.Service(serviceKey(svc))
		if own && (f.IsDelegated() || usesServiceProxyForInternalTraffic(f)) {
			mode = corev1.LoadBalancerIPModeVIP
		} else if slices.ContainsFunc(svc.Spec.Ports,
			func(p corev1.ServicePort) bool {
				return f.Overlaps(&v1alpha1.Frontend{Port: p.Port, Protocol: p.Protocol})
			}) {
			return corev1.LoadBalancerIPModeProxy
		}
	}
	return mode
}

// joinAddressesWithIPModeVIP returns the addresses of the ingress entries with ipMode VIP, separated by commas.
func joinAddressesWithIPModeVIP(ingressEntries []corev1.LoadBalancerIngress) string {
	var addrs []string
	for _, entry := range ingressEntries {
		if entry.IPMode != nil && *entry.IPMode == corev1.LoadBalancerIPModeVIP {
			addrs = append(addrs, entry.IP)
		}
	}
	return strings.Join(addrs, ",")
}
