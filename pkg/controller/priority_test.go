package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// requestsForDNS lists every way to request 192.0.2.8, which is the only IPv4 address of the pool "dns".
var requestsForDNS = map[string]func(w *world){
	"spec.loadBalancerIP": func(w *world) {
		w.create(service("dns", "IPv4", func(svc *corev1.Service) { svc.Spec.LoadBalancerIP = "192.0.2.8" }))
	},
	"a reservation of the address": func(w *world) { w.createVIP("dns", v1alpha1.VIPSpec{Address: "192.0.2.8"}) },
	"a ConfigMap":                  func(w *world) { w.setConfigMap("192.0.2.8", "") },

	"fairlead.dev/pool":                   annotatedDNS("fairlead.dev/pool", "dns"),
	"metallb.io/address-pool":             annotatedDNS("metallb.io/address-pool", "dns"),
	"metallb.universe.tf/address-pool":    annotatedDNS("metallb.universe.tf/address-pool", "dns"),
	"fairlead.dev/addresses":              annotatedDNS("fairlead.dev/addresses", "192.0.2.8"),
	"metallb.io/loadBalancerIPs":          annotatedDNS("metallb.io/loadBalancerIPs", "192.0.2.8"),
	"metallb.universe.tf/loadBalancerIPs": annotatedDNS("metallb.universe.tf/loadBalancerIPs", "192.0.2.8"),
	"kube-vip.io/loadbalancerIPs":         annotatedDNS("kube-vip.io/loadbalancerIPs", "192.0.2.8"),
	"lbipam.cilium.io/ips":                annotatedDNS("lbipam.cilium.io/ips", "192.0.2.8"),
	"io.cilium/lb-ipam-ips":               annotatedDNS("io.cilium/lb-ipam-ips", "192.0.2.8"),
}

func annotatedDNS(key, value string) func(w *world) {
	return func(w *world) { w.create(service("dns", "IPv4", annotated(key, value))) }
}

func wantsPool(name string) serviceEdit { return annotated(viprequest.AnnotationPool, name) }

// momentsOfAllocation are the events at which several requesters compete for the pool "dns". Each function lets the
// requesters be created while they cannot get an address of it.
var momentsOfAllocation = map[string]func(w *world, createRequesters func()){
	"the controller starts": func(w *world, createRequesters func()) {
		w.createPool("dns", 0, "192.0.2.8/32", "2001:db8::8/128")
		createRequesters()
		w.start(withConfigMapSource, withForeign)
	},
	"the pool is created": func(w *world, createRequesters func()) {
		w.start(withConfigMapSource, withForeign)
		createRequesters()
		w.waitUntilIdle()
		w.createPool("dns", 0, "192.0.2.8/32", "2001:db8::8/128")
	},
	"the pool is corrected": func(w *world, createRequesters func()) {
		w.createPoolWith("dns", poolTypos["spec.nodeSelector"], "192.0.2.8/32", "2001:db8::8/128")
		w.start(withConfigMapSource, withForeign)
		createRequesters()
		w.waitUntilIdle()
		w.editPool("dns", func(s *v1alpha1.VIPPoolSpec) { s.NodeSelector = nil })
	},
	"the address is freed":           freedAfter(0),
	"the address is freed for reuse": freedAfter(300),
}

func freedAfter(seconds int32) func(w *world, createRequesters func()) {
	return func(w *world, createRequesters func()) {
		w.createPoolWith("dns", reuseDelay(seconds), "192.0.2.8/32", "2001:db8::8/128")
		w.start(withConfigMapSource, withForeign)
		w.create(service("first", "IPv4 IPv6"))
		w.wantIngress("first", "192.0.2.8,2001:db8::8")
		createRequesters()
		w.waitUntilIdle()
		w.deleteService("first")
	}
}

func atEachMoment(t *testing.T, name string, createRequesters, check func(w *world)) {
	for moment, play := range momentsOfAllocation {
		t.Run(name+"/"+moment, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				play(w, func() { createRequesters(w) })
				w.waitUntilIdle()
				check(w)
			})
		})
	}
}

func TestARequestComesBeforeAnOlderDefault(t *testing.T) {
	for name, request := range requestsForDNS {
		atEachMoment(t, name, func(w *world) {
			w.create(service("any", "IPv4"))
			time.Sleep(time.Second)
			request(w)
		}, func(w *world) {
			w.wantIngress("any", "")
			isUsed := func(vip v1alpha1.VIP) bool {
				return vip.Name == "192.0.2.8" && len(vip.Spec.Frontends)+len(vip.Spec.Owners) > 0
			}
			if !slices.ContainsFunc(w.vips(), isUsed) {
				w.Errorf("nobody has the address: %s", w.describeAllocations())
			}
		})
	}
}

func TestAFreedAddressGoesToOtherNamespacesFirstOnlyWithoutAReuseDelay(t *testing.T) {
	elsewhere := func(svc *corev1.Service) { svc.Namespace = "other" }
	for name, request := range map[string]func(w *world){
		"pool":        func(w *world) { w.create(service("dns", "IPv4", wantsPool("dns"), elsewhere)) },
		"address":     func(w *world) { w.create(service("dns", "IPv4", requestsAddress("192.0.2.8"), elsewhere)) },
		"reservation": func(w *world) { w.createVIP("dns", v1alpha1.VIPSpec{Pool: "dns"}) },
	} {
		for seconds, want := range map[int32]string{0: "", 300: "192.0.2.8"} {
			t.Run(fmt.Sprint(name, "/", seconds), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t)
					freedAfter(seconds)(w, func() {
						w.create(service("any", "IPv4"))
						time.Sleep(time.Second)
						request(w)
					})
					w.waitUntilIdle()
					w.wantIngress("any", want)
				})
			})
		}
	}
}

func TestARequestGivesPriorityOnlyForWhatItRequests(t *testing.T) {
	for name, older := range map[string]*corev1.Service{
		"an address of the other family": service("older", "IPv6 IPv4", requestsAddress("2001:db8:1::1")),
		"RequireDualStack":               service("older", "IPv6 IPv4", requestsAddress("2001:db8:1::1"), requireDualStack),
		"a previous address that is taken": service("older", "IPv4",
			annotated(viprequest.AnnotationAllocated, "198.51.100.1")),
	} {
		atEachMoment(t, name, func(w *world) {
			w.createPoolWith("static", func(s *v1alpha1.VIPPoolSpec) { s.AutoAssign = new(false) }, "198.51.100.1/32", "2001:db8:1::1/128")
			w.create(service("owner", "IPv4", requestsAddress("198.51.100.1"), withIngress("198.51.100.1")))
			w.create(older.DeepCopy())
			time.Sleep(time.Second)
			w.create(service("dns", "IPv4", wantsPool("dns")))
		}, func(w *world) { w.wantIngress("dns", "192.0.2.8") })
	}
}

func TestARequestedPoolGivesBothFamilies(t *testing.T) {
	atEachMoment(t, "PreferDualStack", func(w *world) {
		w.create(service("any", "IPv4 IPv6"))
		time.Sleep(time.Second)
		w.create(service("dns", "IPv4 IPv6", wantsPool("dns")))
	}, func(w *world) { w.wantIngress("dns", "192.0.2.8,2001:db8::8") })
}

func TestARequestedAddressComesBeforeAnOlderRequestForItsPool(t *testing.T) {
	atEachMoment(t, "address", func(w *world) {
		w.create(service("pool", "IPv4", wantsPool("dns")))
		time.Sleep(time.Second)
		w.create(service("dns", "IPv4 IPv6", requestsAddress("192.0.2.8")))
	}, func(w *world) { w.wantIngress("dns", "192.0.2.8,2001:db8::8") })
}

func TestADefaultTakesWhatABlockedServiceRequestsLast(t *testing.T) {
	for name, request := range map[string]serviceEdit{"pool": wantsPool("dns"), "address": requestsAddress("192.0.2.8")} {
		withAndWithoutRestarts(t, name, func(w *invalidWorld) {
			w.createPool("dns", 0, "192.0.2.8/32")
			w.createPool("internal", 0, "192.0.2.40/32")
			w.createPoolWith("public", func(s *v1alpha1.VIPPoolSpec) { s.Priority = -1 }, "198.51.100.0/28")
			w.create(service("dns", "IPv4", request, annotated(viprequest.AnnotationScheduler, "typo")))
			w.settle()
			w.create(service("first", "IPv4"))
			w.wantIngress("first", "192.0.2.40")
			w.create(service("second", "IPv4"))
			w.wantIngress("second", "192.0.2.8")
		})
	}
}

func TestARequestThatThePoolForbidsDrivesNobodyOut(t *testing.T) {
	withAndWithoutRestarts(t, "namespaces", func(w *invalidWorld) {
		for i, name := range []string{"a", "b"} {
			w.createPoolWith(name, func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"default"} }, fmt.Sprintf("192.0.2.%d/32", i))
		}
		w.create(service("stranger", "IPv4", wantsPool("a"), func(svc *corev1.Service) { svc.Namespace = "other" }))
		w.settle()
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
	})
}

func TestTheAdviceForAFullRequestedPoolFollowsTheFacts(t *testing.T) {
	const addRange = "allocated). Add a range"
	withAndWithoutRestarts(t, "advice", func(w *invalidWorld) {
		w.createPool("dns", 0, "192.0.2.8/32")
		w.create(service("media", "IPv4"))
		w.wantIngress("media", "192.0.2.8")
		w.create(service("dns", "IPv4", wantsPool("dns")))
		w.wantCondition("dns", addRange) // no other pool exists

		w.createPool("internal", 0, "192.0.2.40/32")
		w.settle()
		w.wantCondition("dns", "192.0.2.8 is in use by Service default/media", "spec.autoAssign to false", "fairlead.dev/pool=internal")
		w.wantIngress("media", "192.0.2.8")

		w.create(service("game", "IPv4"))
		w.wantCondition("dns", addRange) // the other pool is full
		w.deleteService("game")
		w.wantCondition("dns", "default/media")
		w.edit("media", requestsAddress("192.0.2.8"))
		w.wantCondition("dns", addRange) // the Service needs its address
		w.edit("media", requestsAddress(""))
		w.wantCondition("dns", "default/media")

		w.editPool("dns", func(s *v1alpha1.VIPPoolSpec) { s.AutoAssign = new(false) })
		w.wantCondition("dns", "To free the address", "fairlead.dev/pool=internal")
		w.edit("media", wantsPool("internal"))
		w.wantVIPs("192.0.2.40=media 192.0.2.8=dns")
	})
}

func TestTheAdviceForAFullPoolRevealsNoNameOfAnotherNamespace(t *testing.T) {
	withAndWithoutRestarts(t, "advice", func(w *invalidWorld) {
		w.createPoolWith("dns", reuseDelay(300), "192.0.2.8/32")
		secret := w.create(service("secret", "IPv4", func(svc *corev1.Service) { svc.Namespace = "bank" }))
		w.wantVIPs("192.0.2.8=secret")
		w.createPoolWith("vault", func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"bank"} }, "192.0.2.40/32")
		w.create(service("dns", "IPv4", wantsPool("dns")))
		w.settle()
		w.wantCondition("dns", "192.0.2.8 is in use by a Service of another namespace")
		if text := w.condition("dns"); strings.Contains(text, "secret") || strings.Contains(text, "bank") || strings.Contains(text, "vault") {
			w.Errorf("the condition is %q", text)
		}
		if err := w.core.CoreV1().Services("bank").Delete(w.ctx, secret.Name, metav1.DeleteOptions{}); err != nil {
			w.Fatal(err)
		}
		w.wantCondition("dns", "300 seconds). Wait until")
	})
}

func TestALargerRequestedPoolIsExtendedBeforeAServiceMoves(t *testing.T) {
	withAndWithoutRestarts(t, "advice", func(w *invalidWorld) {
		w.createPool("lan", 0, "192.0.2.8/31")
		w.create(service("media", "IPv4"))
		w.create(service("game", "IPv4"))
		w.settle()
		w.createPool("spare", 0, "192.0.2.40/32")
		w.create(service("dns", "IPv4", wantsPool("lan")))
		w.wantCondition("dns", "allocated). Add a range", "you can instead give that Service another address")
	})
}
