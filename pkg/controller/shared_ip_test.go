package controller

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

func createdEarlier(svc *corev1.Service) { svc.CreationTimestamp.Time = time.Now().Add(-time.Hour) }

func removeShareKey(svc *corev1.Service) { delete(svc.Annotations, viprequest.AnnotationShareKey) }

// twoSharingServices lets Service host have 192.0.2.0, and an older Service join it.
func twoSharingServices(t *testing.T, addresses string, guest ...func(*corev1.Service)) (w *world, stop func()) {
	t.Helper()
	w = newWorld(t)
	w.createPool("a", 0, addresses)
	_, stop = w.start()
	w.create(service("host", "IPv4", withShareKey("k")))
	w.wantIngress("host", "192.0.2.0")
	w.create(service("guest", "IPv4", append(guest, withShareKey("k"), port(81), createdEarlier)...))
	w.wantIngress("guest", "192.0.2.0")
	return w, stop
}

func TestFirstServiceKeepsASharedAddress(t *testing.T) {
	for name, change := range map[string]func(*world){
		"the guest stops sharing": func(w *world) { w.edit("guest", removeShareKey) },
		"the guest changes keys":  func(w *world) { w.edit("guest", withShareKey("l")) },
		"the guest becomes Local": func(w *world) { w.edit("guest", withLocalPolicy("x")) },
		"the host stops sharing":  func(w *world) { w.edit("host", removeShareKey) },
		"the guest stops sharing, and wants the host's port too": func(w *world) {
			w.edit("guest", func(svc *corev1.Service) {
				removeShareKey(svc)
				svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Name: "b", Port: 80, Protocol: corev1.ProtocolTCP})
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, stop := twoSharingServices(t, "192.0.2.0/29")
				stop() // a new leader must also know which Service joined first
				change(w)
				w.start()
				time.Sleep(sharingGracePeriod)
				w.wantIngress("guest", "192.0.2.1")
				w.wantIngress("host", "192.0.2.0")
			})
		})
	}
}

func TestServiceThatComesBackIsTheLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := twoSharingServices(t, "192.0.2.0/29")
		w.edit("host", func(svc *corev1.Service) { svc.Spec.Type = corev1.ServiceTypeClusterIP })
		w.wantVIPs("192.0.2.0=guest")
		w.edit("host", func(svc *corev1.Service) { svc.Spec.Type = corev1.ServiceTypeLoadBalancer })
		w.wantVIPs("192.0.2.0=host+guest")
		w.edit("host", removeShareKey)
		time.Sleep(sharingGracePeriod)
		w.wantVIPs("192.0.2.0=guest 192.0.2.1=host")
	})
}

// A Service that joined later and requests the shared address explicitly cannot move to another address.
func TestLaterSharerThatCannotMoveHarmsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := twoSharingServices(t, "192.0.2.0/29", requestsAddress("192.0.2.0"))
		w.create(service("third", "IPv4", withShareKey("k"), port(82)))
		w.wantIngress("third", "192.0.2.0")
		w.edit("guest", withLocalPolicy("x"))
		w.wantCondition("guest", "True NotAsWished", "externalTrafficPolicy Local has no effect, because 192.0.2.0")
		w.waitUntilIdle()
		w.wantVIPs("192.0.2.0=host+guest+third")
		for _, f := range w.vips()[0].Spec.Frontends {
			if f.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
				t.Errorf("Service %s lets only its own nodes hold the VIP", f.Service.Name)
			}
		}
	})
}

func TestWaitingServiceDoesNotGetTheAddressOfALostVIP(t *testing.T) {
	for i, wish := range []func(*corev1.Service){
		requestsAddress("192.0.2.0"), annotated(viprequest.AnnotationAllocated, "192.0.2.0"),
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPool("a", 0, "192.0.2.0")
				w.start()
				w.create(service("host", "IPv4"))
				w.wantIngress("host", "192.0.2.0")
				w.create(service("waits", "IPv4", withShareKey("k"), wish, createdEarlier))
				w.wantCondition("waits", "False")
				if err := w.fairlead.FairleadV1alpha1().VIPs().Delete(w.ctx, "192.0.2.0", metav1.DeleteOptions{}); err != nil {
					t.Fatal(err)
				}
				w.wantVIPs("192.0.2.0=host")
			})
		})
	}
}

func TestNobodyRefusesToShareWithARequesterWithoutPorts(t *testing.T) {
	vip := &v1alpha1.VIP{Spec: v1alpha1.VIPSpec{Frontends: []v1alpha1.Frontend{
		{Port: 80, Service: v1alpha1.ServiceReference{Namespace: "default", Name: "web"}},
	}}}
	if refusing := (&Controller{}).frontendsThatForceServiceOffVIP(vip, &ipam.Request{}); len(refusing) > 0 {
		t.Errorf("these frontends refuse: %v", refusing)
	}
}

func TestARefusedSharingIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.1/32")
		w.start()
		key := annotated(viprequest.AnnotationShareKey, "all")
		w.create(service("web", "IPv4", key))
		w.wantIngress("web", "192.0.2.1")
		w.create(service("mail", "IPv4", key, port(25), func(svc *corev1.Service) {
			svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
		}))
		w.wantCondition("mail", "cannot be shared", "default/web has a different policy", "Transparent")
		w.createPool("b", 0, "192.0.2.2/32")
		w.wantEvent("Warning NotShared", "address 192.0.2.2", "has a different policy")
	})
}
