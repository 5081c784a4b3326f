package explain

import (
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// forecastExternalIPs warns about the addresses in spec.externalIPs of a Service of any type, which Fairlead does not
// announce. They may work today because Cilium announces them, or because the old load balancer announces the same
// address for another Service and kube-proxy forwards it.
func (m *migration) forecastExternalIPs(service *corev1.Service) (texts []string) {
	if service.DeletionTimestamp != nil {
		return nil
	}

	for _, text := range service.Spec.ExternalIPs {
		addr, err := netip.ParseAddr(text)
		if err != nil || m.ofNodes.Contains(addr) || slices.Contains(ingressAddresses(service), addr) {
			continue
		}

		steps := ""
		if m.allocator.PoolFor(service.Namespace, addr) == "" {
			steps = "add it to a VIPPool, "
		}
		if service.Spec.Type != corev1.ServiceTypeLoadBalancer {
			steps += "change the Service's type to LoadBalancer, "
		}

		texts = append(texts, fmt.Sprintf("has %[1]s in spec.externalIPs, which Fairlead does not announce. If the old load balancer "+
			"announces the address, it will stop working. To keep it, %[2]sset the annotation %[3]s=%[1]s, and remove the address from "+
			"spec.externalIPs", addr, steps, viprequest.AnnotationAddresses))
	}
	return texts
}
