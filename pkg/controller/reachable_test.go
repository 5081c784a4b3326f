package controller

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// writeSpeakerStatus writes the status of a VIP as a speaker does. Its conditions changed at a time.
func (w *world) writeSpeakerStatus(name, unserved string, changed time.Time, conditions ...metav1.Condition) {
	w.Helper()
	for {
		vip, err := w.fairlead.FairleadV1alpha1().VIPs().Get(w.ctx, name, metav1.GetOptions{})
		if err != nil {
			w.Fatal(err)
		}
		vip.Status = v1alpha1.VIPStatus{Unserved: unserved}
		for _, condition := range conditions {
			condition.LastTransitionTime = metav1.NewTime(changed)
			vip.Status.Conditions = append(vip.Status.Conditions, condition)
		}
		_, err = w.fairlead.FairleadV1alpha1().VIPs().UpdateStatus(w.ctx, vip, metav1.UpdateOptions{})
		if err == nil {
			return
		}
	}
}

func (w *world) wantReachable(name string, parts ...string) {
	w.Helper()
	w.eventually("condition Reachable of "+name, func() string {
		c := meta.FindStatusCondition(w.get(name).Status.Conditions, ServiceReachable)
		if c == nil {
			if len(parts) > 0 {
				return "missing"
			}
			return ""
		}
		text := fmt.Sprintf("%s %s: %s", c.Status, c.Reason, c.Message)
		if len(parts) == 0 {
			return text
		}
		for _, part := range parts {
			if !strings.Contains(text, part) {
				return fmt.Sprintf("%q, want %q", text, part)
			}
		}
		return ""
	})
}

var (
	held     = metav1.Condition{Type: v1alpha1.VIPHeld, Status: metav1.ConditionTrue, Reason: v1alpha1.VIPReasonAnnounced}
	unserved = metav1.Condition{Type: v1alpha1.VIPServed, Status: metav1.ConditionFalse, Reason: v1alpha1.VIPReasonNoBackend}
)

func TestReachableConditionNamesTheFault(t *testing.T) {
	for _, tc := range []struct {
		name       string
		svc        *corev1.Service
		unserved   string
		conditions []metav1.Condition
		says       []string
	}{
		{"no selector and no endpoints", service("web", "IPv4"), "default/web", []metav1.Condition{held, unserved},
			[]string{"spec.selector", "kubernetes.io/service-name=web"}},
		{"no EndpointSlice has the port", service("web", "IPv4"), "default/web 9000/UDP", []metav1.Condition{held, unserved},
			[]string{"for port 9000/UDP", "EndpointSlices"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPool("a", 0, "192.0.2.0/30")
				w.start()
				w.create(tc.svc)
				w.wantIngress("web", "192.0.2.0")
				long := time.Now().Add(-time.Minute)
				w.writeSpeakerStatus("192.0.2.0", tc.unserved, long, tc.conditions...)
				w.wantReachable("web", tc.says...)
				w.wantEvent("Warning", tc.says[0][strings.LastIndex(tc.says[0], " ")+1:])
				w.writeSpeakerStatus("192.0.2.0", "", long, held)
				w.wantReachable("web")
				w.wantEvent("Normal Reachable")
			})
		})
	}
}

// A restarted pod leaves a Service without a ready backend for some seconds.
func TestShortFaultsCauseNoServiceWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/30")
		w.start()
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.waitUntilIdle()
		for range 5 {
			w.writeSpeakerStatus("192.0.2.0", "default/web", time.Now(), held, unserved)
			w.writeSpeakerStatus("192.0.2.0", "", time.Now(), held)
		}
		w.wantOnlyWrite(t, "update vips 192.0.2.0")
	})
}

// Every service proxy watches Services, so a rollout of pods that do not become ready must not write the Service for each pod.
func TestTheNumberOfUnreadyEndpointsCausesNoServiceWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("lan", 0, "192.0.2.8/30")
		w.start()
		w.create(service("web", "IPv4", func(s *corev1.Service) { s.Spec.Selector = map[string]string{"app": "web"} }))
		w.wantIngress("web", "192.0.2.8")
		w.writeSpeakerStatus("192.0.2.8", "default/web", time.Now().Add(-time.Minute), held, unserved)
		w.waitUntilIdle()
		for _, step := range []struct {
			backends string
			writes   bool
		}{{"0/1", true}, {"0/2", false}, {"0/10", false}, {"0/0", true}} {
			before := w.get("web").Status
			vip := w.vips()[0]
			vip.Status.Backends = step.backends
			if _, err := w.fairlead.FairleadV1alpha1().VIPs().UpdateStatus(w.ctx, &vip, metav1.UpdateOptions{}); err != nil {
				t.Fatal(err)
			}
			w.waitUntilIdle()
			if after := w.get("web").Status; equality.Semantic.DeepEqual(before, after) == step.writes {
				t.Errorf("with %s backends, the status changed from %+v to %+v", step.backends, before, after)
			}
		}
	})
}

func TestMappedServiceReportsMissingBackends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start(withConfigMapSource)
		w.create(service("plain", "IPv4", ofType(corev1.ServiceTypeClusterIP, 80)))
		w.setConfigMap("198.51.100.1", "default/plain")
		w.wantMapped("198.51.100.1=plain:80")
		w.writeSpeakerStatus("198.51.100.1", "default/plain", time.Now().Add(-time.Minute), held, unserved)
		w.wantReachable("plain", "NoReadyBackend", "198.51.100.1")
		w.setConfigMap("198.51.100.1", "")
		w.wantReachable("plain")
	})
}

func TestAConditionSaysWhoMayRunItsCommand(t *testing.T) {
	for text, want := range map[string]bool{
		"kubectl fairlead test looks for the cause":     true,
		strings.Repeat("run modprobe ip_vs_wlc; ", 100): true,
		"correct the selector":                          false,
	} {
		if got := messageWithAdminHint(text); strings.Contains(got, "administrator") != want || len(got) > maxMessageBytes {
			t.Errorf("the message is %q", got)
		}
	}
}
