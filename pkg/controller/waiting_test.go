package controller

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	k8stesting "k8s.io/client-go/testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// A tenant must not be able to keep the controller busy with one annotation.
func TestOneChangeCausesFewWritesForWaitingServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.create(service("holder", "IPv4", annotated(viprequest.AnnotationShareKey, "k"), port(81), requestsAddress("192.0.2.5")))
		w.wantIngress("holder", "192.0.2.5")
		for i := range 60 {
			w.create(service(fmt.Sprint("waits", i), "IPv4", annotated(viprequest.AnnotationShareKey, "other"), requestsAddress("192.0.2.5")))
		}
		w.wantCondition("waits59", "False", `shares the address with the key "k"`)
		w.waitUntilIdle()
		w.edit("holder", annotated(viprequest.AnnotationShareKey, "changed"))
		w.wantCondition("waits0", `shares the address with the key "changed"`)
		if writes := w.waitUntilIdle(); len(writes) > 20 {
			t.Errorf("one annotation caused %d writes: %s", len(writes), strings.Join(writes, ", "))
		}
		w.edit("holder", annotated(viprequest.AnnotationShareKey, "other")) // now one of the waiting Services can share the address
		w.eventually("users of the address", func() string {
			if got := w.describeAllocations(); got != "192.0.2.5=waits0+holder" {
				return fmt.Sprintf("%q", got)
			}
			return ""
		})
	})
}

func TestAServiceThatRequestsAnAddressComesBeforeAnOlderOne(t *testing.T) {
	for _, c := range []struct {
		name, addresses, want string
		poolComesLast         bool
	}{
		{"when the pool is created", "192.0.2.0/29", "192.0.2.0=young 192.0.2.1=old", true},
		{"when a pool with one address is created", "192.0.2.0/32", "192.0.2.0=young", true},
		{"when the controller starts", "192.0.2.0/29", "192.0.2.0=young 192.0.2.1=old", false},
		{"when the controller starts with one address", "192.0.2.0/32", "192.0.2.0=young", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.create(service("old", "IPv4"))
				w.create(service("young", "IPv4", requestsAddress("192.0.2.0")))
				if c.poolComesLast {
					w.start()
					w.wantCondition("old", "False")
					w.wantCondition("young", "False")
					w.createPool("a", 0, c.addresses)
				} else {
					w.createPool("a", 0, c.addresses)
					w.start()
				}
				w.wantVIPs(c.want)
			})
		})
	}
}

func TestARequestThatCannotBeMetBlocksNoAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/31")
		w.start()
		w.create(service("stuck", "IPv4", requestsAddress("192.0.2.0"), annotated(viprequest.AnnotationPool, "missing")))
		w.wantCondition("stuck", "False")
		w.create(service("first", "IPv4"))
		w.wantIngress("first", "192.0.2.1") // an address that another Service requests is allocated last
		w.create(service("second", "IPv4"))
		w.wantIngress("second", "192.0.2.0")
	})
}

// kube-vip lets Services share an address without a sharing key.
func TestTheOldestServiceKeepsAnAddressThatSeveralShow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.create(service("a-old", "IPv4", requestsAddress("192.0.2.5"), withIngress("192.0.2.5")))
		w.create(service("b-young", "IPv4", port(81), requestsAddress("192.0.2.5"), withIngress("192.0.2.5")))
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.wantVIPs("192.0.2.5=a-old")
		w.wantCondition("b-young", "False", "is already in use", viprequest.AnnotationShareKey)
	})
}

// In each case, nothing but the change of another object can wake the Service "waits". A restart then finds no work.
func TestAWaitingServiceFollowsChangesOfOtherAddresses(t *testing.T) {
	key := annotated(viprequest.AnnotationShareKey, "k")
	for name, play := range map[string]func(w *world){
		"a mapped address gets its VIP": func(w *world) {
			var isLate atomic.Bool
			isLate.Store(true)
			w.fairlead.PrependReactor("create", "vips", func(action k8stesting.Action) (bool, runtime.Object, error) {
				name, _ := actionTarget(action)
				return name == "192.0.2.1" && isLate.Load(), nil, apierrors.NewTimeoutError("the request was lost", 0)
			})
			w.setConfigMap("192.0.2.1", "default/absent")
			w.create(service("first", "IPv4"))
			w.wantIngress("first", "192.0.2.0")
			w.create(service("waits", "IPv4"))
			w.wantCondition("waits", "1 of 2 allocated")
			isLate.Store(false)
			w.wantCondition("waits", "2 of 2 allocated")
		},
		"the last free address of an invalid pool is mapped": func(w *world) {
			w.create(service("first", "IPv4"))
			w.wantIngress("first", "192.0.2.0")
			w.editPool("a", poolTypos["spec.nodeSelector"])
			w.waitUntilIdle()
			w.create(service("waits", "IPv4"))
			w.wantCondition("waits", "which is invalid")
			w.setConfigMap("192.0.2.1", "default/absent")
		},
		"a sharing key leaves an address": func(w *world) {
			w.create(service("first", "IPv4", key))
			w.wantIngress("first", "192.0.2.0")
			w.create(service("second", "IPv4", key))
			w.wantIngress("second", "192.0.2.1")
			w.create(service("waits", "IPv4", key))
			w.wantCondition("waits", "default/first already uses port 80")
			w.edit("first", annotated(viprequest.AnnotationShareKey, "other"))
			w.wantCondition("waits", "default/second already uses port 80")
		},
		"another Service requests the same address for other ports": func(w *world) {
			w.create(service("first", "IPv4", port(81)))
			w.wantIngress("first", "192.0.2.0")
			w.create(service("older", "IPv4", port(82), requestsAddress("192.0.2.0")))
			w.create(service("waits", "IPv4", requestsAddress("192.0.2.0")))
			w.wantCondition("waits", "The ports differ, so the Services can share the address if you set the annotation "+
				"fairlead.dev/share-key to the same value on all of them. Otherwise request another address")
			w.edit("first", port(80))
		},
		"the previous address is left to a reservation": func(w *world) {
			w.createVIP("kept", v1alpha1.VIPSpec{Address: "192.0.2.0"})
			w.create(service("first", "IPv4", requestsAddress("192.0.2.0")))
			w.create(service("second", "IPv4", requestsAddress("192.0.2.1")))
			w.wantIngress("first", "192.0.2.0")
			w.wantIngress("second", "192.0.2.1")
			w.create(service("waits", "IPv4", annotated(viprequest.AnnotationAllocated, "192.0.2.0")))
			w.wantCondition("waits", "2 of 2 allocated")
			w.deleteService("first")
			w.wantIngress("waits", "192.0.2.0")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPool("a", 0, "192.0.2.0/31")
				_, stop := w.start(withConfigMapSource)
				play(w)
				w.waitUntilIdle()

				before := w.condition("waits")
				stop()
				w.start(withConfigMapSource)
				if writes := w.waitUntilIdle(); len(writes) > 0 {
					t.Errorf("a restart wrote %v, and changed the condition from %q to %q", writes, before, w.condition("waits"))
				}
			})
		})
	}
}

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
