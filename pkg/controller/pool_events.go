package controller

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// warningsAboutIneffectivePoolSettings returns a warning for each setting of a pool that does not have the intended effect.
func (c *Controller) warningsAboutIneffectivePoolSettings(pool *v1alpha1.VIPPool) []string {
	return slices.Concat(c.poolBGPWarnings(pool), missingGatewayWarnings(&pool.Spec))
}

// reportPoolConditionChanges records an event when a pool's Ready or Announceable condition changes, and logs the
// warnings.
func (c *Controller) reportPoolConditionChanges(ctx context.Context, old, pool *v1alpha1.VIPPool) {
	warn := func(code, message string) {
		klog.FromContext(ctx).Info("VIPPool has a problem", "pool", pool.Name, "reason", code, "message", message)
		c.config.Recorder.Event(pool, corev1.EventTypeWarning, code, truncateMessage(message))
	}
	switch ready, ineffective := poolConditionIfChanged(old, pool, v1alpha1.PoolReady), c.warningsAboutIneffectivePoolSettings(pool); {
	case ready == nil:
	case ready.Reason != v1alpha1.PoolReasonReady:
		warn(ready.Reason, reason.Sentences(ready.Message))
	case len(ineffective) > 0:
		warn(v1alpha1.PoolReasonRemarks, reason.Sentences(ineffective...))
	default:
		c.config.Recorder.Event(pool, corev1.EventTypeNormal, ready.Reason, truncateMessage(ready.Message))
	}
	if failed := poolConditionIfChanged(old, pool, v1alpha1.PoolAnnounceable); failed != nil {
		warn(failed.Reason, failed.Message)
	}
}

// poolConditionIfChanged returns the pool's condition of the given type if that condition is new, or if its reason or
// message differs from that in `old`. Otherwise it returns nil.
func poolConditionIfChanged(old, pool *v1alpha1.VIPPool, conditionType string) *metav1.Condition {
	before := meta.FindStatusCondition(old.Status.Conditions, conditionType)
	after := meta.FindStatusCondition(pool.Status.Conditions, conditionType)
	if before != nil && after != nil && before.Reason == after.Reason && before.Message == after.Message {
		return nil
	}
	return after
}
