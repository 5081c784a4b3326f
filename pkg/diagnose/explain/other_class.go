package explain

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// whyOtherClass says why the controllers ignore a Service of type LoadBalancer, and how Fairlead can take it over.
func (in *Installation) whyOtherClass(service *corev1.Service, pools map[string]*v1alpha1.VIPPool) string {
	class := in.serviceRules().Class
	cause := "it has no spec.loadBalancerClass, and the controllers run with --classless=false"
	if own := service.Spec.LoadBalancerClass; own != nil {
		cause = fmt.Sprintf("its spec.loadBalancerClass is %q, but Fairlead handles %q", *own, class)
		if len(in.Deployments) == 0 {
			cause += " by default"
		}
	}

	if len(service.Status.LoadBalancer.Ingress) == 0 {
		return fmt.Sprintf("%s. To use Fairlead, recreate the Service with spec.loadBalancerClass %s (the field is immutable)", cause, class)
	}

	addresses := strings.Join(model.Map(ingressAddresses(service), netip.Addr.String), ",")
	if addresses == "" {
		return cause + ". Another load balancer has allocated its address"
	}

	cause += fmt.Sprintf(". Another load balancer has allocated %s, which stops working without that load balancer", addresses)
	recreate := fmt.Sprintf("recreate the Service with spec.loadBalancerClass %s and the annotation %s=%s",
		class, viprequest.AnnotationAddresses, addresses)
	if !hasAddressInPool(service, pools) {
		return fmt.Sprintf("%s. To move it to Fairlead, add the address to a VIPPool, and %s", cause, recreate)
	}
	return fmt.Sprintf("%s. To keep the address, %s. Alternatively, %s. Without the annotation, the new Service may get another address",
		cause, howToHandleClass(service, class), recreate)
}

// howToHandleClass returns advice on which controller setting makes Fairlead take over a Service without recreating it.
func howToHandleClass(service *corev1.Service, current string) string {
	if service.Spec.LoadBalancerClass == nil {
		return "stop the other load balancer, and set the Helm value classless to true (the controller's flag --classless)"
	}
	return fmt.Sprintf("stop the other load balancer, and set the Helm value loadBalancerClass to %s (the controller's flag "+
		"--load-balancer-class), unless other Services use the class %s", *service.Spec.LoadBalancerClass, current)
}

// ingressAddresses returns the IP addresses in the status of a Service, without host names.
func ingressAddresses(service *corev1.Service) (addresses []netip.Addr) {
	for _, entry := range service.Status.LoadBalancer.Ingress {
		if addr, err := netip.ParseAddr(entry.IP); err == nil {
			addresses = append(addresses, addr)
		}
	}
	return addresses
}

// hasAddressInPool reports whether a pool contains one of a Service's addresses. If the Service has another
// loadBalancerClass, that suggests that it was missed in a migration to Fairlead.
func hasAddressInPool(service *corev1.Service, pools map[string]*v1alpha1.VIPPool) bool {
	for pool := range maps.Values(pools) {
		if slices.ContainsFunc(ingressAddresses(service), iprange.NewSet(rangesOf(pool)...).Contains) {
			return true
		}
	}
	return false
}
