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

func (m mappedAddress) askedBy(name string) *corev1.Service {
	return service(name, m.family, annotated(viprequest.AnnotationAddresses, m.addr))
}

func (m mappedAddress) bank(port int32) *corev1.Service {
	return service("bank", m.family, ofType(corev1.ServiceTypeClusterIP, port))
}

func withMappedAddress(t *testing.T, test func(*world, mappedAddress)) {
	for family, addr := range map[string]string{"IPv4": "192.0.2.2", "IPv6": "2001:db8::2"} {
		t.Run(family, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.pool("a", 0, addr)
				w.start(mapped)
				test(w, mappedAddress{family, addr, viprequest.VIPName(netip.MustParseAddr(addr))})
			})
		})
	}
}

func TestALineKeepsItsAddressForAMissingService(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.configMap(m.key, "default/bank")
		w.quiet()
		w.create(m.askedBy("shop"))
		w.wantCondition("shop", "False", "is already in use by ConfigMap kube-system/vips")
		w.create(m.bank(443))
		w.wantMapped(m.addr + "=bank:443")
	})
}

func TestAGuestLeavesWithItsNameAndReturnsWithIt(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.create(m.bank(443))
		w.configMap(m.key, "default/bank, default/shop")
		w.quiet()
		w.create(m.askedBy("shop"))
		w.wantIngress("shop", m.addr)

		w.configMap(m.key, "default/bank")
		w.wantCondition("shop", "False", "is already in use by ConfigMap kube-system/vips")
		w.wantIngress("shop", "")
		w.wantMapped(m.addr + "=bank:443")
		w.wantVIPCondition(m.key, v1alpha1.VIPMapped, "True")

		w.configMap(m.key, "default/bank, default/shop")
		w.wantIngress("shop", m.addr)
	})
}

func TestAGuestLeavesItsPortToTheNextServiceOfTheLine(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.configMap(m.key, "default/shop")
		w.quiet()
		w.create(m.askedBy("shop"))
		w.wantIngress("shop", m.addr)
		w.configMap(m.key, "default/bank")
		w.quiet()
		w.create(m.bank(80))
		w.wantMapped(m.addr + "=bank:80")
	})
}

func TestAMistakeInALineCostsNobodyTheAddress(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.create(m.bank(53))
		w.configMap(m.key, "default/bank, default/shop")
		w.quiet()
		w.create(m.askedBy("shop"))
		w.wantIngress("shop", m.addr)
		for _, line := range []string{"default/bank, default/sohp", "default/bank, default/shop:NTA"} {
			w.configMap(m.key, line)
			w.quiet()
			w.wantIngress("shop", m.addr)
			w.wantMapped(m.addr + "=bank:53+shop:80")
		}
	})
}

func TestAServiceThatCameBeforeTheLineIsNoGuest(t *testing.T) {
	withMappedAddress(t, func(w *world, m mappedAddress) {
		w.create(m.bank(53))
		w.create(m.askedBy("shop"))
		w.wantIngress("shop", m.addr)
		w.configMap(m.key, "default/bank, default/shop")
		w.wantMapped(m.addr + "=bank:53+shop:80")
		w.configMap(m.key, "default/bank")
		w.wantMapped(m.addr + "=shop:80")
	})
}
