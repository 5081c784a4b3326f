package controller

import (
	"net/netip"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// mappedAddress is an address of a pool, together with its ConfigMap key.
type mappedAddress struct{ family, addr, key string }

func (m mappedAddress) requestingService(name string) *corev1.Service {
	return service(name, m.family, annotated(viprequest.AnnotationAddresses, m.addr))
}

func (m mappedAddress) clusterIPService(port int32) *corev1.Service {
	return service("bank", m.family, ofType(corev1.ServiceTypeClusterIP, port))
}

func withMappedAddress(t *testing.T, test func(*world, mappedAddress)) {
	for family, addr := range map[string]string{"IPv4": "192.0.2.2", "IPv6": "2001:db8::2"} {
		t.Run(family, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPool("a", 0, addr)
				w.start(withConfigMapSource)
				test(w, mappedAddress{family, addr, viprequest.VIPName(netip.MustParseAddr(addr))})
			})
		})
	}
}

func TestALineKeepsItsAddressForAMissingService(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.setConfigMap(m.key, "default/bank")
		w.waitUntilIdle()
		w.create(m.requestingService("shop"))
		w.wantCondition("shop", "False", "is already in use by ConfigMap kube-system/vips")
		w.create(m.clusterIPService(443))
		w.wantMapped(m.addr + "=bank:443")
	})
}

func TestAGuestLeavesWithItsNameAndReturnsWithIt(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.create(m.clusterIPService(443))
		w.setConfigMap(m.key, "default/bank, default/shop")
		w.waitUntilIdle()
		w.create(m.requestingService("shop"))
		w.wantIngress("shop", m.addr)

		w.setConfigMap(m.key, "default/bank")
		w.wantCondition("shop", "False", "is already in use by ConfigMap kube-system/vips")
		w.wantIngress("shop", "")
		w.wantMapped(m.addr + "=bank:443")
		w.wantVIPCondition(m.key, v1alpha1.VIPMapped, "True")

		w.setConfigMap(m.key, "default/bank, default/shop")
		w.wantIngress("shop", m.addr)
	})
}

func TestAGuestLeavesItsPortToTheNextServiceOfTheLine(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.setConfigMap(m.key, "default/shop")
		w.waitUntilIdle()
		w.create(m.requestingService("shop"))
		w.wantIngress("shop", m.addr)
		w.setConfigMap(m.key, "default/bank")
		w.waitUntilIdle()
		w.create(m.clusterIPService(80))
		w.wantMapped(m.addr + "=bank:80")
	})
}

func TestAMistakeInALineCostsNobodyTheAddress(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.create(m.clusterIPService(53))
		w.setConfigMap(m.key, "default/bank, default/shop")
		w.waitUntilIdle()
		w.create(m.requestingService("shop"))
		w.wantIngress("shop", m.addr)
		for _, line := range []string{"default/bank, default/sohp", "default/bank, default/shop:NTA"} {
			w.setConfigMap(m.key, line)
			w.waitUntilIdle()
			w.wantIngress("shop", m.addr)
			w.wantMapped(m.addr + "=bank:53+shop:80")
		}
	})
}

func TestAServiceThatCameBeforeTheLineIsNoGuest(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.create(m.clusterIPService(53))
		w.create(m.requestingService("shop"))
		w.wantIngress("shop", m.addr)
		w.setConfigMap(m.key, "default/bank, default/shop")
		w.wantMapped(m.addr + "=bank:53+shop:80")
		w.setConfigMap(m.key, "default/bank")
		w.wantMapped(m.addr + "=shop:80")
	})
}
