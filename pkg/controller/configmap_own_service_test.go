package controller

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func TestALineNeverCompetesWithItsService(t *testing.T) {
	orders := []string{
		"pool line service", "pool service line", "line pool service", "line service pool", "service pool line", "service line pool",
	}
	for family, addr := range map[string]string{"IPv4": "192.0.2.2", "IPv6": "2001:db8::2"} {
		roomy := addr + "-" + netip.MustParseAddr(addr).Next().String()
		for name, test := range map[string]struct {
			pool   string
			change func(*corev1.Service)
		}{
			"asks for it":          {roomy, annotated(viprequest.AnnotationAddresses, addr)},
			"has it in its status": {roomy, withIngress(addr)},
			"is restored":          {roomy, annotated(viprequest.AnnotationAllocated, addr)},
			"can get no other":     {addr, func(*corev1.Service) {}},
		} {
			for _, order := range orders {
				t.Run(family+" "+name+" "+order, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						createInOrder(newWorld(t), order, addr, test.pool, service("web", family, test.change))
					})
				})
			}
		}
	}
}

// createInOrder creates a pool, a Service, and a ConfigMap line that maps an address to this Service and to another
// one, in the given order.
func createInOrder(w *world, order, addr, pool string, web *corev1.Service) {
	name := viprequest.VIPName(netip.MustParseAddr(addr))
	w.start(withConfigMapSource)
	w.create(service("dns", string(web.Spec.IPFamilies[0]), ofType(corev1.ServiceTypeClusterIP, 53)))
	steps := map[string]func(){
		"pool":    func() { w.createPool("a", 0, pool) },
		"line":    func() { w.setConfigMap(name, "default/dns, default/web") },
		"service": func() { w.create(web) },
	}
	for step := range strings.FieldsSeq(order) {
		steps[step]()
		w.waitUntilIdle()
	}
	w.wantIngress("web", addr)
	w.wantMapped(addr + "=dns:53+web:80")
	w.wantVIPCondition(name, v1alpha1.VIPMapped, "True")
	w.setConfigMap()
	w.wantMapped(addr + "=web:80")
	w.wantIngress("web", addr)
}

func TestAMappedServiceTakesNothingFromOtherServices(t *testing.T) {
	for name, entries := range map[string][]string{
		"its line has another address": {"192.0.2.1", "default/other", "192.0.2.2", "default/web"},
		"another Service has its port": {"192.0.2.1", "default/other, default/web", "192.0.2.2", "default/web"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPool("a", 0, "192.0.2.0/30")
				w.start(withConfigMapSource)
				w.create(service("other", "IPv4", ofType(corev1.ServiceTypeClusterIP, 80)))
				w.setConfigMap(entries...)
				w.wantMapped("192.0.2.1=other:80 192.0.2.2=")
				w.create(service("web", "IPv4", annotated(viprequest.AnnotationAddresses, "192.0.2.1")))
				w.wantCondition("web", "False", "192.0.2.1 is already in use by ConfigMap kube-system/vips")
				w.wantMapped("192.0.2.1=other:80 192.0.2.2=web:80")
			})
		})
	}
}

func TestALineToListedServersNeedsNoEndpointsOfItsFamily(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("servers", func(spec *v1alpha1.VIPPoolSpec) {
			spec.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendStatic, Addresses: []string{"2001:db8:1::1"}}
		}, "2001:db8::1/128")
		w.start(withConfigMapSource)
		w.create(service("nginx", "IPv4", ofType(corev1.ServiceTypeClusterIP, 80)))
		w.setConfigMap("servers", "2001:db8::1=default/nginx", "pods", "2001:db8::2=default/nginx")
		w.wantMapped("2001:db8::1=nginx:80 2001:db8::2=nginx:80")
		w.waitUntilIdle()
		for _, vip := range w.vips() {
			if isFalse := meta.IsStatusConditionFalse(vip.Status.Conditions, v1alpha1.VIPMapped); isFalse != (vip.Spec.Pool == "") {
				t.Errorf("%s has the conditions %+v, want a problem only with the line to pods", vip.Name, vip.Status.Conditions)
			}
		}
	})
}

// A new leader may reconcile a Service before the ConfigMap that maps an address to it.
func TestAWaitingServiceKeepsItsMappedAddressAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.2")
		_, stop := w.start(withConfigMapSource)
		w.create(service("web", "IPv4 IPv6", requireDualStack))
		w.setConfigMap("192.0.2.2", "default/web")
		w.wantMapped("192.0.2.2=web:80")
		w.waitUntilIdle()
		stop()

		w.forbid("configmaps")
		w.start(withConfigMapSource)
		if writes := w.waitUntilIdle(); len(writes) > 0 {
			t.Errorf("a restart wrote %v, and the condition is %q", writes, w.condition("web"))
		}
		w.createPool("b", 0, "2001:db8::2")
		w.wantIngress("web", "192.0.2.2,2001:db8::2")
	})
}

func TestAWaitingServiceGetsAnAddressThatIsMappedToItInsteadOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.2")
		w.start(withConfigMapSource)
		w.create(service("old", "IPv4", ofType(corev1.ServiceTypeClusterIP, 81)))
		w.setConfigMap("192.0.2.2", "default/old")
		w.wantMapped("192.0.2.2=old:81")
		w.create(service("web", "IPv4"))
		w.wantCondition("web", "False", "No IPv4 address is free")
		w.waitUntilIdle()

		w.setConfigMap("192.0.2.2", "default/web")
		w.wantIngress("web", "192.0.2.2")
	})
}
