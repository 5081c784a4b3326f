package controller

import (
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// asRestoredFromBackup is an object as a backup returns it: without status, and with another UID.
func asRestoredFromBackup(svc *corev1.Service) *corev1.Service {
	svc = svc.DeepCopy()
	svc.UID, svc.ResourceVersion, svc.CreationTimestamp = "", "", metav1.Time{}
	svc.Status = corev1.ServiceStatus{}
	return svc
}

func (w *world) createVIPs(vips []v1alpha1.VIP) {
	w.Helper()
	for i := range vips {
		vip := vips[i].DeepCopy()
		vip.UID, vip.ResourceVersion, vip.Status = "", "", v1alpha1.VIPStatus{}
		// The controller may have made the same object already.
		_, _ = w.fairlead.FairleadV1alpha1().VIPs().Create(w.ctx, vip, metav1.CreateOptions{})
	}
}

func TestRestoredServicesGetTheirOldAddresses(t *testing.T) {
	for _, order := range []string{
		"Services before VIPs", "VIPs before Services", "Services without VIPs",
	} {
		t.Run(order, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPool("a", 0, "192.0.2.0/29", "2001:db8::/64")
				w.start()
				want := map[string]string{"c": "192.0.2.0,2001:db8::", "a": "192.0.2.1,2001:db8::1", "b": "192.0.2.2,2001:db8::2"}
				for _, name := range []string{"c", "a", "b"} {
					w.create(service(name, "IPv4 IPv6"))
					w.wantIngress(name, want[name])
				}
				vips := w.vips()
				var services []*corev1.Service
				for _, name := range []string{"a", "b", "c"} {
					services = append(services, asRestoredFromBackup(w.get(name)))
					w.deleteService(name)
				}
				w.wantVIPs("")
				if order == "VIPs before Services" {
					w.createVIPs(vips)
				}
				for _, svc := range services {
					w.create(svc)
				}
				if order == "Services before VIPs" {
					w.createVIPs(vips)
				}
				for name, addresses := range want {
					w.wantIngress(name, addresses)
				}
			})
		})
	}
}

// Every user may write the annotation, so the annotation must not reserve an address.
func TestRestoredServiceMovesIfItsAddressIsTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/30")
		w.start()
		w.create(service("old", "IPv4"))
		w.wantIngress("old", "192.0.2.0")
		backup := asRestoredFromBackup(w.get("old"))
		w.deleteService("old")
		w.wantVIPs("")
		w.create(service("new", "IPv4"))
		w.wantIngress("new", "192.0.2.0")
		w.create(backup)
		w.wantIngress("old", "192.0.2.1")
	})
}

// Removing the chart removes the CRDs, and with the CRDs all pools and VIPs.
func TestServicesKeepAddressesWhenPoolsAndVIPsAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		want := map[string]string{"c": "192.0.2.0", "a": "192.0.2.1", "b": "192.0.2.2"}
		for _, name := range []string{"c", "a", "b"} {
			w.create(service(name, "IPv4"))
			w.wantIngress(name, want[name])
		}
		w.deletePool("a")
		w.waitUntilIdle()
		w.mu.Lock()
		w.before = func(write string) error {
			if strings.HasPrefix(write, "create vips ") {
				return apierrors.NewNotFound(v1alpha1.Resource("vips"), "")
			}
			return nil
		}
		w.mu.Unlock()
		for _, vip := range w.vips() {
			if err := w.fairlead.FairleadV1alpha1().VIPs().Delete(w.ctx, vip.Name, metav1.DeleteOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		w.waitUntilIdle()
		for name, address := range want {
			if got := w.ingress(name); got != address {
				t.Errorf("without pools Service %s shows %q, want %q", name, got, address)
			}
		}
		w.mu.Lock()
		w.before = nil
		w.mu.Unlock()
		w.createPool("a", 0, "192.0.2.0/29")
		w.wantVIPs("192.0.2.0=c 192.0.2.1=a 192.0.2.2=b")
		for name, address := range want {
			w.wantIngress(name, address)
		}
	})
}
