package controller

import (
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func TestServicesThatGetTheSameChangeKeepTheirAddresses(t *testing.T) {
	cluster := func(svc *corev1.Service) { svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyCluster }
	for first, second := range map[string]string{"host": "guest", "guest": "host"} {
		t.Run(first+" first", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPool("a", 0, "192.0.2.0/29", "2001:db8::/64")
				w.start()
				for i, name := range []string{"host", "guest"} {
					w.create(service(name, "IPv4 IPv6", withShareKey("k"), port(int32(80+i))))
					w.wantIngress(name, "192.0.2.0,2001:db8::")
				}
				for _, change := range []func(*corev1.Service){withLocalPolicy("x"), withLocalPolicy("y"), cluster, withShareKey("l")} {
					w.edit(first, change)
					w.wantCondition("guest", "True NotAsWished", "default/host", "within 30s")
					time.Sleep(sharingGracePeriod - time.Second)
					w.edit(second, change)
					time.Sleep(2 * sharingGracePeriod)
					w.wantVIPs("192.0.2.0=host+guest 2001:db8::=host+guest")
					w.wantCondition("guest", "True Allocated")
				}
			})
		})
	}
}

func TestOtherChangesDoNotDelayASeparation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := twoSharingServices(t, "192.0.2.0/29")
		w.edit("guest", removeShareKey)
		time.Sleep(sharingGracePeriod - time.Second)
		w.edit("guest", port(82))
		w.wantIngress("guest", "192.0.2.1")
	})
}

func TestServiceThatNamesAnotherAddressOrPoolSeparatesAtOnce(t *testing.T) {
	for _, asks := range []func(*corev1.Service){requestsAddress("192.0.2.9"), annotated(viprequest.AnnotationPool, "b")} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := twoSharingServices(t, "192.0.2.0/29")
			w.createPool("b", 0, "192.0.2.9")
			w.edit("guest", removeShareKey)
			w.edit("guest", asks)
			w.wantIngress("guest", "192.0.2.9")
		})
	}
}
