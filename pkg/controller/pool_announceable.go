package controller

import (
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// indexPool is the index of VIP objects by spec.pool.
const indexPool = "pool"

func poolOfVIP(object any) ([]string, error) {
	if vip, ok := object.(*v1alpha1.VIP); ok && vip.Spec.Pool != "" {
		return []string{vip.Spec.Pool}, nil
	}
	return nil, nil
}

// poolEvidence is what the status of a VIP says about its pool. A move of the VIP does not change it.
type poolEvidence struct {
	announced bool
	// code and message say why no node can announce the VIP. They are empty if the cause lies with a Service or one address.
	code, message string
}

// evidenceOf also returns since when the evidence holds. The VIP may be nil.
func evidenceOf(vip *v1alpha1.VIP) (evidence poolEvidence, since time.Time) {
	if vip == nil || vip.Spec.FreedAt != nil || vip.DeletionTimestamp != nil {
		return evidence, since
	}
	switch held := meta.FindStatusCondition(vip.Status.Conditions, v1alpha1.VIPHeld); {
	case held == nil, reason.LacksPeer(vip):
	case held.Status == metav1.ConditionTrue:
		evidence.announced = true
	case vip.Spec.WithdrawWithoutBackends && meta.IsStatusConditionFalse(vip.Status.Conditions, v1alpha1.VIPServed):
	case held.Reason == v1alpha1.VIPReasonNoCandidate, held.Reason == v1alpha1.VIPReasonNoRoute:
		return poolEvidence{code: held.Reason, message: held.Message}, held.LastTransitionTime.Time
	}
	return evidence, since
}

func sameEvidence(old, vip *v1alpha1.VIP) bool {
	before, _ := evidenceOf(old)
	now, _ := evidenceOf(vip)
	return before == now
}

// setAnnounceable gives a pool the condition Announceable while no node can announce any of its VIPs, and removes it otherwise.
// So a working pool costs no write, and neither does an outage that is shorter than faultDelay.
func (c *Controller) setAnnounceable(pool *v1alpha1.VIPPool) {
	var failed *v1alpha1.VIP
	for _, vip := range c.vipsBy(indexPool, pool.Name) {
		evidence, since := evidenceOf(vip)
		if evidence.announced {
			failed = nil
			break
		}
		// A node's clock may be wrong: then the condition counts at once.
		if left := since.Add(faultDelay).Sub(c.config.Now()); left > 0 && left <= faultDelay {
			c.poolQueue.AddAfter(poolItem{name: pool.Name}, left)
		} else if evidence.code != "" && failed == nil {
			failed = vip
		}
	}
	if failed == nil {
		meta.RemoveStatusCondition(&pool.Status.Conditions, v1alpha1.PoolAnnounceable)
		return
	}
	found := reason.Judge(failed, nil)
	meta.SetStatusCondition(&pool.Status.Conditions, metav1.Condition{
		Type: v1alpha1.PoolAnnounceable, Status: metav1.ConditionFalse, Reason: found.Code(),
		Message:            truncateMessage(reason.Sentences("none of the pool's VIPs is announced", found.About(failed.Spec.Address))),
		ObservedGeneration: pool.Generation, LastTransitionTime: metav1.NewTime(c.config.Now()),
	})
}
