package controller

import (
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
)

func withExternalIPs(addresses ...string) func(*corev1.Service) {
	return func(svc *corev1.Service) { svc.Spec.ExternalIPs = addresses }
}

func onlyClusterIP(svc *corev1.Service) { svc.Spec.Type = corev1.ServiceTypeClusterIP }

func TestExternalIPGoesOnlyToItsService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/31", "2001:db8::/127")
		w.start()
		w.create(service("first", "IPv4 IPv6", onlyClusterIP, withExternalIPs("203.0.113.1", "192.0.2.0", "2001:db8::")))
		w.wantEvent("Warning ExternalIPInPool", "set the annotation fairlead.dev/addresses=192.0.2.0 on a Service of type LoadBalancer")
		w.create(service("next", "IPv4 IPv6"))
		w.wantIngress("next", "192.0.2.1,2001:db8::1")
		w.create(service("waits", "IPv4"))
		w.wantCondition("waits", "False", "1 of 2 allocated, and 1 in spec.externalIPs of Services")
		w.create(service("asks", "IPv6", requestsAddress("2001:db8::")))
		w.wantCondition("asks", "False", "2001:db8:: is in spec.externalIPs of Service default/first")

		w.edit("first", func(svc *corev1.Service) {
			svc.Spec.Type, svc.Spec.IPFamilies = corev1.ServiceTypeLoadBalancer, svc.Spec.IPFamilies[:1]
			requestsAddress("192.0.2.0")(svc)
		})
		w.wantIngress("first", "192.0.2.0")
		w.edit("first", withExternalIPs("192.0.2.0"))
		w.wantIngress("asks", "2001:db8::")
		w.wantCondition("first", "True Allocated")
	})
}

func TestServiceWithAnExternalIPLearnsHowToAskForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start()
		w.create(service("internal", "IPv4", onlyClusterIP, withExternalIPs("192.0.2.6")))
		w.create(service("web", "IPv4", withExternalIPs("192.0.2.5")))
		w.wantCondition("web", "False")
		w.createPool("a", 0, "192.0.2.0/29")
		w.wantCondition("web", "True NotAsWished", `192.0.2.5 from VIPPool "a", set the annotation fairlead.dev/addresses=192.0.2.5, and`)
		w.wantEvent(ReasonExternalIP, "192.0.2.6")
		w.edit("internal", labelled("a", "b"))
		w.waitUntilIdle()
		for len(w.events.Events) > 0 {
			if event := <-w.events.Events; strings.Contains(event, ReasonExternalIP) {
				t.Errorf("the warning is repeated: %s", event)
			}
		}
	})
}

func TestExternalIPTakesNoAddressFromItsUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("a", reuseDelay(3600), "192.0.2.0/29")
		_, stop := w.start()
		w.create(service("pay", "IPv4", withShareKey("k")))
		w.wantIngress("pay", "192.0.2.0")
		w.create(service("other", "IPv4", inNamespace("tenant"), onlyClusterIP, withExternalIPs("192.0.2.0")))
		w.wantEvent(ReasonExternalIP)
		w.create(service("tls", "IPv4", withShareKey("k"), port(443)))
		w.wantVIPs("192.0.2.0=pay+tls")
		w.wantIngress("tls", "192.0.2.0")

		stop()
		w.deleteVIP("192.0.2.0")
		w.start()
		w.wantVIPs("192.0.2.0=pay+tls")

		w.deleteService("pay")
		w.deleteService("tls")
		w.wantVIPs("192.0.2.0=")
		w.create(service("pay", "IPv4"))
		w.wantIngress("pay", "192.0.2.0")
	})
}
