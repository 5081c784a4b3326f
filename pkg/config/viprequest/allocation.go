package viprequest

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Allocation returns the facts from which the controller and kubectl fairlead choose the remedy for a VIP's address.
// svc and pool may be nil.
func (r Rules) Allocation(vip *v1alpha1.VIP, svc *corev1.Service, pool *v1alpha1.VIPPool) reason.Allocation {
	allocation := reason.Allocation{VIP: vip, Service: svc, Pool: pool}
	if svc != nil {
		fields := r.annotations(svc)
		allocation.AddressField = fields.addresses.field
		allocation.RequestedPool = fields.pool.value
	}
	return allocation
}
