package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	k8stesting "k8s.io/client-go/testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

type serviceEdit = func(*corev1.Service)

// validService sets every value for which serviceTypos has a typo.
func validService(svc *corev1.Service) {
	tcpPorts(80, 443)(svc)
	withSourceRanges("203.0.113.0/24", "2001:db8:1::/48")(svc)
	svc.Annotations = map[string]string{
		viprequest.AnnotationScheduler: "rr", viprequest.AnnotationForwarding: "Masquerade",
		viprequest.AnnotationBackend: "Pods", viprequest.AnnotationHealthCheck: "{type: HTTP, path: /healthz}",
		viprequest.AnnotationProxyProtocol: "v2:80", viprequest.AnnotationShareKey: "key",
		viprequest.AnnotationEgress: "true",
	}
}

// serviceTypo is an invalid value of validService.
type serviceTypo struct {
	edit serviceEdit
	// says is a part of the message.
	says string
	// ofPorts says that the value applies to each port, and also to a mapped Service.
	ofPorts bool
}

var serviceTypos = map[string]serviceTypo{
	"addresses":      {annotated(viprequest.AnnotationAddresses, "192.0.2.x"), "192.0.2.x", false},
	"egress":         {annotated(viprequest.AnnotationEgress, "yes"), `"yes"`, false},
	"port-ranges":    {annotated(viprequest.AnnotationPortRanges, "20-10"), "20-10", false},
	"scheduler":      {annotated(viprequest.AnnotationScheduler, "round-robin"), "round-robin", true},
	"forwarding":     {annotated(viprequest.AnnotationForwarding, "NAT"), `"NAT"`, true},
	"backend":        {annotated(viprequest.AnnotationBackend, "Pod"), `"Pod"`, true},
	"proxy-protocol": {annotated(viprequest.AnnotationProxyProtocol, "v3"), `"v3"`, true},
	"health-check":   {annotated(viprequest.AnnotationHealthCheck, "{typ: HTTP}"), `"typ"`, true},
	"status codes":   {annotated(viprequest.AnnotationHealthCheck, "{type: HTTP, expectedCodes: [299-200]}"), "299-200", true},
	"rejected check": {annotated(viprequest.AnnotationHealthCheck, "{type: http}"), `Unsupported value: "http"`, true},
	"a long value":   {annotated(viprequest.AnnotationShareKey, strings.Repeat("x", 5000)), "is too long", true},
	"source ranges":  {withSourceRanges("203.0.113.0/24", "10.0.0.0/33", "2001:db8:1::/48"), "10.0.0.0/33", true},
}

// rejectUnknownChecks gives the fake API server the validation of healthCheck.type in VIP objects.
func (w *world) rejectUnknownChecks() {
	w.fairlead.PrependReactor("*", "vips", func(action k8stesting.Action) (bool, runtime.Object, error) {
		write, isWrite := action.(k8stesting.UpdateAction)
		if !isWrite {
			return false, nil, nil
		}
		vip := write.GetObject().(*v1alpha1.VIP)
		for i, f := range vip.Spec.Frontends {
			if check := f.HealthCheck; check != nil && string(check.Type) != strings.ToUpper(string(check.Type)) {
				path := field.NewPath("spec", "frontends").Index(i).Child("healthCheck", "type")
				return true, nil, apierrors.NewInvalid(v1alpha1.SchemeGroupVersion.WithKind("VIP").GroupKind(), vip.Name,
					field.ErrorList{field.NotSupported(path, check.Type, []string{"HTTP"})})
			}
		}
		return false, nil, nil
	})
}

// forEachServiceTypo runs a test with the Service "web". It has two addresses of the pool "lan", and a mapped one.
func forEachServiceTypo(t *testing.T, test func(w *invalidWorld, name string, typo serviceTypo)) {
	for name, typo := range serviceTypos {
		withAndWithoutRestarts(t, name, func(w *invalidWorld) {
			w.createPoolWith("lan", func(s *v1alpha1.VIPPoolSpec) {
				s.AllowEgress, s.Reclaim = true, v1alpha1.ReclaimReassign
			}, "192.0.2.0/28", "2001:db8::/64")
			w.create(service("web", "IPv4 IPv6", validService))
			w.setConfigMap("203.0.113.5", "default/web")
			w.wantPorts(80, 443)
			w.waitUntilIdle()
			test(w, name, typo)
		})
	}
}

// wantPorts waits until the Service of forEachServiceTypo has the same ports on all its addresses.
func (w *world) wantPorts(numbers ...int32) {
	w.Helper()
	var ports []string
	for _, number := range numbers {
		ports = append(ports, fmt.Sprint("web:", number))
	}
	w.wantMapped(fmt.Sprintf("192.0.2.0=%[1]s 2001:db8::=%[1]s 203.0.113.5=%[1]s", strings.Join(ports, "+")))
}

func TestAnInvalidServiceValueChangesNoVIP(t *testing.T) {
	forEachServiceTypo(t, func(w *invalidWorld, _ string, typo serviceTypo) {
		before := w.specs()
		w.edit("web", typo.edit)
		w.wantCondition("web", "False AllocationFailed", typo.says, "keeps 192.0.2.0, 2001:db8::")
		if typo.ofPorts {
			w.wantEvent(ReasonBadEntry, `key "203.0.113.5"`, typo.says)
		}
		w.settle()
		w.wantSpecs(before)
		w.wantIngress("web", "192.0.2.0,2001:db8::")
	})
}

// The result must be the same as that of the same edits in a valid Service.
func TestOtherEditsApplyWhileAServiceValueIsInvalid(t *testing.T) {
	edits := map[string]serviceEdit{
		"ports":          func(svc *corev1.Service) { svc.Spec.Ports = svc.Spec.Ports[:1] },
		"affinity":       func(svc *corev1.Service) { svc.Spec.SessionAffinity = corev1.ServiceAffinityClientIP },
		"source ranges":  withSourceRanges("203.0.113.0/25"),
		"egress":         annotated(viprequest.AnnotationEgress, "false"),
		"scheduler":      annotated(viprequest.AnnotationScheduler, "lc"),
		"proxy-protocol": annotated(viprequest.AnnotationProxyProtocol, "v1"),
	}
	forEachServiceTypo(t, func(w *invalidWorld, name string, typo serviceTypo) {
		otherEdits := func(svc *corev1.Service) {
			for value, edit := range edits {
				if value != name {
					edit(svc)
				}
			}
		}
		w.edit("web", typo.edit)
		w.settle()
		w.edit("web", otherEdits)
		w.settle()
		w.wantPorts(80)
		whileInvalid := w.specs()
		w.edit("web", func(svc *corev1.Service) {
			validService(svc)
			otherEdits(svc)
		})
		w.wantCondition("web", "True")
		w.wantSpecs(whileInvalid)
	})
}

func TestANewPortWaitsOnlyForTheServiceValuesThatItUses(t *testing.T) {
	forEachServiceTypo(t, func(w *invalidWorld, _ string, typo serviceTypo) {
		w.edit("web", typo.edit)
		w.settle()
		w.edit("web", tcpPorts(80, 443, 8080))
		w.settle()
		if typo.ofPorts {
			w.wantPorts(80, 443)
		} else {
			w.wantPorts(80, 443, 8080)
		}
	})
}

func TestAServiceKeepsItsAddressesWhileAllItsPortsWait(t *testing.T) {
	forEachServiceTypo(t, func(w *invalidWorld, _ string, typo serviceTypo) {
		w.edit("web", func(svc *corev1.Service) {
			tcpPorts(8080)(svc)
			annotated(viprequest.AnnotationProxyProtocol, "v2")(svc)
			typo.edit(svc)
		})
		w.settle()
		w.wantIngress("web", "192.0.2.0,2001:db8::")
		for _, vip := range w.vips() {
			for _, f := range vip.Spec.Frontends {
				if !viprequest.IsClosed(f) && (typo.ofPorts || f.Port != 8080) {
					w.Errorf("port %d of %s is open", f.Port, vip.Name)
				}
			}
		}
		w.edit("web", validService)
		w.wantCondition("web", "True")
		w.wantPorts(80, 443)
	})
}

func TestANewAddressWaitsForAnInvalidServiceValue(t *testing.T) {
	forEachServiceTypo(t, func(w *invalidWorld, _ string, typo serviceTypo) {
		w.create(service("new", "IPv4", validService, typo.edit))
		w.wantCondition("new", "False AllocationFailed", typo.says)
		w.edit("web", func(svc *corev1.Service) {
			typo.edit(svc)
			svc.Spec.IPFamilies = svc.Spec.IPFamilies[:1]
		})
		w.wantIngress("web", "192.0.2.0")
		w.edit("web", func(svc *corev1.Service) { svc.Spec.IPFamilies = append(svc.Spec.IPFamilies, corev1.IPv6Protocol) })
		w.settle()
		w.wantMapped("192.0.2.0=web:80+web:443 203.0.113.5=web:80+web:443")
	})
}

func TestThePoolRevokesPermissionsOfAnInvalidService(t *testing.T) {
	forEachServiceTypo(t, func(w *invalidWorld, _ string, typo serviceTypo) {
		w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) { s.ServiceBackends = []v1alpha1.BackendKind{v1alpha1.BackendNodes} })
		w.edit("web", annotated(viprequest.AnnotationBackend, "Nodes"))
		w.waitUntilIdle()
		w.edit("web", typo.edit)
		w.settle()
		if f := w.vips()[0].Spec.Frontends[0]; f.Backends == nil {
			w.Fatalf("the Service has lost its backends: %+v", f)
		}
		w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) { s.ServiceBackends, s.AllowEgress = nil, false })
		w.settle()
		if f := w.vips()[0].Spec.Frontends[0]; f.Backends != nil || f.Egress != nil {
			w.Errorf("the Service has kept a permission: %+v", f)
		}
		w.createPool("other", 0, "198.51.100.0/28")
		w.editPool("lan", func(s *v1alpha1.VIPPoolSpec) { s.Namespaces = []string{"shop"} })
		w.settle()
		w.wantIngress("web", "198.51.100.0,2001:db8::")
	})
}

func TestAboveALimitAListClosesAndDoesNotGrow(t *testing.T) {
	for name, test := range map[string]struct {
		edit   serviceEdit
		ports  []int32
		ranges []string
	}{
		"a new port waits":          {tcpPorts(80, 443, 8080), []int32{80, 443}, []string{"10.1.0.0/16", "10.3.0.0/16"}},
		"a removed port closes":     {tcpPorts(80, 8080, 8443), []int32{80}, []string{"10.1.0.0/16", "10.3.0.0/16"}},
		"a new source range waits":  {withSourceRanges("10.1.0.0/16", "10.3.0.0/16", "10.5.0.0/16"), []int32{80, 443}, []string{"10.1.0.0/16", "10.3.0.0/16"}},
		"allowed ranges come first": {withSourceRanges("9.0.0.0/8", "10.1.0.0/16", "10.3.0.0/16"), []int32{80, 443}, []string{"10.1.0.0/16", "10.3.0.0/16"}},
		"a removed range closes":    {withSourceRanges("10.1.0.0/16", "10.5.0.0/16", "10.7.0.0/16"), []int32{80, 443}, []string{"10.1.0.0/16", "10.5.0.0/16"}},
		"a narrowed range applies":  {withSourceRanges("10.1.1.0/24", "10.3.0.0/16", "10.5.0.0/16"), []int32{80, 443}, []string{"10.1.1.0/24", "10.3.0.0/16"}},
		"a split range closes":      {withSourceRanges("10.1.1.0/24", "10.1.3.0/24", "10.1.5.0/24"), []int32{80, 443}, []string{"10.1.1.0/24", "10.1.3.0/24"}},
		"all ranges are replaced":   {withSourceRanges("10.5.0.0/16", "10.7.0.0/16", "10.9.0.0/16"), []int32{80, 443}, []string{"10.5.0.0/16", "10.7.0.0/16"}},
		"ranges apply to too many ports": {func(svc *corev1.Service) {
			tcpPorts(80, 443, 8080)(svc)
			withSourceRanges("10.5.0.0/16")(svc)
		}, []int32{80, 443}, []string{"10.5.0.0/16"}},
	} {
		withAndWithoutRestarts(t, name, func(w *invalidWorld) {
			w.createPoolWith("lan", func(s *v1alpha1.VIPPoolSpec) { s.MaxPorts, s.MaxSourceRanges = 2, 2 }, "192.0.2.0/28")
			w.create(service("web", "IPv4", tcpPorts(80, 443), withSourceRanges("10.1.0.0/16", "10.3.0.0/16")))
			w.wantIngress("web", "192.0.2.0")
			w.setConfigMap("192.0.2.10", "default/web")
			w.wantVIPs("192.0.2.0=web+web 192.0.2.10=web+web")
			w.edit("web", test.edit)
			w.wantCondition("web", "False", `VIPPool "lan" allows only 2`)
			w.settle()
			for _, vip := range w.vips() {
				matches := func(f v1alpha1.Frontend, port int32) bool {
					return f.Port == port && slices.Equal(f.SourceRanges, test.ranges)
				}
				if !slices.EqualFunc(vip.Spec.Frontends, test.ports, matches) {
					w.Errorf("%s has %+v, want the ports %v for %v", vip.Name, vip.Spec.Frontends, test.ports, test.ranges)
				}
			}
		})
	}
}

func TestPortRangesWithAnInvalidValue(t *testing.T) {
	for name, test := range map[string]struct{ ranges, scheduler, want string }{
		"an invalid list keeps its ranges": {"100-150,x", "rr", "80/TCP 100-199/TCP"},
		"a range shrinks":                  {"120-150", "typo", "80/TCP 120-150/TCP"},
		"a range does not grow":            {"90-300,500-600", "typo", "80/TCP 100-199/TCP"},
		"a range is removed":               {"", "typo", "80/TCP"},
		"split ranges stay within a limit": {"100-110,120-130,140-150", "rr", "80/TCP 100-110/TCP"},
	} {
		withAndWithoutRestarts(t, name, func(w *invalidWorld) {
			w.createPoolWith("lan", func(s *v1alpha1.VIPPoolSpec) { s.MaxPorts = 3 }, "192.0.2.0/28")
			w.create(service("web", "IPv4", annotated(viprequest.AnnotationPortRanges, "100-199")))
			w.wantVIPs("192.0.2.0=web+web")
			w.edit("web", func(svc *corev1.Service) {
				svc.Annotations[viprequest.AnnotationPortRanges], svc.Annotations[viprequest.AnnotationScheduler] = test.ranges, test.scheduler
			})
			w.settle()
			var got []string
			for _, f := range w.vips()[0].Spec.Frontends {
				got = append(got, f.Ports())
			}
			if strings.Join(got, " ") != test.want {
				w.Errorf("the ports are %v, want %s", got, test.want)
			}
		})
	}
}

func TestRemovingAnAnnotationAppliesAlthoughAnotherOneNeedsIt(t *testing.T) {
	withAndWithoutRestarts(t, "backend and share-key", func(w *invalidWorld) {
		w.createPoolWith("lan", func(s *v1alpha1.VIPPoolSpec) { s.ServiceBackends = []v1alpha1.BackendKind{v1alpha1.BackendNodes} }, "192.0.2.0/28")
		w.create(service("web", "IPv4", annotated(viprequest.AnnotationBackend, "Nodes"), annotated(viprequest.AnnotationBackendPort, "8081"),
			annotated(viprequest.AnnotationShareKey, "key"), annotated(viprequest.AnnotationShareNamespaces, "*")))
		w.wantCondition("web", "True Allocated")
		w.edit("web", func(svc *corev1.Service) {
			delete(svc.Annotations, viprequest.AnnotationBackend)
			delete(svc.Annotations, viprequest.AnnotationShareKey)
		})
		w.wantCondition("web", "False", viprequest.AnnotationBackendPort, viprequest.AnnotationShareNamespaces)
		w.settle()
		if f := w.vips()[0].Spec.Frontends[0]; f.Backends != nil || f.Share != nil {
			w.Errorf("the frontend is still %+v", f)
		}
	})
}

func TestAServiceThatIsTooLargeKeepsItsPorts(t *testing.T) {
	withAndWithoutRestarts(t, "ports", func(w *invalidWorld) {
		w.createPool("lan", 0, "192.0.2.0/28")
		w.create(service("web", "IPv4", tcpPorts(80, 443), withSourceRanges("203.0.113.0/24")))
		w.wantIngress("web", "192.0.2.0")
		before := w.specs()
		w.edit("web", withPortCount(5000))
		w.wantCondition("web", "False", "split the ports")
		w.settle()
		w.wantSpecs(before)
	})
}
