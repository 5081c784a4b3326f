package election

import (
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"
)

func TestAStartingSpeakerWaitsForTheVerdictOfGossip(t *testing.T) {
	const start, today, released = 100 * second, `{"signsOfLife":true}`, `{"interfaces":{}}`
	wall := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for name, test := range map[string]struct {
		peer        string
		ended, wait time.Duration // ended is how long ago the previous process announced its restart
	}{
		"no peer gossips":                    {today, time.Second, 0},
		"the previous process just ended":    {released, time.Second, 7 * time.Second},
		"the replacement took long":          {released, 25 * time.Second, 0},
		"the previous process held no VIP":   {released, 0, 8 * time.Second},
		"the clock was set back by one hour": {released, -time.Hour, 8 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			s := NewState("a", DefaultTiming(), Hold, func() time.Time { return wall }, klog.Logger{})
			heartbeat := func(node string) *coordinationv1.Lease {
				lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{ResourceVersion: "1"}}
				writeRenewalIntoHeartbeat(lease, Identity{node, "1"}, Info{}, time.Minute, metav1.NewMicroTime(wall.Add(-test.ended)))
				return lease
			}
			peer, own := heartbeat("b"), heartbeat("a")
			peer.Annotations[annotationSpeakerInfo] = test.peer
			s.LeaseChanged(start, peer)
			markRestarting(own, time.Minute)
			if test.ended != 0 {
				s.LeaseChanged(start, own)
			}
			s.SetInfo(Info{})
			now := start
			for step := s.Next(now); len(step.Requests) == 0; step = s.Next(now) {
				now = step.Wake
			}
			if got := now.Sub(start); got != test.wait {
				t.Errorf("the first heartbeat comes after %v, want %v", got, test.wait)
			}
		})
	}
}
