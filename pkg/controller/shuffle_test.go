package controller

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/seeds"
)

// shuffled lists cases of one Service each, with the expected result. Only one Service at a time
// uses the pools.
var shuffled = []struct {
	name string
	svc  func(name string) *corev1.Service
	edit func(*corev1.Service) // afterwards
	want string                // EXTERNAL-IP
	says string                // part of the condition
}{
	{name: "IPv4", svc: func(n string) *corev1.Service { return service(n, "IPv4") }, want: "192.0.2.0", says: "True Allocated"},
	{name: "IPv6", svc: func(n string) *corev1.Service { return service(n, "IPv6") }, want: "2001:db8::", says: "True Allocated"},
	{name: "dual-stack", svc: func(n string) *corev1.Service { return service(n, "IPv6 IPv4") }, want: "2001:db8::,192.0.2.0", says: "True Allocated"},
	{name: "RequireDualStack", svc: func(n string) *corev1.Service { return service(n, "IPv4 IPv6", requireDualStack) },
		want: "192.0.2.0,2001:db8::", says: "True Allocated"},
	{name: "requested address", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", annotated(viprequest.AnnotationAddresses, "192.0.2.3"))
	}, want: "192.0.2.3", says: "True Allocated"},
	{name: "spec.loadBalancerIP", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", func(s *corev1.Service) { s.Spec.LoadBalancerIP = "192.0.2.2" })
	}, want: "192.0.2.2", says: "True Allocated"},
	{name: "requested address is in no pool", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", annotated(viprequest.AnnotationAddresses, "203.0.113.3"))
	}, says: "is not in any VIPPool"},
	{name: "requested pool without autoAssign", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", annotated(viprequest.AnnotationPool, "asked"))
	}, want: "198.51.100.0", says: `from VIPPool "asked"`},
	{name: "requested pool without IPv6", svc: func(n string) *corev1.Service {
		return service(n, "IPv6", annotated(viprequest.AnnotationPool, "asked"))
	}, says: "has no IPv6 address"},
	{name: "requested pool of another namespace", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", annotated(viprequest.AnnotationPool, "others"))
	}, says: "is restricted to other namespaces"},
	{name: "invalid address", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", annotated(viprequest.AnnotationAddresses, "web.example"))
	}, says: "which is not an IP address"},
	{name: "invalid address, then corrected", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", annotated(viprequest.AnnotationAddresses, "web.example"))
	}, edit: annotated(viprequest.AnnotationAddresses, "192.0.2.1"), want: "192.0.2.1", says: "True Allocated"},
	{name: "share key of a single Service", svc: func(n string) *corev1.Service { return service(n, "IPv4", withShareKey(n)) }, want: "192.0.2.0", says: "True"},
	{name: "without NodePorts", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", func(s *corev1.Service) { s.Spec.AllocateLoadBalancerNodePorts = new(bool) })
	}, want: "192.0.2.0", says: "True Allocated"},
	{name: "loadBalancerClass of Fairlead", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", func(s *corev1.Service) { s.Spec.LoadBalancerClass = new(viprequest.DefaultClass) })
	}, want: "192.0.2.0", says: "True Allocated"},
	{name: "foreign loadBalancerClass", svc: func(n string) *corev1.Service {
		return service(n, "IPv4", func(s *corev1.Service) { s.Spec.LoadBalancerClass = new("example.com/lb") })
	}},
	{name: "IPv6 added", svc: func(n string) *corev1.Service { return service(n, "IPv4") },
		edit: func(s *corev1.Service) { s.Spec = service("", "IPv4 IPv6").Spec }, want: "192.0.2.0,2001:db8::", says: "True Allocated"},
	{name: "order of the families reversed", svc: func(n string) *corev1.Service { return service(n, "IPv4 IPv6") },
		edit: func(s *corev1.Service) { s.Spec = service("", "IPv6 IPv4").Spec }, want: "2001:db8::,192.0.2.0", says: "True Allocated"},
	{name: "IPv4 removed", svc: func(n string) *corev1.Service { return service(n, "IPv4 IPv6") },
		edit: func(s *corev1.Service) { s.Spec = service("", "IPv6").Spec }, want: "2001:db8::", says: "True Allocated"},
	{name: "tampered status", svc: func(n string) *corev1.Service { return service(n, "IPv4") },
		edit: func(s *corev1.Service) {
			s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "192.0.2.3"}}
		}, want: "192.0.2.0", says: "True"},
	{name: "type changed to ClusterIP",
		svc:  func(n string) *corev1.Service { return service(n, "IPv4") },
		edit: func(s *corev1.Service) { s.Spec.Type = corev1.ServiceTypeClusterIP }},
}

// TestAllocationDoesNotDependOnEarlierServices plays the same cases against one controller in
// random order. The result for a Service must not depend on earlier cases.
func TestAllocationDoesNotDependOnEarlierServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPool("a", 0, "192.0.2.0/30", "2001:db8::/126")
		w.createPoolWith("asked", func(s *v1alpha1.VIPPoolSpec) { s.AutoAssign = new(bool) }, "198.51.100.0/30")
		w.createPoolWith("others", func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"elsewhere"} }, "203.0.113.128/30")
		controller, _ := w.start()
		for round := range seeds.Each(t, 100) {
			for _, i := range rand.New(rand.NewPCG(round, 5)).Perm(len(shuffled)) {
				tc := shuffled[i]
				name := fmt.Sprintf("svc-%d-%d", round, i)
				svc := w.create(tc.svc(name))
				if tc.edit != nil {
					w.wantProcessed(name)
					w.edit(name, tc.edit)
				}
				w.eventually(fmt.Sprintf("round %d, %s", round, tc.name), func() string {
					if got := w.ingress(name); got != tc.want {
						return fmt.Sprintf("EXTERNAL-IP %q, want %q (%s)", got, tc.want, w.condition(name))
					}
					return ""
				})
				if tc.says == "" {
					w.wantNoCondition(name)
				} else {
					w.wantCondition(name, tc.says)
				}
				w.deleteService(svc.Name)
				w.wantVIPs("")
				w.eventually("usage of the pools", func() string { // counted after the answer to the deletion
					for name, families := range controller.allocator.Usage() {
						for family, usage := range families {
							if usage.Allocated.Sign() != 0 {
								return fmt.Sprintf("pool %s has %s allocated addresses of %s, want none", name, usage.Allocated, family)
							}
						}
					}
					return ""
				})
			}
		}
	})
}

// wantProcessed waits until the controller reported a result for a Service.
func (w *world) wantProcessed(name string) {
	w.Helper()
	w.eventually("condition of "+name, func() string {
		if w.condition(name) == "" {
			return "none"
		}
		return ""
	})
}

func (w *world) wantNoCondition(name string) {
	w.Helper()
	w.eventually("condition of "+name, func() string { return w.condition(name) })
}
