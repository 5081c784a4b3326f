package vipspec

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/model/compat"
)

// withPortSettings returns a requested frontend with the pool's defaults, and without what the pool forbids. `problem`
// describes the first setting that was not applied. `waits` is true if the port must stay closed until the pool is corrected.
func (b *builder) withPortSettings(f v1alpha1.Frontend) (_ v1alpha1.Frontend, problem string, waits bool) {
	f, problem = withPoolSettings(f, b.pool, b.previous)
	waits = !replaceInvalidPoolSettings(&f, b.pool, b.stored)

	f, ofProxyProtocol := withProxyProtocol(f, b.pool, b.previous)
	problem = cmp.Or(problem, ofProxyProtocol)

	if why := whyEgressFromVIPIsDenied(f, b.pool, b.previous); why != "" {
		f.Egress = nil
		problem = cmp.Or(problem, why)
	}
	return f, problem, waits
}

// withPoolSettings fills the settings that a Service does not specify with those of the VIP's pool. If the pool was
// deleted, the settings come from the frontend with the same port in `previousFrontends`. `warning` describes a setting
// that the pool does not allow, or is "".
func withPoolSettings(
	frontend v1alpha1.Frontend, pool *v1alpha1.VIPPool, previousFrontends []v1alpha1.Frontend,
) (_ v1alpha1.Frontend, warning string) {
	problem := ""
	if why := whyServiceProxyModeIsDenied(pool, previousFrontends); hasServiceProxyForwardingMode(frontend) && why != "" {
		frontend.Forwarding = ""
		problem = why
	}

	if chosen := frontend.Backends; chosen != nil && !allowsBackendKind(pool, chosen.Kind) {
		if !matchesPoolBackends(pool, chosen) {
			problem = cmp.Or(problem, backendsDeniedMessage(pool, chosen))
		}
		// Clear the backends that the Service chose, so that the pool's backends apply below.
		frontend.Backends = nil
	}
	if frontend.Backends == nil && wouldExposeUnapprovedHostPort(pool, frontend.Port) {
		problem = cmp.Or(problem, fmt.Sprintf("port %s is forwarded to the Service's pods instead of the nodes, "+
			"because VIPPool %q allows forwarding to the nodes only on ports 80 and 443. "+
			"Ask the pool's administrator to set spec.backends.port, or to add Nodes to spec.serviceBackends",
			viprequest.PortString(frontend), pool.Name))
		frontend.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendPods}
	}

	if pool != nil {
		frontend = withDefaultsFrom(frontend, v1alpha1.Frontend{
			Scheduler: pool.Spec.Scheduler, Forwarding: pool.Spec.Forwarding,
			Backends: pool.Spec.Backends, HealthCheck: pool.Spec.HealthCheck,
			DrainSeconds: pool.Spec.DrainSeconds,
		})
		frontend.Forwarding = cmp.Or(frontend.Forwarding, defaultForwardingMode(frontend, pool))
		return frontend, problem
	}

	old := slices.IndexFunc(previousFrontends, func(f v1alpha1.Frontend) bool {
		return f.Port == frontend.Port && f.Protocol == frontend.Protocol
	})
	if old >= 0 {
		if frontend.Forwarding == "" && frontend.Scheduler == "" {
			frontend.Fallback = previousFrontends[old].Fallback
		}
		frontend = withDefaultsFrom(frontend, previousFrontends[old])
	}
	return frontend, problem
}

// UsesServiceEndpoints reports whether a frontend reaches the endpoints of its Service, directly or by its NodePort.
// The pool may be nil.
func UsesServiceEndpoints(frontend v1alpha1.Frontend, pool *v1alpha1.VIPPool) bool {
	// Ignore the warning here, because Desired returns it.
	frontend, _ = withPoolSettings(frontend, pool, nil)
	return frontend.Backends == nil || !slices.Contains([]v1alpha1.BackendKind{v1alpha1.BackendNodes, v1alpha1.BackendStatic}, frontend.Backends.Kind)
}

// defaultForwardingMode returns the forwarding mode for a frontend that does not specify one. The result is normally
// "", which means Masquerade. It is Transparent if all of these are true:
//   - The pool uses BGP.
//   - The backends are pods.
//   - The IPVS scheduler is mh (Maglev hashing) or unset.
//   - The frontend does not need IPVS persistence, or the pool's aggregate route rules that out (see affinity.go).
//
// The reason is that with Transparent, a connection survives when an ECMP router sends it to another node.
func defaultForwardingMode(frontend v1alpha1.Frontend, pool *v1alpha1.VIPPool) v1alpha1.Forwarding {
	if needsPersistence(&frontend) && pool.Spec.Aggregate == nil {
		return ""
	}

	toPods := frontend.Backends == nil || frontend.Backends.Kind == v1alpha1.BackendPods
	usesMaglev := frontend.Scheduler == "" || frontend.Scheduler == "mh"
	if slices.Contains(pool.Spec.Announce, v1alpha1.AnnounceBGP) && toPods && usesMaglev {
		return v1alpha1.ForwardTransparent
	}
	return ""
}

// withDefaultsFrom returns a copy of `frontend` whose unset settings are taken from `defaults`.
func withDefaultsFrom(frontend, defaults v1alpha1.Frontend) v1alpha1.Frontend {
	frontend.Scheduler = cmp.Or(frontend.Scheduler, defaults.Scheduler)
	frontend.Forwarding = cmp.Or(frontend.Forwarding, defaults.Forwarding)
	if frontend.Backends == nil {
		frontend.Backends = defaults.Backends.DeepCopy()
	}

	if frontend.HealthCheck == nil {
		frontend.HealthCheck = defaults.HealthCheck.DeepCopy()
	} else if defaults.HealthCheck != nil {
		// A Service may set its own health check, but what happens when backends fail always comes from the pool.
		check := *frontend.HealthCheck
		pool := defaults.HealthCheck.DeepCopy()
		check.Quorum = pool.Quorum
		check.WhenAllFail = pool.WhenAllFail
		check.LastResort = pool.LastResort
		frontend.HealthCheck = &check
	}

	if frontend.DrainSeconds == nil && defaults.DrainSeconds != nil {
		seconds := *defaults.DrainSeconds
		frontend.DrainSeconds = &seconds
	}
	return frontend
}

// defaultBackendKinds are the backend kinds that a Service may choose if its pool does not set spec.serviceBackends.
// Nodes is not included, because it would expose any program that listens on a node.
var defaultBackendKinds = []v1alpha1.BackendKind{v1alpha1.BackendPods, v1alpha1.BackendNodePort}

// allowsBackendKind reports whether a pool lets Services freely choose backends of the given kind, including their port
// and nodes. `pool` is nil if the address is not in a pool.
func allowsBackendKind(pool *v1alpha1.VIPPool, kind v1alpha1.BackendKind) bool {
	if pool == nil || len(pool.Spec.ServiceBackends) == 0 {
		return slices.Contains(defaultBackendKinds, kind)
	}
	return slices.Contains(pool.Spec.ServiceBackends, kind)
}

// matchesPoolBackends reports whether a Service chose the same backends as its pool.
func matchesPoolBackends(pool *v1alpha1.VIPPool, chosen *v1alpha1.Backends) bool {
	if pool == nil || pool.Spec.Backends == nil {
		return false
	}
	ofPool := pool.Spec.Backends
	samePort := chosen.Port == 0 || chosen.Port == ofPool.Port
	sameNodes := chosen.NodeSelector == nil || equality.Semantic.DeepEqual(ofPool.NodeSelector, chosen.NodeSelector)
	return ofPool.Kind == chosen.Kind && samePort && sameNodes
}

// ingressControllerPorts are the usual ports of an ingress controller on a node. If a pool forwards to the nodes and
// does not name a port, its Services can reach only these ports. Any other port could belong to a host process such as
// the kubelet.
var ingressControllerPorts = []int32{80, 443}

// wouldExposeUnapprovedHostPort reports whether the backends of a pool would open a port of the nodes that the pool's
// administrator did not name.
func wouldExposeUnapprovedHostPort(pool *v1alpha1.VIPPool, port int32) bool {
	if pool == nil || pool.Spec.Backends == nil {
		return false
	}
	ofPool := pool.Spec.Backends
	reachesAnyPort := ofPool.Kind == v1alpha1.BackendNodes && ofPool.Port == 0
	return reachesAnyPort && !slices.Contains(ingressControllerPorts, port) && !allowsBackendKind(pool, v1alpha1.BackendNodes)
}

func backendsDeniedMessage(pool *v1alpha1.VIPPool, chosen *v1alpha1.Backends) string {
	switch {
	case pool == nil:
		return fmt.Sprintf("annotation %s %q is ignored, because the address is not in any VIPPool. "+
			"Add it to a VIPPool with %s in spec.serviceBackends",
			viprequest.AnnotationBackend, chosen.Kind, chosen.Kind)
	case pool.Spec.Backends != nil && pool.Spec.Backends.Kind == chosen.Kind:
		return fmt.Sprintf("annotations %s and %s are ignored, because they differ from the backends of VIPPool %q. "+
			"Remove them, or ask the pool's administrator to add %s to spec.serviceBackends",
			viprequest.AnnotationBackendPort, viprequest.AnnotationBackendNodes, pool.Name, chosen.Kind)
	}
	return fmt.Sprintf("annotation %s %q is not allowed by VIPPool %q, so the pool's backends are used. "+
		"Add %s to the pool's spec.serviceBackends, or use another kind",
		viprequest.AnnotationBackend, chosen.Kind, pool.Name, chosen.Kind)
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

// replaceInvalidPoolSettings keeps a port working while its pool has invalid settings. It replaces each invalid value
// that the frontend inherited from the pool with the value that the VIP has stored for the same port. It returns false
// if there are no usable stored values. The caller must then keep the port closed until the pool is corrected.
func replaceInvalidPoolSettings(f *v1alpha1.Frontend, pool *v1alpha1.VIPPool, storedFrontends []v1alpha1.Frontend) (usable bool) {
	if pool == nil {
		return true
	}

	invalid := ipam.ValidateSettings(&v1alpha1.VIPPoolSpec{Backends: f.Backends, HealthCheck: f.HealthCheck})
	if invalid.ExpectedCodes != nil && ipam.ValidateSettings(&pool.Spec).ExpectedCodes == nil {
		// The invalid health check status codes come from the Service's annotation, not from the pool. Leave them in
		// place, so that the API server rejects them.
		invalid.ExpectedCodes = nil
	}
	if invalid == (ipam.InvalidSettings{}) {
		return true
	}

	at := slices.IndexFunc(storedFrontends, func(old v1alpha1.Frontend) bool { return old.Overlaps(f) && !viprequest.IsClosed(old) })
	if at < 0 {
		return false
	}
	old := storedFrontends[at]

	oldCheck := cmp.Or(old.HealthCheck, &v1alpha1.HealthCheck{})
	if invalid.LastResort != nil {
		f.HealthCheck.LastResort = oldCheck.LastResort
	}
	if invalid.ExpectedCodes != nil {
		f.HealthCheck.ExpectedCodes = oldCheck.ExpectedCodes
	}

	switch {
	case invalid.Backends == nil:
	case old.Backends != nil && old.Backends.Kind == f.Backends.Kind:
		f.Backends.Addresses = old.Backends.Addresses
		f.Backends.NodeSelector = old.Backends.NodeSelector
	case old.Backends == nil || old.Backends.Kind == v1alpha1.BackendStatic || allowsBackendKind(pool, old.Backends.Kind):
		f.Backends = old.Backends
		f.Forwarding = cmp.Or(f.Forwarding, defaultForwardingMode(*f, pool))
	default:
		// Do not reuse the stored backends. The Service may have chosen them itself, and the pool no longer allows that
		// kind of backend.
		return false
	}
	return true
}

// withProxyProtocol returns the frontend with its PROXY protocol version set. `problem` explains why the Service's
// setting was not applied. The caller must have applied all other settings first.
//
// For backends of kind Nodes or Static, the pool's setting overrides the Service's, because only the pool's
// administrator knows whether those backends expect a PROXY header.
//
// If the Service requests a header and does not get it, the port stays closed.
func withProxyProtocol(
	f v1alpha1.Frontend, pool *v1alpha1.VIPPool, previousFrontends []v1alpha1.Frontend,
) (_ v1alpha1.Frontend, problem string) {
	if f.Protocol != corev1.ProtocolTCP {
		return f, ""
	}

	requested := f.ProxyProtocol
	ofPool := viprequest.NoProxyProtocol
	samePort := func(o v1alpha1.Frontend) bool { return viprequest.CompareFrontends(o, f) == 0 }
	if pool != nil {
		ofPool = cmp.Or(pool.Spec.ProxyProtocol, ofPool)
	} else if at := slices.IndexFunc(previousFrontends, samePort); at >= 0 {
		ofPool = cmp.Or(previousFrontends[at].ProxyProtocol, ofPool)
	}
	f.ProxyProtocol = cmp.Or(requested, ofPool)
	needsRelay := f.ProxyProtocol != viprequest.NoProxyProtocol || len(f.ClientRanges()) < len(f.SourceRanges)

	b := f.Backends
	poolDecides := b != nil && (b.Kind == v1alpha1.BackendNodes || b.Kind == v1alpha1.BackendStatic)
	if poolDecides && f.ProxyProtocol != ofPool {
		problem = fmt.Sprintf("port %s requests PROXY protocol %s, but backends of kind %s always use the VIPPool's spec.proxyProtocol (%s). "+
			"Set the Service's annotation and the pool's field to the same value", viprequest.PortString(f), requested, b.Kind, ofPool)
		f.ProxyProtocol = ofPool
		needsRelay = true
	}

	if f.ProxyProtocol == viprequest.NoProxyProtocol {
		f.ProxyProtocol = ""
	}
	if needsRelay {
		f.SourceRanges = slices.Concat(f.ClientRanges(), []string{v1alpha1.OnlyWithHeader})
		if compat.Of(&f).Incompatibility(compat.Transparent | compat.DSR).Found() {
			f.Forwarding = v1alpha1.ForwardMasquerade
		}
	}
	return f, problem
}

// whyEgressFromVIPIsDenied explains why the pods of a frontend may not use the VIP as the source IP of outgoing
// connections. It returns "" if they may. If the pool was deleted, only a Service that already had the VIP as its
// source IP may keep using it.
func whyEgressFromVIPIsDenied(f v1alpha1.Frontend, pool *v1alpha1.VIPPool, previousFrontends []v1alpha1.Frontend) string {
	const effect = "outgoing connections of the pods use the node's address instead of the VIP, because "
	conflict := compat.Of(&f).Incompatibility(compat.Egress)
	switch {
	case f.Egress == nil:
		return ""
	case pool == nil && !slices.ContainsFunc(previousFrontends, func(old v1alpha1.Frontend) bool { return old.Egress != nil }):
		return effect + "the address is not in any VIPPool. Add it to a VIPPool with spec.allowEgress"
	case pool != nil && !pool.Spec.AllowEgress:
		return fmt.Sprintf(effect+"VIPPool %q does not allow egress. Ask the pool's administrator to set spec.allowEgress", pool.Name)
	case conflict.Found():
		return effect + conflict.String()
	}
	return ""
}
