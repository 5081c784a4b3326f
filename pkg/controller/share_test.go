package controller

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func withShareKey(key string) func(*corev1.Service) {
	return annotated(viprequest.AnnotationShareKey, key)
}

func withLocalPolicy(selector string) func(*corev1.Service) {
	return func(svc *corev1.Service) {
		svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
		svc.Spec.Selector = map[string]string{"app": selector}
	}
}

func TestServicesWithTheSameKeyShareAnAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29", "2001:db8::/64")
		w.start()
		w.create(service("web", "IPv4 IPv6", withShareKey("k")))
		w.wantIngress("web", "192.0.2.0,2001:db8::")
		w.create(service("tls", "IPv6 IPv4", withShareKey("k"), port(443)))
		w.wantIngress("tls", "2001:db8::,192.0.2.0")
		for _, tc := range []struct {
			svc  *corev1.Service
			want string
		}{
			{service("same-port", "IPv4", withShareKey("k")), "192.0.2.1"},
			{service("other-key", "IPv4", withShareKey("l"), port(53)), "192.0.2.2"},
			{service("no-key", "IPv4", port(54)), "192.0.2.3"},
			{service("local", "IPv4", withShareKey("k"), port(55), withLocalPolicy("x")), "192.0.2.4"},
			{service("local-too", "IPv4", withShareKey("k"), port(56), withLocalPolicy("x")), "192.0.2.4"},
			{service("other-local", "IPv4", withShareKey("k"), port(57), withLocalPolicy("y")), "192.0.2.5"},
		} {
			w.create(tc.svc)
			w.wantIngress(tc.svc.Name, tc.want)
		}
		w.deleteService("web")
		w.wantVIPs("192.0.2.0=tls 192.0.2.1=same-port 192.0.2.2=other-key 192.0.2.3=no-key 192.0.2.4=local+local-too 192.0.2.5=other-local " +
			"2001:db8::=tls")
		w.create(service("web", "IPv4", withShareKey("k")))
		w.wantIngress("web", "192.0.2.0")
	})
}

func TestSharingAcrossNamespacesNeedsConsentOfBothServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/30")
		w.start()
		with := func(name, namespace, others string, number int32) *corev1.Service {
			svc := service(name, "IPv4", withShareKey("k"), port(number))
			svc.Namespace = namespace
			if others != "" {
				svc.Annotations[viprequest.AnnotationShareNamespaces] = others
			}
			return svc
		}
		w.create(with("one", "team-a", "team-b", 80))
		w.wantVIPs("192.0.2.0=one")
		w.create(with("two", "team-b", "", 81)) // does not allow the other namespace
		w.wantVIPs("192.0.2.0=one 192.0.2.1=two")
		w.create(with("three", "team-b", "*", 82))
		w.wantVIPs("192.0.2.0=one+three 192.0.2.1=two")
		w.create(with("four", "team-c", "*", 83)) // Service one does not allow this namespace
		w.wantVIPs("192.0.2.0=one+three 192.0.2.1=two 192.0.2.2=four")
	})
}

func TestRequestedAddressIsSharedOrRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		asks := annotated(viprequest.AnnotationAddresses, "192.0.2.0")
		w.create(service("web", "IPv4", withShareKey("k")))
		w.wantIngress("web", "192.0.2.0")
		w.create(service("joins", "IPv4", withShareKey("k"), port(443), asks))
		w.wantIngress("joins", "192.0.2.0")
		w.create(service("clashes", "IPv4", withShareKey("k"), asks))
		w.wantCondition("clashes", "False", "192.0.2.0 cannot be shared. Service default/web already uses port 80/TCP")
		w.create(service("no-key", "IPv4", port(8080), asks))
		w.wantCondition("no-key", "False", "192.0.2.0 is already in use by Service default/web, Service default/joins")
		w.deleteService("web")
		w.wantIngress("clashes", "192.0.2.0") // the port is free now
	})
}

func TestServicesCreatedTogetherShareAnAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		for i := range 6 {
			w.create(service(string(rune('a'+i)), "IPv4", withShareKey("k"), port(int32(80+i))))
		}
		w.start()
		w.wantVIPs("192.0.2.0=a+b+c+d+e+f")
	})
}

func TestYoungerServiceMovesWhenSharingEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		old := service("old", "IPv4", withShareKey("k"))
		old.CreationTimestamp.Time = time.Now().Add(-time.Hour)
		w.create(old)
		w.wantIngress("old", "192.0.2.0")
		w.create(service("young", "IPv4", withShareKey("k"), port(443)))
		w.wantIngress("young", "192.0.2.0")
		w.edit("old", func(s *corev1.Service) { delete(s.Annotations, viprequest.AnnotationShareKey) })
		time.Sleep(sharingGracePeriod)
		w.wantIngress("young", "192.0.2.1")
		w.wantVIPs("192.0.2.0=old 192.0.2.1=young")
		w.wantIngress("old", "192.0.2.0")
	})
}

func TestPortConflictOnASharedAddressIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.create(service("web", "IPv4", withShareKey("k")))
		w.wantIngress("web", "192.0.2.0")
		w.create(service("tls", "IPv4", withShareKey("k"), port(443)))
		w.wantIngress("tls", "192.0.2.0")
		w.edit("tls", func(s *corev1.Service) {
			s.Spec.Ports = append(s.Spec.Ports, corev1.ServicePort{Name: "clash", Port: 80, Protocol: corev1.ProtocolTCP})
		})
		w.wantCondition("tls", "True NotAsWished", "80/TCP of 192.0.2.0 is already used by Service default/web", "keeps 192.0.2.0")
		w.wantVIPs("192.0.2.0=web+tls")
		w.deleteService("web")
		w.wantVIPs("192.0.2.0=tls+tls")
		w.wantCondition("tls", "True Allocated")
	})
}

func TestServiceMovesIfAllItsPortsAreTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/31")
		w.start()
		w.create(service("web", "IPv4", withShareKey("k")))
		w.wantIngress("web", "192.0.2.0")
		w.create(service("tls", "IPv4", withShareKey("k"), port(443)))
		w.wantIngress("tls", "192.0.2.0")
		w.edit("tls", port(80))
		w.wantIngress("tls", "192.0.2.1")
		w.wantVIPs("192.0.2.0=web 192.0.2.1=tls")
	})
}

func TestMetalLBAnnotationSharesAnAddress(t *testing.T) {
	for _, tc := range []struct {
		across bool
		want   string
	}{{true, "192.0.2.0=one-a+one-b+two-a"}, {false, "192.0.2.0=one-a+one-b 192.0.2.1=two-a"}} {
		t.Run(fmt.Sprintf("across namespaces %t", tc.across), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPool("a", 0, "192.0.2.0/29")
				w.start(func(c *Config) { c.Rules.Foreign, c.Rules.ForeignSharing = true, tc.across })
				for i, name := range []string{"one-a", "one-b", "two-a"} {
					svc := service(name, "IPv4", annotated("metallb.io/allow-shared-ip", "dns"), port(int32(53+i)))
					svc.Namespace = name[:3]
					w.create(svc)
					w.eventually("VIP of "+name, func() string {
						if got := w.describeAllocations(); !strings.Contains(got, name) {
							return fmt.Sprintf("%q", got)
						}
						return ""
					})
				}
				w.wantVIPs(tc.want)
			})
		})
	}
}
