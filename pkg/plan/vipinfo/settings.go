package vipinfo

import (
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

// ParseAddress parses spec.address of a VIP object. If the object's name is an address too, the two must be equal.
// Kubernetes keeps only names unique, so without this rule two objects could claim one address. The API server enforces
// the rule only for IPv4, so it is checked again here.
func ParseAddress(vip *v1alpha1.VIP) (netip.Addr, error) {
	addr, err := netip.ParseAddr(vip.Spec.Address)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("spec.address %q is not an IP address", vip.Spec.Address)
	}
	if vip.Name == vip.Spec.Address {
		return addr, nil // This is the usual case for IPv4, and saves parsing the name for each node.
	}

	named, err := netip.ParseAddr(strings.ReplaceAll(vip.Name, "-", ":"))
	if err == nil && named != addr {
		return netip.Addr{}, fmt.Errorf("spec.address %s does not match the VIP's name, which stands for %s",
			addr, named)
	}
	return addr, nil
}

// HasAllPortsOpen reports whether other programs on the node may receive traffic on any port of the VIP.
func HasAllPortsOpen(vip *v1alpha1.VIP) bool {
	return slices.ContainsFunc(vip.Spec.Owners, func(o v1alpha1.Owner) bool { return o.OpenPorts })
}

// NeedsLocalAddress reports whether a VIP works only as a local address of its nodes. It does not if Calico's eBPF data
// plane forwards all its ports.
func NeedsLocalAddress(spec *v1alpha1.VIPSpec) bool {
	opensAllPorts := slices.ContainsFunc(spec.Owners, func(o v1alpha1.Owner) bool { return o.OpenPorts })
	if opensAllPorts || len(spec.Frontends) == 0 || spec.Gateway != "" {
		return true
	}
	return slices.ContainsFunc(spec.Frontends, func(f v1alpha1.Frontend) bool { return !f.IsDelegated() || f.Egress != nil })
}

// ServiceOf returns the name of the Service that a frontend belongs to.
func ServiceOf(frontend *v1alpha1.Frontend) types.NamespacedName {
	return types.NamespacedName{Namespace: frontend.Service.Namespace, Name: frontend.Service.Name}
}

// HasPodBackends reports whether a frontend balances directly to the endpoints of its Service.
func HasPodBackends(frontend *v1alpha1.Frontend) bool {
	return frontend.Backends == nil || frontend.Backends.Kind == "" ||
		frontend.Backends.Kind == v1alpha1.BackendPods
}

// HasNodePortBackends reports whether a frontend balances to the NodePorts of its Service.
func HasNodePortBackends(f *v1alpha1.Frontend) bool {
	return f.Backends != nil && f.Backends.Kind == v1alpha1.BackendNodePort
}

// HasStaticOrNodeBackends reports whether the backends of a frontend are of kind Static or Nodes. Kubernetes runs no
// readiness probe for the servers behind such backends.
func HasStaticOrNodeBackends(frontend *v1alpha1.Frontend) bool {
	return !HasPodBackends(frontend) && !HasNodePortBackends(frontend)
}

// HasLocalTrafficPolicy reports whether a frontend has externalTrafficPolicy Local.
func HasLocalTrafficPolicy(frontend *v1alpha1.Frontend) bool {
	return frontend.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
}

// NeedsLocalPods reports whether only nodes with pods of the Service can serve the frontend.
func NeedsLocalPods(frontend *v1alpha1.Frontend) bool {
	return HasLocalTrafficPolicy(frontend) && HasPodBackends(frontend)
}

// UsesLocalTunnels reports whether a VIP has Services with externalTrafficPolicy Local, and its nodes pass their
// connections to each other through tunnels. One route serves all ports, so all of these Services must allow that.
func UsesLocalTunnels(vip *v1alpha1.VIP) bool {
	if vip.Spec.OnLAN() {
		return false
	}

	hasLocal := false
	for i := range vip.Spec.Frontends {
		f := &vip.Spec.Frontends[i]
		// With these settings, a node with a ready pod may not serve the VIP.
		mayWithdraw := vip.Spec.WithdrawWithoutBackends && f.HealthCheck != nil
		hasFewerNodes := f.Egress != nil || f.NeedsHeader() || mayWithdraw
		// The service proxy drops connections on a node without pods.
		isTransparent := f.Forwarding == v1alpha1.ForwardTransparent && f.InternalTraffic != v1alpha1.InternalServiceProxy
		lacksTunnels := NeedsLocalPods(f) && !isTransparent
		if hasFewerNodes || lacksTunnels || f.IsRange() {
			return false
		}
		hasLocal = hasLocal || NeedsLocalPods(f)
	}
	return hasLocal
}

// HasEgress reports whether any Service of a VIP requests the VIP as source IP for the outgoing connections of its
// pods.
func HasEgress(vip *v1alpha1.VIP) bool {
	return slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return f.Egress != nil })
}

// IsSharedAcrossNamespaces reports whether Services of several namespaces use a VIP.
func IsSharedAcrossNamespaces(vip *v1alpha1.VIP) bool {
	return slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool {
		return f.Service.Namespace != vip.Spec.Frontends[0].Service.Namespace
	})
}

// ProxyProtocolOf returns the version of the PROXY protocol header that the backends of a frontend receive, or 0 if
// they receive none.
func ProxyProtocolOf(frontend *v1alpha1.Frontend) model.ProxyProtocol {
	if frontend.Protocol != corev1.ProtocolTCP {
		return 0
	}
	switch frontend.ProxyProtocol {
	case v1alpha1.ProxyV1:
		return 1
	case v1alpha1.ProxyV2:
		return 2
	default:
		return 0
	}
}

// NeedsRelay reports whether any frontend of a VIP needs the relay, which is the process that adds PROXY protocol
// headers.
func NeedsRelay(vip *v1alpha1.VIP) bool {
	for i := range vip.Spec.Frontends {
		if f := &vip.Spec.Frontends[i]; f.ProxyProtocol != "" && ProxyProtocolOf(f) != 0 {
			return true
		}
	}
	return false
}

// ConflictsWithRelayPort reports whether `frontend` uses a port that `proxyProtocolFrontend` needs. Connections to
// `proxyProtocolFrontend` are redirected to a fixed TCP port, on which a local process (the relay) adds the PROXY
// protocol header. If `frontend` used that port too, IPVS would send those connections to the wrong backends.
func ConflictsWithRelayPort(frontend, proxyProtocolFrontend *v1alpha1.Frontend) bool {
	relay := v1alpha1.Frontend{Port: int32(ProxyProtocolOf(proxyProtocolFrontend).RelayPort()), Protocol: corev1.ProtocolTCP}
	return proxyProtocolFrontend.ProxyProtocol != "" && frontend.Overlaps(&relay)
}

// FrontendNeedsKernelModule reports whether balancing a frontend requires the given kernel module. `module` is
// model.ModuleIPVS or model.ModuleMaglev. If it is "", the result is false.
func FrontendNeedsKernelModule(frontend *v1alpha1.Frontend, module string) bool {
	switch {
	case module == "" || frontend.IsDelegated():
		return false
	case module == model.ModuleMaglev:
		return frontend.Scheduler == "" || string(frontend.Scheduler) == model.Maglev.Name
	}
	return true
}

// NeedsKernelModule reports whether serving a VIP requires the given kernel module. `module` is model.ModuleIPVS or
// model.ModuleMaglev. If it is "", the result is false.
func NeedsKernelModule(vip *v1alpha1.VIP, module string) bool {
	return module != "" &&
		slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return FrontendNeedsKernelModule(&f, module) })
}

// DescribeMissingModule describes a missing kernel module, and suggests settings that do not need it.
func DescribeMissingModule(missing model.MissingModule) reason.Finding {
	switch {
	case missing.Module == "":
		return reason.Finding{}
	case missing.Module != model.ModuleMaglev:
		return reason.NoIPVS.For()
	case missing.Instead == "":
		return reason.NoMaglev.For("the forwarding mode ServiceProxy")
	}
	return reason.NoMaglev.For("scheduler " + missing.Instead)
}

// Traits describes what the plan of a frontend depends on. When you add a frontend setting, account for it in
// TraitsOf, and add it to the random VIPs in pkg/plan/planner_wide_test.go.
type Traits struct {
	// DependsOnNodeInfo is true if the plan uses the addresses, labels or pod CIDRs of nodes.
	DependsOnNodeInfo bool
	// DependsOnEndpoints is true if the plan uses the endpoints of the frontend's Service.
	DependsOnEndpoints bool
	// MustBeServedByPodNodes is true if only nodes that run a pod of the frontend's Service can serve the VIP.
	MustBeServedByPodNodes bool
	// ConnectionsSurviveVIPMove is true if established connections continue when the VIP moves to another node.
	ConnectionsSurviveVIPMove bool
}

// TraitsOf derives the traits of a frontend from its settings.
func TraitsOf(f *v1alpha1.Frontend) Traits {
	masquerades := f.Forwarding == "" || f.Forwarding == v1alpha1.ForwardMasquerade || f.Forwarding == v1alpha1.ForwardServiceProxy
	usesMaglev := f.Scheduler == "" || string(f.Scheduler) == model.MaglevByPort.Name
	followsPods := NeedsLocalPods(f) || f.Egress != nil

	forwardingNeedsNodes := !HasPodBackends(f) || !masquerades
	filtersNeedNodes := len(f.ClientRanges()) > 0 || f.IsRange()
	backendsLeadToPods := HasPodBackends(f) || HasNodePortBackends(f)
	countsLocalPods := HasLocalTrafficPolicy(f) || f.HealthCheckNodePort != 0

	return Traits{
		DependsOnNodeInfo:         followsPods || forwardingNeedsNodes || filtersNeedNodes,
		DependsOnEndpoints:        followsPods || backendsLeadToPods || countsLocalPods,
		MustBeServedByPodNodes:    followsPods,
		ConnectionsSurviveVIPMove: usesMaglev && !followsPods && !masquerades,
	}
}

// SchedulesMovedConnections reports whether a VIP's new holder may choose a backend for the established connections of a
// frontend. Otherwise it passes them to the old holder, or the service proxy gets them.
func SchedulesMovedConnections(f *v1alpha1.Frontend) bool {
	masquerades := f.Forwarding == "" || f.Forwarding == v1alpha1.ForwardMasquerade
	return !f.IsDelegated() && (!masquerades || !HasPodBackends(f))
}

// ConnectionsSurviveMove reports whether the settings of a VIP allow its established connections to continue when their
// packets start to arrive at another node.
func ConnectionsSurviveMove(vip *v1alpha1.VIP) bool {
	return !slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return !TraitsOf(&f).ConnectionsSurviveVIPMove })
}
