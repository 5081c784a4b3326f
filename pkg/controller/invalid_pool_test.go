package controller

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

type poolEdit = func(*v1alpha1.VIPPoolSpec)

func inRack(operator metav1.LabelSelectorOperator) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "rack", Operator: operator, Values: []string{"a"}}}}
}

// validPool sets every field for which poolTypos has a typo.
func validPool(s *v1alpha1.VIPPoolSpec) {
	*s = v1alpha1.VIPPoolSpec{
		Addresses: []v1alpha1.AddressRange{"192.0.2.0/28"}, Reclaim: v1alpha1.ReclaimReassign,
		Announce: []v1alpha1.Announcement{v1alpha1.AnnounceBGP}, Aggregate: &v1alpha1.Aggregate{IPv4Length: 28},
		Namespaces: []string{"default"}, NodeSelector: inRack("In"),
		PreferredNodes:  []v1alpha1.PreferredNodes{{Weight: 1, NodeSelector: *inRack("In")}},
		ClusterNetworks: []v1alpha1.Network{"10.244.0.0/16"}, Gateways: []v1alpha1.GatewayAddress{"192.0.2.254"},
		Backends: &v1alpha1.Backends{Kind: v1alpha1.BackendStatic, Addresses: []string{"203.0.113.1"}},
		HealthCheck: &v1alpha1.HealthCheck{
			Type: v1alpha1.CheckHTTP, ExpectedCodes: []v1alpha1.StatusCodes{"204"}, LastResort: []string{"203.0.113.2:80"},
		},
		AllowEgress: true, AllowServiceProxy: true, MaxPorts: 2,
		ServiceBackends: []v1alpha1.BackendKind{v1alpha1.BackendPods, v1alpha1.BackendNodes},
	}
}

// poolTypos has a typo for each field of validPool. The key is the start of the expected error message.
var poolTypos = map[string]poolEdit{
	"spec.addresses":          func(s *v1alpha1.VIPPoolSpec) { s.Addresses[0] = "192.0.2.1/28" },
	"spec.exclude":            func(s *v1alpha1.VIPPoolSpec) { s.Exclude = []v1alpha1.AddressRange{"192.0.2.0", "192.0.2.9-192.0.2.8"} },
	"spec.namespaces":         func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"default,shop"} },
	"spec.namespaceSelectors": func(s *v1alpha1.VIPPoolSpec) { s.NamespaceSelectors = []metav1.LabelSelector{*inRack("in")} },
	"spec.serviceSelectors":   func(s *v1alpha1.VIPPoolSpec) { s.ServiceSelectors = []metav1.LabelSelector{*inRack("in")} },
	"spec.nodeSelector":       func(s *v1alpha1.VIPPoolSpec) { s.NodeSelector = inRack("in") },
	"spec.preferredNodes":     func(s *v1alpha1.VIPPoolSpec) { s.PreferredNodes[0].NodeSelector = *inRack("in") },
	"spec.clusterNetworks":    func(s *v1alpha1.VIPPoolSpec) { s.ClusterNetworks[0] = "10.244.0.0/160" },
	"spec.gateways":           func(s *v1alpha1.VIPPoolSpec) { s.Gateways[0] = "192.0.2" },
	"spec.backends.addresses": func(s *v1alpha1.VIPPoolSpec) { s.Backends.Addresses = []string{"203.0.113.9", "203.0.113"} },
	"spec.backends.nodeSelector": func(s *v1alpha1.VIPPoolSpec) {
		s.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendNodePort, NodeSelector: inRack("in")}
	},
	"spec.healthCheck.lastResort": func(s *v1alpha1.VIPPoolSpec) { s.HealthCheck.LastResort[0] = "203.0.113:80" },
	"spec.healthCheck:":           func(s *v1alpha1.VIPPoolSpec) { s.HealthCheck.ExpectedCodes[0] = "299-200" },
}

// forEachPoolTypo runs a test with the pool "lan" and the less restricted pool "public".
func forEachPoolTypo(t *testing.T, test func(w *invalidWorld, field string, typo poolEdit)) {
	for field, typo := range poolTypos {
		withAndWithoutRestarts(t, field, func(w *invalidWorld) {
			w.createPoolWith("lan", validPool)
			w.createPool("public", 0, "198.51.100.0/28")
			w.waitUntilIdle()
			w.create(service("web", "IPv4"))
			w.wantIngress("web", "192.0.2.0")
			test(w, field, typo)
		})
	}
}

func TestAnInvalidPoolFieldChangesNoVIP(t *testing.T) {
	forEachPoolTypo(t, func(w *invalidWorld, field string, typo poolEdit) {
		w.create(service("pinned", "IPv4", requestsAddress("192.0.2.9")))
		w.create(service("mail", "IPv4", ofType(corev1.ServiceTypeClusterIP, 25)))
		w.setConfigMap("192.0.2.10", "default/mail")
		w.wantVIPs("192.0.2.0=web 192.0.2.10=mail 192.0.2.9=pinned")
		before := w.specs()
		w.editPool("lan", typo)
		w.wantEvent("Warning Invalid", field[1:])
		w.settle()
		w.wantSpecs(before)
		w.wantIngress("web", "192.0.2.0")
	})
}

// The result must be the same as that of the same edits in a valid pool.
func TestOtherEditsApplyWhileAPoolFieldIsInvalid(t *testing.T) {
	edit := func(s *v1alpha1.VIPPoolSpec) {
		s.AllowEgress, s.AllowServiceProxy, s.UntrustedTenants = false, false, true
		s.ServiceBackends, s.MaxPorts = []v1alpha1.BackendKind{v1alpha1.BackendPods}, 1
		s.Announce, s.Aggregate, s.ProxyProtocol, s.HealthCheck.Path = nil, nil, v1alpha1.ProxyV2, "/ready"
	}
	forEachPoolTypo(t, func(w *invalidWorld, _ string, typo poolEdit) {
		w.create(service("egress", "IPv4", annotated(viprequest.AnnotationEgress, "true")))
		w.create(service("tuned", "IPv4", annotated(viprequest.AnnotationScheduler, "rr")))
		w.create(service("mail", "IPv4", ofType(corev1.ServiceTypeClusterIP, 25)))
		w.setConfigMap("192.0.2.10", "default/mail")
		w.waitUntilIdle()
		w.editPool("lan", typo)
		w.settle()
		w.editPool("lan", edit)
		w.waitUntilIdle()
		w.edit("tuned", annotated(viprequest.AnnotationScheduler, ""))
		w.edit("web", withSourceRanges("203.0.113.0/24"))
		w.edit("egress", func(svc *corev1.Service) { svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Port: 443}) })
		w.settle()
		whileInvalid := w.specs()
		w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) {
			validPool(s)
			edit(s)
		})
		w.wantPool("lan", "16/4/12", "True")
		w.wantSpecs(whileInvalid)
	})
}

func TestAnInvalidPoolRevokesBackendsOnTheNodes(t *testing.T) {
	forEachPoolTypo(t, func(w *invalidWorld, _ string, typo poolEdit) {
		w.edit("web", annotated(viprequest.AnnotationBackend, "Nodes"))
		w.waitUntilIdle()
		w.editPool("lan", typo)
		w.settle()
		if f := w.vips()[0].Spec.Frontends[0]; f.Backends.Kind != v1alpha1.BackendNodes {
			w.Fatalf("the backends are %+v, although the pool allows Nodes", f.Backends)
		}
		w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) { s.ServiceBackends = nil })
		w.settle()
		w.wantIngress("web", "192.0.2.0")
		if f := w.vips()[0].Spec.Frontends[0]; !viprequest.IsClosed(f) && (f.Backends == nil || f.Backends.Kind != v1alpha1.BackendStatic) {
			w.Errorf("the port is open, and has the backends %+v instead of the pool's", f.Backends)
		}
	})
}

func TestAnInvalidPoolStillReassignsWhatItNoLongerAllows(t *testing.T) {
	for name, revoke := range map[string]struct {
		edit poolEdit
		// unless lists the invalid fields with which the pool may still allow the Service.
		unless map[string]bool
	}{
		"namespaces": {func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"shop"} },
			map[string]bool{"spec.namespaces": true, "spec.namespaceSelectors": true}},
		"serviceSelectors": {func(s *v1alpha1.VIPPoolSpec) { s.ServiceSelectors = selector("app", "dns") },
			map[string]bool{"spec.serviceSelectors": true}},
		"exclude": {func(s *v1alpha1.VIPPoolSpec) { s.Exclude = []v1alpha1.AddressRange{"192.0.2.0/28"} },
			map[string]bool{"spec.exclude": true}},
	} {
		t.Run(name, func(t *testing.T) {
			forEachPoolTypo(t, func(w *invalidWorld, field string, typo poolEdit) {
				w.editPool("public", func(s *v1alpha1.VIPPoolSpec) { s.Priority = 1 })
				w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) {
					revoke.edit(s)
					typo(s)
				})
				w.settle()
				if revoke.unless[field] {
					w.wantIngress("web", "192.0.2.0")
				} else {
					w.wantIngress("web", "198.51.100.0")
				}
			})
		})
	}
}

func TestANewAddressWaitsForAnInvalidPool(t *testing.T) {
	forEachPoolTypo(t, func(w *invalidWorld, _ string, typo poolEdit) {
		w.editPool("lan", typo)
		w.settle()
		w.create(service("new", "IPv4"))
		w.create(service("asks", "IPv4", annotated(viprequest.AnnotationPool, "public")))
		w.wantCondition("new", "False", `aiting for VIPPool "lan", which is invalid`)
		w.settle()
		w.wantVIPs("192.0.2.0=web 198.51.100.0=asks")
		w.editPool("lan", validPool)
		w.wantIngress("new", "192.0.2.1")
	})
}

func TestOnlyServicesThatAnInvalidPoolWouldServeWaitForIt(t *testing.T) {
	for name, edit := range map[string]poolEdit{
		"other namespaces": func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"shop"} },
		"a lower priority": func(s *v1alpha1.VIPPoolSpec) { s.Priority = -1 },
		"no autoAssign":    func(s *v1alpha1.VIPPoolSpec) { s.AutoAssign = new(false) },
		"another family":   func(s *v1alpha1.VIPPoolSpec) { s.Addresses[0] = "2001:db8::/64" },
	} {
		withAndWithoutRestarts(t, name, func(w *invalidWorld) {
			w.createPool("public", 0, "198.51.100.0/28")
			w.createPoolWith("lan", func(s *v1alpha1.VIPPoolSpec) {
				s.NodeSelector = inRack("in")
				edit(s)
			}, "192.0.2.0/28")
			w.settle()
			w.create(service("web", "IPv4"))
			w.wantIngress("web", "198.51.100.0")
		})
	}
}

func TestANewMappedAddressWaitsForAnInvalidPool(t *testing.T) {
	withAndWithoutRestarts(t, "nodeSelector", func(w *invalidWorld) {
		w.createPoolWith("lan", poolTypos["spec.nodeSelector"], "192.0.2.0/28")
		w.settle()
		w.setConfigMap("192.0.2.10", "")
		w.wantEvent(ReasonBadEntry, `192.0.2.10 is waiting for VIPPool "lan"`)
		w.wantVIPs("")
		w.editPool("lan", validPool)
		w.wantVIPs("192.0.2.10=")
	})
}

func TestANewPortWaitsOnlyForThePoolFieldsThatItUses(t *testing.T) {
	waits := map[string]bool{
		"spec.backends.addresses": true, "spec.backends.nodeSelector": true, "spec.healthCheck.lastResort": true, "spec.healthCheck:": true,
	}
	forEachPoolTypo(t, func(w *invalidWorld, field string, typo poolEdit) {
		w.editPool("lan", typo)
		w.settle()
		w.edit("web", tcpPorts(80, 443))
		w.settle()
		if !waits[field] {
			w.wantMapped("192.0.2.0=web:80+web:443")
			return
		}
		w.wantMapped("192.0.2.0=web:80")
		w.wantCondition("web", `443/TCP is closed, and is waiting for VIPPool "lan"`)
		w.edit("web", tcpPorts(443))
		w.settle()
		w.wantMapped("192.0.2.0=web:443")
		if f := w.vips()[0].Spec.Frontends[0]; !viprequest.IsClosed(f) {
			w.Errorf("the only port is open: %+v", f)
		}
		w.editPool("lan", validPool)
		w.wantCondition("web", "True Allocated")
	})
}

func TestAnInvalidPoolKeepsARaisedLimitForMappedServices(t *testing.T) {
	forEachPoolTypo(t, func(w *invalidWorld, _ string, typo poolEdit) {
		w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) { s.MaxPorts = 2 * v1alpha1.DefaultMaxPorts })
		w.create(service("sip", "IPv4", ofType(corev1.ServiceTypeClusterIP), withPortCount(v1alpha1.DefaultMaxPorts+1)))
		w.setConfigMap("192.0.2.10", "default/sip")
		w.wantVIPCondition("192.0.2.10", v1alpha1.VIPMapped, "True")
		w.editPool("lan", typo)
		w.settle()
		w.wantVIPCondition("192.0.2.10", v1alpha1.VIPMapped, "True")
	})
}

func TestAnOverlappingPoolDoesNotTakeOverFromAnInvalidPool(t *testing.T) {
	withAndWithoutRestarts(t, "nodeSelector", func(w *invalidWorld) {
		w.createPool("lan", time.Hour, "192.0.2.0/28")
		w.editPool("lan", validPool)
		w.createPool("younger", 0, "192.0.2.0/28")
		w.create(service("web", "IPv4"))
		w.settle()
		before := w.specs()
		w.editPool("lan", poolTypos["spec.nodeSelector"])
		w.settle()
		w.wantSpecs(before)
	})
}

func TestExcludingAWholePoolMovesItsServices(t *testing.T) {
	withAndWithoutRestarts(t, "exclude", func(w *invalidWorld) {
		w.createPoolWith("lan", validPool)
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.createPool("public", 0, "198.51.100.0/28")
		w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) { s.Exclude = s.Addresses })
		w.settle()
		w.wantIngress("web", "198.51.100.0")
	})
}

func TestAnInvalidPoolKeepsItsReuseDelay(t *testing.T) {
	withAndWithoutRestarts(t, "nodeSelector", func(w *invalidWorld) {
		w.createPoolWith("lan", reuseDelay(300), "192.0.2.0/28")
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.editPool("lan", poolTypos["spec.nodeSelector"])
		w.settle()
		w.deleteService("web")
		w.settle()
		w.wantVIPs("192.0.2.0=")
	})
}

func TestARestoredServiceWaitsForTheInvalidPoolOfItsAddress(t *testing.T) {
	withAndWithoutRestarts(t, "nodeSelector", func(w *invalidWorld) {
		w.createPool("a-public", 0, "198.51.100.0/28")
		w.createPoolWith("lan", poolTypos["spec.nodeSelector"], "192.0.2.0/28")
		w.settle()
		w.create(service("web", "IPv4", annotated(viprequest.AnnotationAllocated, "192.0.2.7")))
		time.Sleep(2 * ipam.PoolWaitTimeout)
		w.settle()
		w.wantVIPs("")
		w.editPool("lan", validPool)
		w.wantIngress("web", "192.0.2.7")
	})
}
