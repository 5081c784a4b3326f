package controller

import (
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func TestATypoInAConfigMapChangesNoVIP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start(mapped)
		w.create(service("web", "IPv4", ofType(corev1.ServiceTypeClusterIP, 80)))
		w.create(service("mail", "IPv4", ofType(corev1.ServiceTypeClusterIP, 25)))
		w.configMap("203.0.113.5", "default/web", "2-203.0.113.5", "default/mail", "203.0.113.6", "", "x", "203.0.113.7=default/web")
		w.wantMapped("203.0.113.5=mail:25+web:80 203.0.113.6= 203.0.113.7=web:80")
		before := w.specs()
		w.configMap("203.0.113.5", "default/web", "2-203.0.113", "default/mail", "203.0.113.6a", "", "x", "203.0.113.777=default/web")
		w.wantEvents([]string{ReasonBadEntry, "2-203.0.113"}, []string{ReasonBadEntry, "203.0.113.6a"},
			[]string{ReasonBadEntry, "203.0.113.777", "applies to 203.0.113.7"})
		w.wantSpecs(before)
		w.edit("web", annotated(viprequest.AnnotationScheduler, "round robin"))
		w.wantEvent(ReasonBadEntry, "round robin")
		w.wantSpecs(before)
		// An invalid line that is about something else keeps nothing.
		w.configMap("203.0.113.5", "default/mail", "README", "ask the network team", "placeholder", "", "203.0.113", "default/other")
		w.wantMapped("203.0.113.5=mail:25")
	})
}

func TestATypoInAnAnnotationChangesNoVIP(t *testing.T) {
	for _, key := range []string{
		viprequest.AnnotationAddresses, viprequest.AnnotationPool, viprequest.AnnotationScheduler, viprequest.AnnotationForwarding,
		viprequest.AnnotationBackend,
	} {
		t.Run(key, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.poolWith("lan", func(s *v1alpha1.VIPPoolSpec) { s.Reclaim = v1alpha1.ReclaimReassign }, "192.0.2.0/28")
				w.start()
				w.create(service("web", "IPv4", annotated(viprequest.AnnotationAddresses, "192.0.2.9")))
				w.wantIngress("web", "192.0.2.9")
				before := w.specs()
				w.edit("web", annotated(key, "typo"))
				w.wantCondition("web", "typo")
				w.wantSpecs(before)
				w.wantIngress("web", "192.0.2.9")
			})
		})
	}
}
