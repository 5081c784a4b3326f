package controller

import (
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func selectsExposure(value string) func(*v1alpha1.VIPPoolSpec) {
	return func(s *v1alpha1.VIPPoolSpec) {
		s.ServiceSelectors = []metav1.LabelSelector{{MatchLabels: map[string]string{"exposure": value}}}
	}
}

func withAddresses(addresses ...v1alpha1.AddressRange) func(*v1alpha1.VIPPoolSpec) {
	return func(s *v1alpha1.VIPPoolSpec) { s.Addresses = addresses }
}

func asksForPool(name string) func(*corev1.Service) {
	return annotated(viprequest.AnnotationPool, name)
}

func TestFreedAddressDoesNotOverrideTheOrderOfPools(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("private", func(s *v1alpha1.VIPPoolSpec) { s.Priority = 1 }, "192.0.2.0/29")
		w.createPoolWith("public", reuseDelay(3600), "203.0.113.0/29")
		w.start()
		w.create(service("shop", "IPv4", requestsAddress("203.0.113.5")))
		w.wantVIPs("203.0.113.5=shop")
		w.deleteService("shop")
		w.wantVIPs("203.0.113.5=")
		w.create(service("db", "IPv4"))
		w.wantIngress("db", "192.0.2.0")
		w.create(service("shop", "IPv4", asksForPool("public")))
		w.wantIngress("shop", "203.0.113.5")
	})
}

func TestServiceFollowsItsLabelButNotATypoInAPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("private", selectsExposure("private"), "192.0.2.0/29", "fd00::10/125")
		w.createPoolWith("public", selectsExposure("public"), "203.0.113.0/29", "2001:db8::10/125")
		w.createPool("all", time.Hour, "198.51.100.0/29")
		_, stop := w.start()
		w.create(service("admin", "IPv4 IPv6", labelled("exposure", "public")))
		w.wantIngress("admin", "203.0.113.0,2001:db8::10")
		stop() // the next controller must see the edit too
		w.edit("admin", labelled("exposure", "private"))
		w.start()
		w.wantIngress("admin", "192.0.2.0,fd00::10")

		w.editPool("private", selectsExposure("privat"))
		w.editPool("public", selectsExposure("private"))
		w.wantCondition("admin", "True NotAsWished", "which is now restricted to")
		w.waitUntilIdle()
		w.wantIngress("admin", "192.0.2.0,fd00::10")
	})
}

func TestServiceWithAMisspelledLabelWaitsAndGetsItsAddressBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("private", selectsExposure("private"), "192.0.2.0/29")
		w.createPool("public", time.Hour, "203.0.113.0/29")
		w.start()
		w.create(service("db", "IPv4", labelled("exposure", "private")))
		w.wantIngress("db", "192.0.2.0")
		w.edit("db", labelled("exposure", "privat"))
		w.wantCondition("db", "False", "Correct the Service's labels")
		time.Sleep(time.Hour)
		w.wantIngress("db", "")
		w.edit("db", labelled("exposure", "private"))
		w.wantIngress("db", "192.0.2.0")
	})
}

func TestServiceLeavesItsPoolEvenIfTheChosenOneIsFull(t *testing.T) {
	for name, choose := range map[string]func(*corev1.Service){"label": labelled("exposure", "private"), "annotation": asksForPool("vault")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPoolWith("private", selectsExposure("private"), "192.0.2.1")
				w.createPoolWith("vault", func(s *v1alpha1.VIPPoolSpec) { s.AutoAssign = new(false) }, "192.0.2.2")
				w.createPoolWith("public", reuseDelay(3600), "203.0.113.0/29")
				w.start()
				first := w.create(service("first", "IPv4", choose))
				w.create(service("db", "IPv4"))
				w.wantIngress("db", "203.0.113.0")
				w.edit("db", choose)
				w.wantCondition("db", "False", "No IPv4 address is free")
				time.Sleep(time.Hour)
				w.wantIngress("db", "")
				freed := w.ingress(first.Name)
				w.deleteService(first.Name)
				w.wantIngress("db", freed)
			})
		})
	}
}

func TestServiceKeepsItsAddressIfItRequestsAnUnknownPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("lan", time.Hour, "192.0.2.0/29")
		w.start()
		w.create(service("web", "IPv4", asksForPool("lan")))
		w.wantIngress("web", "192.0.2.0")
		w.edit("web", asksForPool("lna"))
		w.wantCondition("web", "True NotAsWished", "does not exist")
		w.wantIngress("web", "192.0.2.0")
	})
}

func TestServiceFollowsTheLabelOfItsNamespace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for zone, addresses := range map[string]string{"private": "192.0.2.0/29", "public": "203.0.113.0/29"} {
			w.createPoolWith(zone, func(s *v1alpha1.VIPPoolSpec) {
				s.NamespaceSelectors = []metav1.LabelSelector{{MatchLabels: map[string]string{"zone": zone}}}
			}, addresses)
		}
		w.createPool("all", time.Hour, "198.51.100.0/29")
		w.start()
		w.create(service("web", "IPv4"))
		w.wantCondition("web", "False", "Waiting for the labels of the new namespace default")
		w.createNamespace("default", map[string]string{"zone": "public"})
		w.wantIngress("web", "203.0.113.0")
		ns := &corev1.Namespace{Name: "default", Labels: map[string]string{"zone": "private"}}
		if _, err := w.core.CoreV1().Namespaces().Update(w.ctx, ns, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		w.wantIngress("web", "192.0.2.0")
	})
}

func TestServiceWaitsInsteadOfUsingTheNextPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("private", func(s *v1alpha1.VIPPoolSpec) { s.Priority, s.MaxAddressesPerNamespace = 1, 1 }, "192.0.2.0/31")
		w.createPool("public", time.Hour, "203.0.113.0/29")
		w.start()
		w.create(service("first", "IPv4"))
		w.wantIngress("first", "192.0.2.0")
		w.create(service("second", "IPv4"))
		w.wantCondition("second", "False", "has reached its limit of 1", `To use VIPPool "public" instead`)
		w.editPool("private", func(s *v1alpha1.VIPPoolSpec) { s.MaxAddressesPerNamespace = 0 })
		w.wantIngress("second", "192.0.2.1")
		w.create(service("third", "IPv4"))
		w.wantIngress("third", "203.0.113.0") // a full pool is skipped

		w.createPoolWith("carved", func(s *v1alpha1.VIPPoolSpec) { s.Priority = 2 }, "203.0.113.7")
		w.waitUntilIdle()
		w.create(service("fourth", "IPv4"))
		w.wantCondition("fourth", "False", `Waiting for VIPPool "carved", which overlaps`)
		w.editPool("public", withAddresses("203.0.113.0/30"))
		w.wantIngress("fourth", "203.0.113.7")
	})
}

func TestServiceWaitsWhileItsRequestIsMisspelled(t *testing.T) {
	for name, request := range map[string]func(*corev1.Service){
		"the key":           annotated("fairlead.dev/pools", "vault"),
		"the domain":        annotated("fairlaed.dev/pool", "vault"),
		"MetalLB's key":     annotated("metallb.io/address-pol", "vault"),
		"the key for an IP": annotated("fairlead.dev/address", "192.0.2.1"),
		"a label":           labelled(viprequest.AnnotationPool, "vault"),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPoolWith("vault", func(s *v1alpha1.VIPPoolSpec) { s.AutoAssign = new(false) }, "192.0.2.1")
				w.createPool("public", time.Hour, "203.0.113.0/29")
				w.start()
				w.create(service("web", "IPv4", annotated("fairlead.dev/schedular", "rr")))
				w.wantIngress("web", "203.0.113.0")
				w.edit("web", request)
				w.create(service("db", "IPv4", request))
				w.wantCondition("db", "False", "seems to request a pool or an address")
				w.edit("db", asksForPool("vault"))
				w.wantVIPs("192.0.2.1=db 203.0.113.0=web")
			})
		})
	}
}

func TestSplittingAPoolWithRetainRenumbersNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("lan", time.Hour, "192.0.2.21")
		_, stop := w.start()
		for i, name := range []string{"mail", "web"} {
			w.create(service(name, "IPv4", asksForPool("lan"), annotated(viprequest.AnnotationShareKey, "front"), port(int32(80+i))))
			w.wantIngress(name, "192.0.2.21")
		}
		w.createPool("upper", 0, "192.0.2.20-192.0.2.29")
		w.editPool("lan", withAddresses("192.0.2.10-192.0.2.19"))
		w.wantCondition("web", "True NotAsWished", `192.0.2.21 is now in VIPPool "upper"`)
		w.waitUntilIdle()
		stop()
		w.start()
		time.Sleep(time.Hour)
		w.wantVIPs("192.0.2.21=mail+web")

		w.edit("mail", asksForPool("upper"))
		w.wantCondition("mail", "True Allocated")
		w.waitUntilIdle()
		w.wantVIPs("192.0.2.21=mail+web")
		w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) { s.Reclaim = v1alpha1.ReclaimReassign })
		w.wantVIPs("192.0.2.10=web 192.0.2.21=mail")
	})
}

func TestSharingKeyOfAnotherPoolIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("lan", time.Hour, "192.0.2.0/29")
		w.createPoolWith("public", func(s *v1alpha1.VIPPoolSpec) { s.AutoAssign = new(false) }, "203.0.113.9")
		w.start()
		key := annotated(viprequest.AnnotationShareKey, "front")
		w.create(service("web", "IPv4", key, requestsAddress("203.0.113.9")))
		w.wantIngress("web", "203.0.113.9")
		w.create(service("ssh", "IPv4", key, port(22)))
		w.wantEvent(ReasonNotShared, "203.0.113.9 is not in a pool from which this Service gets addresses")
		w.wantIngress("ssh", "192.0.2.0")
	})
}
