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

// ReasonReconcileFailed (Warning) has the error with which the controller keeps failing to apply a Service.
const ReasonReconcileFailed = "ReconcileFailed"

// errorReportEvery limits the writes for an error whose text changes with each attempt.
const errorReportEvery = time.Minute

// reconcileAndReport reconciles a Service. An error that lasts for faultDelay goes into its condition Reconciled, and
// into an event, which also arrives if the status cannot be written.
func (c *Controller) reconcileAndReport(ctx context.Context, key types.NamespacedName) error {
	err := c.reconcileService(ctx, key)
	svc, exists := c.service(key.String())
	switch {
	case !exists:
		c.failingServices.Delete(key)
		return err
	case err == nil:
		c.failingServices.Delete(key)
		return c.clearLastingError(ctx, svc)
	case onlyConflicts(err):
		return err
	}
	now := c.config.Now()
	stored, _ := c.failingServices.LoadOrStore(key, now.Add(faultDelay))
	if due, _ := stored.(time.Time); now.Before(due) {
		return err
	}
	c.failingServices.Store(key, now.Add(errorReportEvery))
	return errors.Join(err, c.reportLastingError(ctx, svc, err))
}

func (c *Controller) reportLastingError(ctx context.Context, cached *corev1.Service, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), itemTimeout) // the cause may be a timeout
	defer cancel()
	condition := c.serviceCondition(metav1.ConditionFalse, ReasonReconcileFailed, "the controller keeps failing to reconcile the "+
		"Service. "+cause.Error())
	condition.Type = viprequest.ConditionReconciled
	svc := cached.DeepCopy()
	if changed := meta.SetStatusCondition(&svc.Status.Conditions, *condition); !changed {
		return nil
	}
	c.config.Recorder.Event(svc, corev1.EventTypeWarning, condition.Reason, condition.Message)
	return c.patchStatus(ctx, svc, nil, map[string]any{"conditions": svc.Status.Conditions})
}

func (c *Controller) clearLastingError(ctx context.Context, cached *corev1.Service) error {
	if meta.FindStatusCondition(cached.Status.Conditions, viprequest.ConditionReconciled) == nil {
		return nil
	}
	svc := cached.DeepCopy()
	meta.RemoveStatusCondition(&svc.Status.Conditions, viprequest.ConditionReconciled)
	return c.patchStatus(ctx, svc, nil, map[string]any{"conditions": orNull(svc.Status.Conditions)})
}
