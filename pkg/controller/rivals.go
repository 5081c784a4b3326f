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

// Another load balancer may write the status of the same Services, for example the one that K3s
// starts by default. Neither program gives up, so the controller writes the status back after
// growing waits. A wait is a part of the time that the dispute has lasted: the number of writes
// grows only with the logarithm of the time, and after the other program stops, the status is right
// again soon.
const (
	disputeWaitPart = 8
	minDisputeWait  = time.Second
	maxDisputeWait  = 5 * time.Minute
	// reportedOverwrites is the number of overwrites after which the Service names the other
	// program. A person who edits the status by hand does so once.
	reportedOverwrites = 2
	// disputeEnd is how long a status must stay as the controller wrote it to end a dispute.
	disputeEnd = time.Minute
)

// dispute records that another program overwrites the status of a Service.
type dispute struct {
	began      time.Time
	overwrites int
	due        time.Time // when the controller writes the status back; zero after the write
	restored   time.Time // when the controller last wrote the status back
	report     string    // for the condition of the Service
}

// disputes are shared by the workers. Only one worker at a time has the dispute of a Service.
type disputes struct {
	mu        sync.Mutex
	byService map[types.NamespacedName]*dispute
	// delegated has the delegatedText that the controller published last, unless it is empty.
	delegated sync.Map
}

// published records the status of a Service, to tell a change of the forwarding from an overwrite.
func (d *disputes) published(service types.NamespacedName, entries []corev1.LoadBalancerIngress) {
	if text := delegatedText(entries); text != "" {
		d.delegated.Store(service, text)
	} else {
		d.delegated.Delete(service)
	}
}

// changesMode reports whether the controller itself is about to change the ipMode of a Service.
func (d *disputes) changesMode(service types.NamespacedName, entries []corev1.LoadBalancerIngress) bool {
	last, _ := d.delegated.Load(service)
	text, _ := last.(string)
	return text != delegatedText(entries)
}

// of returns the dispute about a Service, which has no overwrites if there is no dispute.
func (d *disputes) of(service types.NamespacedName) *dispute {
	d.mu.Lock()
	defer d.mu.Unlock()
	found := d.byService[service]
	if found == nil {
		found = &dispute{}
		d.byService[service] = found
	}
	return found
}

// overwritten reports whether another program replaced the addresses that the controller had
// written to the status of a Service.
func overwritten(svc *corev1.Service, entries []corev1.LoadBalancerIngress) bool {
	return len(entries) > 0 &&
		svc.Annotations[viprequest.AnnotationAllocated] == allocatedText(svc, entries, false) &&
		meta.FindStatusCondition(svc.Status.Conditions, ServiceAllocated) != nil &&
		!equality.Semantic.DeepEqual(svc.Status.LoadBalancer.Ingress, entries)
}

// answerRival handles a status that another program may have overwritten. The result wait is the
// time until the controller writes the status back. The result report names the other program, for
// the condition of the Service.
func (c *Controller) answerRival(
	ctx context.Context, svc *corev1.Service, entries []corev1.LoadBalancerIngress,
) (wait time.Duration, report string) {
	now, key := c.config.Now(), keyOf(svc)
	d := c.disputes.of(key)
	if !overwritten(svc, entries) || c.disputes.changesMode(key, entries) {
		d.due = time.Time{}
		if left := d.restored.Add(disputeEnd).Sub(now); left > 0 {
			c.serviceQueue.AddAfter(key, left)
			return 0, d.report
		}
		c.disputes.forget(key)
		return 0, ""
	}
	if d.overwrites == 0 {
		d.began = now
	}
	if d.due.IsZero() {
		d.overwrites++
		d.due = now
		if d.overwrites > 1 {
			pause := now.Sub(d.began) / disputeWaitPart
			d.due = now.Add(min(max(pause, minDisputeWait), maxDisputeWait))
		}
	}
	wait = d.due.Sub(now)
	if wait > 0 {
		return wait, d.report
	}
	if d.overwrites >= reportedOverwrites && d.report == "" {
		d.report = c.describeRival(ctx, svc)
	}
	d.due, d.restored = time.Time{}, now
	return 0, d.report
}

// describeRival names the program that wrote the addresses in the status last.
func (c *Controller) describeRival(ctx context.Context, svc *corev1.Service) string {
	rival := ""
	// The cache has no managed fields.
	live, err := c.config.Core.CoreV1().Services(svc.Namespace).Get(ctx, svc.Name,
		metav1.GetOptions{})
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot find out who overwrites the status of the Service")
	} else {
		rival = writerOfAddresses(live.ManagedFields)
	}
	return fmt.Sprintf("another load balancer (field manager %q) overwrites status.loadBalancer; "+
		"switch it off for this Service (K3s: start the servers with --disable=servicelb), or "+
		"create the Service again with spec.loadBalancerClass %q, which other load balancers "+
		"leave alone", cmp.Or(rival, "unknown"), c.config.Rules.Class)
}

// writerOfAddresses is the last manager that wrote status.loadBalancer.ingress.
func writerOfAddresses(fields []metav1.ManagedFieldsEntry) (manager string) {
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

// forget ends the dispute about a Service.
func (d *disputes) forget(service types.NamespacedName) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.byService, service)
}
