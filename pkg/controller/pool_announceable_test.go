package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

var vacant = metav1.Condition{Type: v1alpha1.VIPHeld, Status: metav1.ConditionFalse, Reason: v1alpha1.VIPReasonNoCandidate}

// wantAnnounceable waits for the reason of a pool's condition Announceable, or with "" for its absence. The pool must stay Ready.
func (w *world) wantAnnounceable(name, want string) {
	w.Helper()
	w.eventually("condition Announceable", func() string {
		pool, err := w.fairlead.FairleadV1alpha1().VIPPools().Get(w.ctx, name, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		got := ""
		if condition := meta.FindStatusCondition(pool.Status.Conditions, v1alpha1.PoolAnnounceable); condition != nil {
			got = condition.Reason
		}
		if got != want || !meta.IsStatusConditionTrue(pool.Status.Conditions, v1alpha1.PoolReady) {
			return fmt.Sprint(pool.Status.Conditions)
		}
		return ""
	})
}

func TestAPoolShowsThatNoNodeCanAnnounceItsVIPs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.create(service("dns", "IPv4"))
		w.wantIngress("dns", "192.0.2.1")
		w.writeSpeakerStatus("192.0.2.0", "", time.Now(), held)
		w.waitUntilIdle()

		w.writeSpeakerStatus("192.0.2.0", "", time.Now(), vacant)
		time.Sleep(problemReportDelay / 2)
		w.writeSpeakerStatus("192.0.2.0", "", time.Now(), held)
		time.Sleep(problemReportDelay)
		if writes := w.waitUntilIdle(); slices.ContainsFunc(writes, func(write string) bool { return strings.Contains(write, "vippools") }) {
			t.Errorf("a short outage has cost the writes %v", writes)
		}

		long := time.Now().Add(-time.Minute)
		w.writeSpeakerStatus("192.0.2.0", "", long, vacant)
		w.wantAnnounceable("a", v1alpha1.VIPReasonNoCandidate)
		w.writeSpeakerStatus("192.0.2.1", "", long, held)
		w.wantAnnounceable("a", "")
	})
}
