package controller

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// Another load balancer may write the status of the same Services, for example ServiceLB, which K3s starts by
// default. Neither program gives up, so the controller restores the status with a growing backoff. The
// backoff is a fraction of the time that the conflict has lasted: the number of writes grows only with the
// logarithm of the time, and after the other program stops, the status is right again soon.
const (
	restoreBackoffDivisor = 8
	minRestoreBackoff     = time.Second
	maxRestoreBackoff     = 5 * time.Minute
	// minAnnotationBackoff is longer, because only a backup needs AnnotationAllocated.
	minAnnotationBackoff = 10 * time.Second
	// overwritesBeforeWarning is the number of overwrites after which the Service names the other
	// program. A person who edits the status by hand does so once.
	overwritesBeforeWarning = 2
	// statusConflictTimeout is how long a status must stay as the controller wrote it to end a conflict.
	statusConflictTimeout = time.Minute
)

// statusConflict records that another program overwrites the status of a Service, or AnnotationAllocated.
type statusConflict struct {
	firstOverwriteAt time.Time
	overwrites       int
	restoreAt        time.Time // when the controller writes the status back; zero after the write
	lastRestoredAt   time.Time // when the controller last wrote the status back
	warning          string    // for the condition of the Service
}

// statusConflicts holds the statusConflict of each Service for all workers. Only one worker at a time uses the entry
// of a Service.
type statusConflicts struct {
	mu        sync.Mutex
	byService map[types.NamespacedName]*statusConflict
	// lastFingerprint has, by Service, the ingressFingerprint of the status that the controller published last, unless that is empty.
	lastFingerprint sync.Map
}

// ingressFingerprint differs between two statuses of a Service that AnnotationAllocated cannot tell apart. The annotation has no
// ipMode, and keeps the last addresses while a Service has none.
func ingressFingerprint(entries []corev1.LoadBalancerIngress) string {
	if len(entries) == 0 {
		return "no address"
	}
	return joinIPModeVIPAddresses(entries)
}

// recordPublished records the status of a Service, to tell the controller's own changes from an overwrite.
func (s *statusConflicts) recordPublished(service types.NamespacedName, entries []corev1.LoadBalancerIngress) {
	if key := ingressFingerprint(entries); key != "" {
		s.lastFingerprint.Store(service, key)
	} else {
		s.lastFingerprint.Delete(service)
	}
}

// isOwnChange reports whether the controller itself is about to change the ipMode of a Service, or to give it an address again.
func (s *statusConflicts) isOwnChange(service types.NamespacedName, entries []corev1.LoadBalancerIngress) bool {
	last, _ := s.lastFingerprint.Load(service)
	key, _ := last.(string)
	return key != ingressFingerprint(entries)
}

// forService returns the conflict about the status of a Service. If there is no conflict, the result has no
// overwrites.
func (s *statusConflicts) forService(service types.NamespacedName) *statusConflict {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := s.byService[service]
	if found == nil {
		found = &statusConflict{}
		s.byService[service] = found
	}
	return found
}

// isStatusOverwritten reports whether another program replaced the addresses that the controller had
// written to the status of a Service.
func isStatusOverwritten(svc *corev1.Service, entries []corev1.LoadBalancerIngress) bool {
	return len(entries) > 0 &&
		svc.Annotations[viprequest.AnnotationAllocated] == allocatedAnnotationValue(svc, entries, false) &&
		meta.FindStatusCondition(svc.Status.Conditions, ServiceAllocated) != nil &&
		!equality.Semantic.DeepEqual(svc.Status.LoadBalancer.Ingress, entries)
}

// backOffIfStatusOverwritten backs off if another program has overwritten the status of a Service. The result wait is the
// time until the controller restores the status. The result report names the other program, for the condition
// of the Service.
func (c *Controller) backOffIfStatusOverwritten(
	ctx context.Context, svc *corev1.Service, entries []corev1.LoadBalancerIngress,
) (wait time.Duration, report string) {
	key := keyOf(svc)
	if !isStatusOverwritten(svc, entries) || onlyRemovesAddress(svc, entries) || c.statusConflicts.isOwnChange(key, entries) {
		return 0, c.expireConflict(&c.statusConflicts, key)
	}
	conflict := c.statusConflicts.forService(key)
	wait = conflict.backOff(c.config.Now(), minRestoreBackoff)
	if wait == 0 && conflict.overwrites >= overwritesBeforeWarning && conflict.warning == "" {
		conflict.warning = c.describeStatusWriter(ctx, svc)
	}
	return wait, conflict.warning
}

// backOffIfAnnotationRemoved backs off if another program has removed AnnotationAllocated, as some operators do with all
// annotations but their own. It notes that in the condition, and reports whether the annotation must wait.
func (c *Controller) backOffIfAnnotationRemoved(
	svc *corev1.Service, entries []corev1.LoadBalancerIngress, condition *metav1.Condition,
) (waits bool) {
	key := keyOf(svc)
	var report string
	if isAnnotationRemoved(svc, entries, condition) {
		conflict := c.annotationConflicts.forService(key)
		if wait := conflict.backOff(c.config.Now(), minAnnotationBackoff); wait > 0 {
			c.serviceQueue.AddAfter(key, wait)
			waits = true
		}
		if conflict.overwrites > overwritesBeforeWarning { // the retry of a failed write counts, too
			conflict.warning = "another program keeps removing annotation " + viprequest.AnnotationAllocated +
				", so the Service may get another address after a restore from backup. Configure that program to ignore the annotation"
		}
		report = conflict.warning
	} else {
		report = c.expireConflict(&c.annotationConflicts, key)
	}
	addNote(condition, report)
	return waits
}

// isAnnotationRemoved reports whether a Service lacks AnnotationAllocated, although its addresses are published.
func isAnnotationRemoved(svc *corev1.Service, entries []corev1.LoadBalancerIngress, condition *metav1.Condition) bool {
	return svc.Annotations[viprequest.AnnotationAllocated] == "" &&
		allocatedAnnotationValue(svc, entries, condition.Status == metav1.ConditionTrue) != "" &&
		equality.Semantic.DeepEqual(svc.Status.LoadBalancer.Ingress, entries)
}

// backOff records an overwrite, and returns the time until the controller may undo it. After 0 the caller does so.
func (s *statusConflict) backOff(now time.Time, least time.Duration) time.Duration {
	if s.overwrites == 0 {
		s.firstOverwriteAt = now
	}
	if s.restoreAt.IsZero() {
		s.overwrites++
		s.restoreAt = now
		if s.overwrites > 1 {
			backoff := now.Sub(s.firstOverwriteAt) / restoreBackoffDivisor
			s.restoreAt = now.Add(min(max(backoff, least), maxRestoreBackoff))
		}
	}
	if wait := s.restoreAt.Sub(now); wait > 0 {
		return wait
	}
	s.restoreAt, s.lastRestoredAt = time.Time{}, now
	return 0
}

// expireConflict ends the conflict about an intact Service after statusConflictTimeout. Until then it returns the report.
func (c *Controller) expireConflict(conflicts *statusConflicts, key types.NamespacedName) (report string) {
	conflict := conflicts.forService(key)
	conflict.restoreAt = time.Time{}
	if left := conflict.lastRestoredAt.Add(statusConflictTimeout).Sub(c.config.Now()); left > 0 {
		c.serviceQueue.AddAfter(key, left)
		return conflict.warning
	}
	conflicts.forget(key)
	return ""
}

// describeStatusWriter names the program that wrote the addresses in the status last.
func (c *Controller) describeStatusWriter(ctx context.Context, svc *corev1.Service) string {
	manager := ""
	// The cache has no managed fields.
	live, err := c.config.Core.CoreV1().Services(svc.Namespace).Get(ctx, svc.Name,
		metav1.GetOptions{})
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot determine which program overwrites the Service's status")
	} else {
		manager = ingressFieldManager(live.ManagedFields)
	}
	return fmt.Sprintf("another load balancer (field manager %q) keeps overwriting status.loadBalancer. "+
		"Disable it (for K3s, start the servers with --disable=servicelb), or recreate the Service with spec.loadBalancerClass %q, which "+
		"other load balancers ignore", cmp.Or(manager, "unknown"), c.config.Rules.Class)
}

// ingressFieldManager returns the last field manager that wrote status.loadBalancer.ingress.
func ingressFieldManager(fields []metav1.ManagedFieldsEntry) (manager string) {
	var last metav1.Time
	for _, entry := range fields {
		if entry.FieldsV1 == nil ||
			!strings.Contains(entry.FieldsV1.GetRawString(), `"f:ingress"`) {
			continue
		}
		if manager == "" || entry.Time != nil && last.Before(entry.Time) {
			manager = entry.Manager
			if entry.Time != nil {
				last = *entry.Time
			}
		}
	}
	return manager
}

// forget ends the conflict about a Service.
func (s *statusConflicts) forget(service types.NamespacedName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byService, service)
}
