package controller

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// ReasonReconcileFailed means that an error keeps the controller from reconciling a Service. It is the reason of both
// the Warning event and the condition that report the error.
const ReasonReconcileFailed = "ReconcileFailed"

// errorReportInterval is the minimum time between two reports of a Service's error. Without it, an error whose text
// changes would cause a write on every retry. A longer interval leaves an outdated error in the status for longer.
const errorReportInterval = time.Minute

// reconcileServiceAndReportErrors reconciles a Service. If the reconcile keeps failing for problemReportDelay, it
// reports the error in the Service's Reconciled condition. It also records an event, in case the status cannot be
// written.
func (c *Controller) reconcileServiceAndReportErrors(ctx context.Context, key types.NamespacedName) error {
	err := c.reconcileService(ctx, key)
	svc, exists := c.cachedService(key.String())
	switch {
	case !exists:
		c.nextErrorReportTimeByService.Delete(key)
		return err
	case err == nil:
		c.nextErrorReportTimeByService.Delete(key)
		return c.removeReconcileErrorCondition(ctx, svc)
	case hasOnlyConflictErrors(err):
		return err
	}
	now := c.config.Now()
	stored, _ := c.nextErrorReportTimeByService.LoadOrStore(key, now.Add(problemReportDelay))
	if due, _ := stored.(time.Time); now.Before(due) {
		return err
	}
	c.nextErrorReportTimeByService.Store(key, now.Add(errorReportInterval))
	return errors.Join(err, c.reportRepeatedReconcileError(ctx, svc, err))
}

func (c *Controller) reportRepeatedReconcileError(ctx context.Context, cached *corev1.Service, cause error) error {
	// Use a new timeout, because the failed reconcile may have used up the deadline of ctx.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reconcileTimeout)
	defer cancel()
	condition := c.newAllocatedCondition(metav1.ConditionFalse, ReasonReconcileFailed, "the controller keeps failing to reconcile the "+
		"Service. "+cause.Error())
	condition.Type = viprequest.ConditionReconciled
	svc := cached.DeepCopy()
	if changed := meta.SetStatusCondition(&svc.Status.Conditions, *condition); !changed {
		return nil
	}
	c.config.Recorder.Event(svc, corev1.EventTypeWarning, condition.Reason, condition.Message)
	return c.patchServiceStatus(ctx, svc, nil, map[string]any{"conditions": svc.Status.Conditions})
}

func (c *Controller) removeReconcileErrorCondition(ctx context.Context, cached *corev1.Service) error {
	if meta.FindStatusCondition(cached.Status.Conditions, viprequest.ConditionReconciled) == nil {
		return nil
	}
	svc := cached.DeepCopy()
	meta.RemoveStatusCondition(&svc.Status.Conditions, viprequest.ConditionReconciled)
	return c.patchServiceStatus(ctx, svc, nil, map[string]any{"conditions": nilIfEmpty(svc.Status.Conditions)})
}
