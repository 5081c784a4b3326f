package controller

import (
	"context"
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// Speakers write the status of a VIP, so it goes on naming a holder if all of them die or hang. The controller compares it
// with the heartbeats, which list the bound VIPs. It only reports: in the Service's condition, and in a metric.

const (
	confirmEvery = 5 * time.Second
	// confirmationLasts is longer than a failover.
	confirmationLasts = 20 * time.Second
)

// announcement is a VIP on the LAN, with the holder that its status names.
type announcement struct{ vip, node string }

// confirmations remembers when a living speaker last had the VIP of each announcement bound.
type confirmations struct {
	at       map[announcement]time.Time
	renewals map[string]renewal // by node
}

// renewal is the last renewal of a heartbeat. Its age counts from when it was seen, because the node's clock may be wrong.
type renewal struct {
	written *metav1.MicroTime
	seen    time.Time
}

// record confirms announcements by the heartbeats that were renewed since the last call. A cluster without any heartbeat
// proves nothing: the speakers may be in another namespace.
func (c *confirmations) record(announced []announcement, heartbeats []*coordinationv1.Lease, now time.Time) {
	before := *c
	*c = confirmations{at: map[announcement]time.Time{}, renewals: map[string]renewal{}}
	if len(announced) == 0 || len(heartbeats) == 0 {
		return
	}
	living := livingSpeakers{}
	for _, lease := range heartbeats {
		node := election.NodeOfHeartbeat(lease)
		last := before.renewals[node]
		isRenewed := !last.written.Equal(lease.Spec.RenewTime)
		if isRenewed {
			last = renewal{lease.Spec.RenewTime, now}
		}
		c.renewals[node] = last
		isBeingReplaced := now.Sub(last.seen) < election.RestartGraceOf(lease) // its kernel keeps the VIPs
		if isRenewed || isBeingReplaced {
			heartbeat, _ := election.ReadHeartbeat(node, lease) // an unreadable heartbeat lists no VIPs
			living[node] = heartbeat.Info.Bound
		}
	}
	for _, a := range announced {
		at, known := before.at[a]
		if !known || living.confirm(a) {
			at = now
		}
		c.at[a] = at
	}
}

func (c *confirmations) expired(now time.Time) sets.Set[announcement] {
	expired := sets.New[announcement]()
	for a, at := range c.at {
		if now.Sub(at) >= confirmationLasts {
			expired.Insert(a)
		}
	}
	return expired
}

// livingSpeakers has the bound VIPs of each node, or nil if its heartbeat does not list them.
type livingSpeakers map[string]*election.BoundVIPs

// confirm reports whether the holder may have the VIP bound, or a successor that has not written the status yet.
func (l livingSpeakers) confirm(a announcement) bool {
	if bound, lives := l[a.node]; lives && !bound.Lacks(a.vip) {
		return true
	}
	for _, bound := range l {
		if bound != nil && !bound.Lacks(a.vip) {
			return true
		}
	}
	return false
}

// confirmAnnouncements keeps the answers of isUnconfirmed up to date until the context ends.
func (c *Controller) confirmAnnouncements(ctx context.Context) {
	defer c.unconfirmed.Store(nil)
	var confirmed confirmations
	var before sets.Set[announcement]
	wait.UntilWithContext(ctx, func(ctx context.Context) {
		now := time.Now()
		if err := c.recordHeartbeats(ctx, &confirmed, now); err != nil {
			klog.FromContext(ctx).Error(err, "Cannot verify that the nodes have their VIPs, will retry")
			confirmed = confirmations{} // without the API server no speaker can renew its heartbeat
		}
		unconfirmed := confirmed.expired(now)
		c.unconfirmed.Store(&unconfirmed)
		for changed := range unconfirmed.SymmetricDifference(before) {
			if vip, exists := c.vip(changed.vip); exists {
				c.enqueueServedBy(vip)
			}
		}
		before = unconfirmed
	}, confirmEvery)
}

// recordHeartbeats reads the cache. If a confirmation has expired, it also asks the API server, because the cache may be stale.
func (c *Controller) recordHeartbeats(ctx context.Context, confirmed *confirmations, now time.Time) error {
	announced := c.announcements()
	confirmed.record(announced, c.cachedHeartbeats(), now)
	if len(confirmed.expired(now)) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	fresh, err := c.config.Core.CoordinationV1().Leases(c.config.SpeakerNamespace).List(ctx, metav1.ListOptions{LabelSelector: heartbeatSelector})
	if err != nil {
		return fmt.Errorf("list the heartbeats of speakers: %w", err)
	}
	heartbeats := model.Map(fresh.Items, func(lease coordinationv1.Lease) *coordinationv1.Lease { return &lease })
	confirmed.record(announced, heartbeats, now)
	return nil
}

func (c *Controller) announcements() (announced []announcement) {
	for _, object := range c.vipIndex.List() {
		vip := object.(*v1alpha1.VIP)
		hasHolder := vip.Spec.OnLAN() && vip.Status.Node != ""
		if hasHolder && vip.Spec.InUse() {
			announced = append(announced, announcement{vip.Name, vip.Status.Node})
		}
	}
	return announced
}

// isUnconfirmed reports whether the status of a VIP names a holder, and no living speaker has the address bound.
func (c *Controller) isUnconfirmed(vip *v1alpha1.VIP) bool {
	unconfirmed := c.unconfirmed.Load()
	return unconfirmed != nil && unconfirmed.Has(announcement{vip.Name, vip.Status.Node})
}
