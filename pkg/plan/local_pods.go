package plan

import (
	"net/netip"

	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// OwnPods returns the pods of a frontend that run on a node and do not terminate. The plan of a backend-only node lacks
// them. Only EndpointSlices of Kubernetes count, since others may name any address.
func OwnPods(vip *v1alpha1.VIP, frontend *v1alpha1.Frontend, all []*discoveryv1.EndpointSlice, node string) (pods []netip.AddrPort) {
	addr, err := netip.ParseAddr(vip.Spec.Address)
	if err != nil || !onPods(frontend) {
		return nil
	}
	for _, m := range endpoints(all, addr, frontend, nil) {
		serves := m.readiness != terminating && m.readiness != notServing
		if m.node == node && serves && isTrusted(m.slice) && m.addr.Addr().IsGlobalUnicast() {
			pods = append(pods, m.addr)
		}
	}
	return pods
}
