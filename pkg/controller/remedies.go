package controller

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// allocationOf returns the facts that decide the remedy for a VIP's address. svc may be nil.
func (c *Controller) allocationOf(vip *v1alpha1.VIP, svc *corev1.Service) reason.Allocation {
	pool, _ := c.poolLister.Get(vip.Spec.Pool) // nil if the pool does not exist
	return c.config.Rules.Allocation(vip, svc, pool)
}

// describeCoverage says why no pool covers a VIP, and what to do about it. svc may be nil.
func (c *Controller) describeCoverage(cover ipam.Coverage, vip *v1alpha1.VIP, svc *corev1.Service) string {
	if !cover.LeftPool {
		return cover.Message
	}
	return cover.Message + ". " + c.allocationOf(vip, svc).RemedyOutsidePool()
}

// isUncovered reports whether a VIP's status says that no pool contains its address.
func isUncovered(vip *v1alpha1.VIP) bool {
	return meta.IsStatusConditionFalse(vip.Status.Conditions, v1alpha1.VIPCovered)
}

// enqueueServicesWithNewRemedy queues the Services and VIPs whose remedy may have changed with the status of their pool. The
// advice to recreate a Service needs a pool with a free address.
func (c *Controller) enqueueServicesWithNewRemedy(old, pool *v1alpha1.VIPPool) {
	for _, family := range []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol} {
		if reason.HasFreeAddress(old, family) == reason.HasFreeAddress(pool, family) {
			continue
		}
		for _, vip := range c.vipsByIndex(indexByPool, pool.Name) {
			if meta.IsStatusConditionFalse(vip.Status.Conditions, v1alpha1.VIPHeld) || isUncovered(vip) {
				c.vipQueue.Add(vip.Name)
				c.enqueueServicesOfVIP(vip)
			}
		}
	}
}
