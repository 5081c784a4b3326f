package controller

import (
	"strings"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// wantUnchanged waits until the controller is idle, and compares the specs of all VIPs with earlier ones.
func (w *world) wantUnchanged(before []v1alpha1.VIP) {
	w.Helper()
	w.quiet()
	now := w.vips()
	if len(now) != len(before) {
		w.Fatalf("%d VIPs (%s), want %d", len(now), w.allocated(), len(before))
	}
	for i := range now {
		if !equality.Semantic.DeepEqual(now[i].Spec, before[i].Spec) {
			w.Errorf("the VIP is %+v, and was %+v", now[i].Spec, before[i].Spec)
		}
	}
}

func inRack(operator metav1.LabelSelectorOperator) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "rack", Operator: operator, Values: []string{"a"}}}}
}

func reassigning(spec *v1alpha1.VIPPoolSpec) {
	spec.Reclaim = v1alpha1.ReclaimReassign
	spec.NodeSelector = inRack("In")
	spec.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendStatic, Addresses: []string{"203.0.113.1"}}
	spec.PreferredNodes = []v1alpha1.PreferredNodes{{Weight: 1, NodeSelector: *inRack("In")}}
	spec.ClusterNetworks = []v1alpha1.Network{"10.244.0.0/16"}
}

// poolTypos has a mistake for each field of a reassigning pool.
var poolTypos = map[string]func(*v1alpha1.VIPPoolSpec){
	"spec.addresses":          func(s *v1alpha1.VIPPoolSpec) { s.Addresses = append(s.Addresses, "192.0.2.200/28") },
	"spec.exclude":            func(s *v1alpha1.VIPPoolSpec) { s.Exclude = []v1alpha1.AddressRange{"192.0.2.9-192.0.2.8"} },
	"spec.serviceSelectors":   func(s *v1alpha1.VIPPoolSpec) { s.ServiceSelectors = []metav1.LabelSelector{*inRack("in")} },
	"spec.nodeSelector":       func(s *v1alpha1.VIPPoolSpec) { s.NodeSelector = inRack("in") },
	"spec.backends.addresses": func(s *v1alpha1.VIPPoolSpec) { s.Backends.Addresses = append(s.Backends.Addresses, "203.0.113") },
	"spec.healthCheck.lastResort": func(s *v1alpha1.VIPPoolSpec) {
		s.HealthCheck = &v1alpha1.HealthCheck{LastResort: []string{"203.0.113:80"}}
	},
	"spec.preferredNodes":  func(s *v1alpha1.VIPPoolSpec) { s.PreferredNodes[0].NodeSelector = *inRack("in") },
	"spec.clusterNetworks": func(s *v1alpha1.VIPPoolSpec) { s.ClusterNetworks[0] = "10.244.0.0/160" },
}

func TestATypoInAPoolChangesNoVIP(t *testing.T) {
	for field, typo := range poolTypos {
		t.Run(field, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.poolWith("lan", reassigning, "192.0.2.0/28")
				w.pool("other", 0, "198.51.100.0/28")
				_, stop := w.start()
				w.create(service("any", "IPv4"))
				w.create(service("pinned", "IPv4", annotated(viprequest.AnnotationAddresses, "192.0.2.9")))
				w.wantVIPs("192.0.2.0=any 192.0.2.9=pinned")
				before := w.vips()
				w.editPool("lan", typo)
				w.wantEvent(field)
				w.wantUnchanged(before)
				stop() // the next controller has never seen the valid pool
				w.start()
				w.wantUnchanged(before)
				w.wantIngress("any", "192.0.2.0")
				w.wantIngress("pinned", "192.0.2.9")
			})
		})
	}
}

// restartWithTypo breaks the pool lan, and replaces the controller by one that has never seen the valid pool.
func (w *world) restartWithTypo(stop func(), typo func(*v1alpha1.VIPPoolSpec)) {
	w.Helper()
	w.editPool("lan", typo)
	w.quiet()
	stop()
	w.start()
	w.quiet()
}

// The limits of a pool are all that keeps its tenants from other backends and more ports.
func TestAnInvalidPoolKeepsItsLimitsAfterARestart(t *testing.T) {
	for field, typo := range poolTypos {
		t.Run(field, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.poolWith("lan", func(s *v1alpha1.VIPPoolSpec) {
					reassigning(s)
					s.ServiceBackends, s.MaxPorts = []v1alpha1.BackendKind{v1alpha1.BackendPods}, 1
				}, "192.0.2.0/28")
				_, stop := w.start()
				w.create(service("nodeport", "IPv4", annotated(viprequest.AnnotationBackend, "NodePort"),
					func(s *corev1.Service) { s.Spec.Ports[0].NodePort = 30080 }))
				w.wantVIPs("192.0.2.0=nodeport")
				w.create(service("large", "IPv4"))
				w.wantVIPs("192.0.2.0=nodeport 192.0.2.1=large")
				before := w.vips()
				w.edit("large", addTLSPort)
				w.restartWithTypo(stop, typo)
				w.wantUnchanged(before)
			})
		})
	}
}

// A restart comes at an unrelated moment, and must not move the VIPs or break their connections.
func TestARestartAppliesNoPartOfAnInvalidEdit(t *testing.T) {
	for field, typo := range poolTypos {
		if field == "spec.preferredNodes" || field == "spec.clusterNetworks" { // the pool stays valid
			continue
		}
		t.Run(field, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.poolWith("lan", func(s *v1alpha1.VIPPoolSpec) {
					reassigning(s)
					s.ServiceBackends = []v1alpha1.BackendKind{v1alpha1.BackendPods, v1alpha1.BackendNodes}
				}, "192.0.2.0/28")
				_, stop := w.start()
				for _, kind := range []string{"Pods", "Nodes"} {
					w.create(service(strings.ToLower(kind), "IPv4", annotated(viprequest.AnnotationBackend, kind)))
				}
				w.create(service("static", "IPv4"))
				w.quiet()
				before := w.vips()
				if len(before) != 3 {
					t.Fatalf("the VIPs are %s", w.allocated())
				}
				w.restartWithTypo(stop, func(s *v1alpha1.VIPPoolSpec) {
					s.Announce, s.Scheduler = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}, "mh"
					s.ProxyProtocol, s.InternalTraffic = "v2", v1alpha1.InternalServiceProxy
					s.Backends.Addresses, s.HealthCheck = []string{"203.0.113.9"}, &v1alpha1.HealthCheck{}
					typo(s)
				})
				w.wantUnchanged(before)
			})
		})
	}
}

func TestANewPortGetsTheValidSettingsOfAnInvalidPool(t *testing.T) {
	for field, want := range map[string]struct{ backends, check bool }{
		"spec.addresses":              {true, true},
		"spec.backends.addresses":     {false, true},
		"spec.healthCheck.lastResort": {true, false},
	} {
		t.Run(field, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.poolWith("lan", func(s *v1alpha1.VIPPoolSpec) {
					reassigning(s)
					s.Scheduler, s.HealthCheck = "rr", &v1alpha1.HealthCheck{Path: "/healthz"}
				}, "192.0.2.0/28")
				_, stop := w.start()
				w.create(service("web", "IPv4"))
				w.wantVIPs("192.0.2.0=web")
				w.restartWithTypo(stop, poolTypos[field])
				w.edit("web", addTLSPort)
				w.quiet()
				frontends := w.vips()[0].Spec.Frontends
				if len(frontends) != 2 {
					t.Fatalf("the frontends are %+v", frontends)
				}
				if f := frontends[1]; f.Scheduler != "rr" || (f.Backends != nil) != want.backends || (f.HealthCheck != nil) != want.check {
					t.Errorf("the new frontend is %+v", f)
				}
			})
		})
	}
}

func TestAnInvalidPoolKeepsItsLimitsForMappedServices(t *testing.T) {
	const defaultMaxPorts = 100
	for name, test := range map[string]struct{ maxPorts, ports, served int32 }{
		"a raised limit":  {2 * defaultMaxPorts, defaultMaxPorts + 1, defaultMaxPorts + 1},
		"a lowered limit": {1, 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.poolWith("lan", func(s *v1alpha1.VIPPoolSpec) { s.MaxPorts = test.maxPorts }, "192.0.2.0/28")
				w.start(mapped)
				var ports []int32
				for port := range test.ports {
					ports = append(ports, port+1)
				}
				w.create(service("web", "IPv4", ofType(corev1.ServiceTypeClusterIP, ports...)))
				w.configMap("192.0.2.1", "default/web")
				w.quiet()
				before := w.vips()
				if len(before) != 1 || len(before[0].Spec.Frontends) != int(test.served) {
					t.Fatalf("the VIPs are %+v, want one with %d frontends", before, test.served)
				}
				w.editPool("lan", poolTypos["spec.nodeSelector"])
				w.wantUnchanged(before)
			})
		})
	}
}

func TestATypoInTheRangeOfAnAggregateKeepsTheRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.poolWith("lan", func(s *v1alpha1.VIPPoolSpec) {
			s.Announce, s.Aggregate = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}, &v1alpha1.Aggregate{IPv4Length: 24}
		}, "198.51.100.0/24")
		_, stop := w.start()
		w.create(service("web", "IPv4"))
		w.wantVIPs("198.51.100.0=web")
		before := w.vips()
		if before[0].Spec.Aggregate == nil {
			t.Fatal("the VIP has no aggregate")
		}
		w.restartWithTypo(stop, func(s *v1alpha1.VIPPoolSpec) { s.Addresses[0] = "198.51.100.1/24" })
		w.wantUnchanged(before)
	})
}

func addTLSPort(s *corev1.Service) {
	s.Spec.Ports = append(s.Spec.Ports, corev1.ServicePort{Name: "tls", Port: 443, Protocol: corev1.ProtocolTCP})
}

func TestExcludingAWholePoolMovesItsServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.poolWith("lan", reassigning, "192.0.2.0/28")
		w.pool("other", 0, "198.51.100.0/28")
		w.start()
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) { s.Exclude = s.Addresses })
		w.wantIngress("web", "198.51.100.0")
	})
}

func TestATypoInAConfigMapChangesNoVIP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.start(mapped)
		w.create(service("web", "IPv4", ofType(corev1.ServiceTypeClusterIP, 80)))
		w.create(service("mail", "IPv4", ofType(corev1.ServiceTypeClusterIP, 25)))
		w.configMap("203.0.113.5", "default/web", "2-203.0.113.5", "default/mail", "203.0.113.6", "", "x", "203.0.113.7=default/web")
		w.wantMapped("203.0.113.5=mail:25+web:80 203.0.113.6= 203.0.113.7=web:80")
		before := w.vips()
		w.configMap("203.0.113.5", "default/web", "2-203.0.113", "default/mail", "203.0.113.6a", "", "x", "203.0.113.777=default/web")
		w.wantEvents([]string{ReasonBadEntry, "2-203.0.113"}, []string{ReasonBadEntry, "203.0.113.6a"},
			[]string{ReasonBadEntry, "203.0.113.777", "applies to 203.0.113.7"})
		w.wantUnchanged(before)
		w.edit("web", annotated(viprequest.AnnotationScheduler, "round robin"))
		w.wantEvent(ReasonBadEntry, "round robin")
		w.wantUnchanged(before)
		// An invalid line that is about something else keeps nothing.
		w.configMap("203.0.113.5", "default/mail", "README", "ask the network team", "placeholder", "", "203.0.113", "default/other")
		w.wantMapped("203.0.113.5=mail:25")
	})
}

func TestATypoInAnAnnotationChangesNoVIP(t *testing.T) {
	for _, key := range []string{
		viprequest.AnnotationAddresses, viprequest.AnnotationPool, viprequest.AnnotationScheduler, viprequest.AnnotationForwarding,
		viprequest.AnnotationBackend,
	} {
		t.Run(key, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.poolWith("lan", func(s *v1alpha1.VIPPoolSpec) { s.Reclaim = v1alpha1.ReclaimReassign }, "192.0.2.0/28")
				w.start()
				w.create(service("web", "IPv4", annotated(viprequest.AnnotationAddresses, "192.0.2.9")))
				w.wantIngress("web", "192.0.2.9")
				before := w.vips()
				w.edit("web", annotated(key, "typo"))
				w.wantCondition("web", "typo")
				w.wantUnchanged(before)
				w.wantIngress("web", "192.0.2.9")
			})
		})
	}
}
