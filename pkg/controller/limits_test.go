package controller

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func selector(key, value string) []metav1.LabelSelector {
	return []metav1.LabelSelector{{MatchLabels: map[string]string{key: value}}}
}

func TestExcludedAndAvoidedAddressesAreNeverAllocated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("a", func(s *v1alpha1.VIPPoolSpec) {
			s.AvoidBuggyIPs, s.AvoidGatewayIPs, s.Exclude = true, true, []v1alpha1.AddressRange{"192.0.2.2-192.0.2.4"}
		}, "192.0.2.0/29")
		w.start()
		w.wantPool("a", "3/0/3", "True AddressesAvailable")
		w.create(service("one", "IPv4"))
		w.wantIngress("one", "192.0.2.5")
		for _, addr := range []string{"192.0.2.0", "192.0.2.3"} {
			w.create(service("asks-"+addr[8:], "IPv4", annotated(viprequest.AnnotationAddresses, addr)))
			w.wantCondition("asks-"+addr[8:], "False AllocationFailed", addr+` is excluded from VIPPool "a"`, "Request another")
		}
		w.editPool("a", func(s *v1alpha1.VIPPoolSpec) { s.Exclude = nil })
		w.wantIngress("asks-3", "192.0.2.3")
	})
}

func TestPoolOrderIsPriorityThenRestrictionThenName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/32")
		w.createPoolWith("z-limited", func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"default"} }, "192.0.2.1/32")
		w.createPoolWith("first", func(s *v1alpha1.VIPPoolSpec) { s.Priority = 10 }, "192.0.2.2/32")
		w.createPoolWith("last", func(s *v1alpha1.VIPPoolSpec) { s.Priority = -1 }, "192.0.2.3/32")
		w.start()
		for i, want := range []string{"192.0.2.2", "192.0.2.1", "192.0.2.0", "192.0.2.3"} {
			name := string(rune('a' + i))
			w.create(service(name, "IPv4"))
			w.wantIngress(name, want)
		}
	})
}

func TestPoolsServeOnlySelectedNamespacesAndServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("by-name", func(s *v1alpha1.VIPPoolSpec) {
			s.Namespaces, s.NamespaceSelectors = []string{"team-a"}, selector("tier", "edge")
		}, "192.0.2.0/30")
		w.createPoolWith("by-both", func(s *v1alpha1.VIPPoolSpec) {
			s.NamespaceSelectors, s.ServiceSelectors = selector("kubernetes.io/metadata.name", "team-c"), selector("app", "dns")
		}, "198.51.100.0/30")
		w.createNamespace("team-a", nil)
		w.createNamespace("team-b", map[string]string{"tier": "edge"})
		w.createNamespace("team-c", map[string]string{"kubernetes.io/metadata.name": "team-c"})
		w.start()
		in := func(namespace string) func(*corev1.Service) {
			return func(svc *corev1.Service) { svc.Namespace = namespace }
		}
		w.create(service("a", "IPv4", in("team-a")))
		w.wantVIPs("192.0.2.0=a") // before another worker can serve b first
		for _, svc := range []*corev1.Service{
			service("b", "IPv4", in("team-b")),
			service("c", "IPv4", in("team-c"), labelled("app", "dns")), service("none", "IPv4", in("team-c")),
			service("asks", "IPv4", annotated(viprequest.AnnotationPool, "by-name")),
			service("asks-address", "IPv4", annotated(viprequest.AnnotationAddresses, "198.51.100.1")),
		} {
			w.create(svc)
		}
		w.wantVIPs("192.0.2.0=a 192.0.2.1=b 198.51.100.0=c")
		w.wantEvent("spec.autoAssign set to true has IPv4 addresses",
			`pools: "by-both" (198.51.100.0/30, only for Services with "app=dns"), 1 for other namespaces`) // to Service none
		w.wantCondition("asks", `fairlead.dev/pool requests VIPPool "by-name", which is restricted to other namespaces`)
		w.wantCondition("asks-address", `is in VIPPool "by-both", which is restricted to`)
		w.editPool("by-name", func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = append(s.Namespaces, "default") })
		w.wantIngress("asks", "192.0.2.2")
	})
}

func TestServiceGetsAnAddressAfterItsNamespaceIsLabelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("edge", func(s *v1alpha1.VIPPoolSpec) { s.NamespaceSelectors = selector("tier", "edge") }, "192.0.2.0/30")
		w.createNamespace("default", nil)
		w.start()
		w.create(service("web", "IPv4"))
		w.wantEvent("AllocationFailed", "spec.autoAssign")
		ns := &corev1.Namespace{Name: "default", Labels: map[string]string{"tier": "edge"}}
		if _, err := w.core.CoreV1().Namespaces().Update(w.ctx, ns, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		w.wantIngress("web", "192.0.2.0")
	})
}

func TestDualStackServicePrefersOnePoolWithBothFamilies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a4", 0, "192.0.2.0/30")
		w.createPool("b6", 0, "2001:db8:b::/64")
		w.createPool("c", 0, "198.51.100.0/32", "2001:db8:c::/64")
		w.start()
		w.create(service("web", "IPv6 IPv4", requireDualStack))
		w.wantIngress("web", "2001:db8:c::,198.51.100.0")
		w.create(service("next", "IPv4 IPv6", requireDualStack)) // c has no IPv4 left: from two pools
		w.wantIngress("next", "192.0.2.0,2001:db8:c::1")
		w.create(service("single", "IPv6"))
		w.wantIngress("single", "2001:db8:b::")
	})
}

func TestSplittingAPoolKeepsAllocatedAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("old", time.Hour, "192.0.2.0/30")
		w.start()
		for i, name := range []string{"a", "b", "c"} {
			w.create(service(name, "IPv4"))
			w.wantIngress(name, fmt.Sprint("192.0.2.", i))
		}
		w.createPool("low", time.Minute, "192.0.2.0/31")
		w.createPool("high", time.Minute, "192.0.2.2/31")
		w.wantPool("low", "2/2/0", "False Overlap")
		w.deletePool("old")
		w.wantPool("low", "2/2/0", "True Exhausted")
		w.wantPool("high", "2/1/1", "True AddressesAvailable")
		w.wantPoolGone("old")
		w.wantCondition("c", `True Allocated: has 192.0.2.2 from VIPPool "high"`)
		w.wantVIPs("192.0.2.0=a 192.0.2.1=b 192.0.2.2=c")
	})
}

// After a pool was deleted by mistake, a user can create the pool again, and no Service loses an
// address.
func TestServicesKeepAddressesAfterTheirPoolIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/30")
		w.start()
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.waitUntilIdle()
		time.Sleep(time.Minute)
		deletedAt := time.Now().Truncate(time.Second)
		w.deletePool("a")
		w.wantPoolGone("a")
		w.wantCondition("web", "True NotAsWished", "192.0.2.0 is no longer in any VIPPool", "keeps 192.0.2.0")
		if since := meta.FindStatusCondition(w.get("web").Status.Conditions, ServiceAllocated).LastTransitionTime; since.Time.Before(deletedAt) {
			t.Errorf("the problem is dated %v, before its cause at %v", since, deletedAt)
		}
		w.wantVIPCondition("192.0.2.0", v1alpha1.VIPCovered, "False NotInPool")
		w.create(service("next", "IPv4"))
		w.wantCondition("next", "False AllocationFailed")
		w.createPool("a", 0, "192.0.2.0/30")
		w.wantCondition("web", "True Allocated: has 192.0.2.0")
		w.wantIngress("next", "192.0.2.1")
	})
}

func TestReclaimPolicyAppliesToAddressesRemovedFromAPool(t *testing.T) {
	for _, tc := range []struct {
		policy v1alpha1.ReclaimPolicy
		want   string
	}{{v1alpha1.ReclaimRetain, "192.0.2.0"}, {"", "192.0.2.0"}, {v1alpha1.ReclaimReassign, "192.0.2.4"}} {
		t.Run("reclaim "+string(tc.policy), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.createPoolWith("a", func(s *v1alpha1.VIPPoolSpec) { s.Reclaim = tc.policy }, "192.0.2.0/30")
				w.start()
				w.create(service("web", "IPv4"))
				w.wantIngress("web", "192.0.2.0")
				w.editPool("a", func(s *v1alpha1.VIPPoolSpec) { s.Addresses = []v1alpha1.AddressRange{"192.0.2.4/30"} })
				w.wantIngress("web", tc.want)
				if tc.want == "192.0.2.4" {
					w.wantVIPs("192.0.2.4=web")
					w.wantCondition("web", "True Allocated: has 192.0.2.4")
					return
				}
				w.wantCondition("web", "True NotAsWished", `192.0.2.0 is no longer in VIPPool "a" (192.0.2.4/30)`, "keeps 192.0.2.0")
				w.wantEvent("Warning NotAsWished", "no longer in VIPPool", "To keep the address")
				w.wantVIPCondition("192.0.2.0", v1alpha1.VIPCovered, "False NotInPool")
				w.editPool("a", func(s *v1alpha1.VIPPoolSpec) { s.Addresses = []v1alpha1.AddressRange{"192.0.2.0/29"} })
				w.wantVIPCondition("192.0.2.0", v1alpha1.VIPCovered, "True InPool")
				w.wantCondition("web", "True Allocated")
			})
		})
	}
}

func TestReassignKeepsTheAddressUntilAReplacementExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("a", func(s *v1alpha1.VIPPoolSpec) { s.Reclaim = v1alpha1.ReclaimReassign }, "192.0.2.0/30")
		w.start()
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.editPool("a", func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"elsewhere"} })
		w.wantCondition("web", "True NotAsWished", "which is now restricted to other namespaces", "keeps 192.0.2.0")
		w.createPool("b", 0, "198.51.100.0/30")
		w.wantIngress("web", "198.51.100.0")
	})
}

func TestReassignAllocatesOnceIfTheStatusIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("a", func(s *v1alpha1.VIPPoolSpec) { s.Reclaim = v1alpha1.ReclaimReassign }, "192.0.2.0/30")
		var refuses atomic.Bool
		w.before = func(write string) error {
			switch write {
			case "create vips 192.0.2.4":
				refuses.Store(true)
			case "patch services web":
				if refuses.Swap(false) {
					return apierrors.NewTimeoutError("the request was lost", 0)
				}
			}
			return nil
		}
		w.start()
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.editPool("a", func(s *v1alpha1.VIPPoolSpec) { s.Addresses = []v1alpha1.AddressRange{"192.0.2.4/30"} })
		w.wantIngress("web", "192.0.2.4")
		w.wantVIPs("192.0.2.4=web")
	})
}

func (w *world) wantPoolGone(name string) {
	w.Helper()
	w.eventually("pool "+name+" is gone", func() string {
		if _, err := w.fairlead.FairleadV1alpha1().VIPPools().Get(w.ctx, name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return "it exists"
		}
		return ""
	})
}

func withPortCount(count int) func(*corev1.Service) {
	return func(svc *corev1.Service) {
		svc.Spec.Ports = nil
		for i := range count {
			svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Name: fmt.Sprint("p", i), Port: int32(10_000 + i), Protocol: corev1.ProtocolUDP})
		}
	}
}

func withRangeCount(count int) func(*corev1.Service) {
	return func(svc *corev1.Service) {
		for i := range count {
			svc.Spec.LoadBalancerSourceRanges = append(svc.Spec.LoadBalancerSourceRanges, fmt.Sprintf("10.%d.%d.0/24", i/256, i%256))
		}
	}
}

func TestServiceConditionNamesTheExceededPoolLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.create(service("sip", "IPv4", withPortCount(500)))
		w.wantCondition("sip", "False", `500 ports, but VIPPool "a" allows only 100`)
		w.create(service("asks", "IPv4", withPortCount(101), requestsAddress("192.0.2.3")))
		w.wantCondition("asks", "False", "192.0.2.3 cannot be allocated, because the Service has 101 ports")
		w.create(service("names", "IPv4", withRangeCount(20_001), annotated(viprequest.AnnotationPool, "a")))
		w.wantCondition("names", "False", `Service has 20001 source ranges, but VIPPool "a" allows only 20000`, "raise spec.maxSourceRanges")
		w.create(service("small", "IPv4"))
		w.wantIngress("small", "192.0.2.0")
		w.editPool("a", func(s *v1alpha1.VIPPoolSpec) { s.MaxPorts = 500 })
		w.wantIngress("sip", "192.0.2.1")
		w.wantIngress("asks", "192.0.2.3")
	})
}

func TestServiceThatOutgrowsPoolLimitsKeepsItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/29")
		w.start()
		w.create(service("web", "IPv4"))
		w.wantIngress("web", "192.0.2.0")
		w.edit("web", withPortCount(101))
		w.wantCondition("web", "False", "Service has 101 ports", "Service keeps 192.0.2.0, but")
		w.wantIngress("web", "192.0.2.0")
		w.wantVIPs("192.0.2.0=web")
		w.edit("web", withPortCount(2))
		w.wantCondition("web", "True Allocated")
		w.wantVIPs("192.0.2.0=web+web")
	})
}
