package viprequest

import corev1 "k8s.io/api/core/v1"

// DefaultClass is the default spec.loadBalancerClass of Services that Fairlead serves.
const DefaultClass = "fairlead.dev/lb"

// Rules decide which Services Fairlead serves, and which annotations it reads.
type Rules struct {
	// Class is the spec.loadBalancerClass of Services that Fairlead serves.
	Class string
	// Classless is true if Fairlead also serves the Services of type LoadBalancer that have no spec.loadBalancerClass.
	Classless bool
	// Foreign enables the annotations of MetalLB, kube-vip and Cilium, with their original meaning.
	Foreign bool
	// ForeignSharing allows Services of different namespaces to share addresses with MetalLB's
	// annotation, as MetalLB does.
	ForeignSharing bool
}

// Ours reports whether Fairlead serves a Service. It returns false for a Service that is being
// deleted.
func (r Rules) Ours(svc *corev1.Service) bool {
	if svc.Spec.Type != corev1.ServiceTypeLoadBalancer || svc.DeletionTimestamp != nil {
		return false
	}
	if svc.Spec.LoadBalancerClass == nil {
		return r.Classless
	}
	return *svc.Spec.LoadBalancerClass == r.Class
}
