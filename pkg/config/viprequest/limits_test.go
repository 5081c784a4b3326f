package viprequest

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
)

// TestHostileServicesTakeLittleMemory reads Services that a malicious tenant could write. Without
// limits the Services would need gigabytes of memory.
func TestHostileServicesTakeLittleMemory(t *testing.T) {
	ports := func(count int) func(*corev1.Service) {
		return func(svc *corev1.Service) {
			svc.Spec.Ports = nil
			for i := range count {
				svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Port: int32(i + 1)})
			}
		}
	}
	ranges := func(svc *corev1.Service) {
		for i := range 20_000 {
			svc.Spec.LoadBalancerSourceRanges = append(svc.Spec.LoadBalancerSourceRanges,
				fmt.Sprintf("10.%d.%d.0/24", i/256, i%256))
		}
	}
	bomb := "host: &a " + strings.Repeat("x", 20_000) + "\nlastResort: [" +
		strings.Repeat("*a,", 5_000) + "]"
	for name, tc := range map[string]struct {
		svc  *corev1.Service
		want string // empty if the Service is valid
	}{
		"35 kB of YAML that expand to 100 MB": {service(annotate(AnnotationHealthCheck, bomb)),
			"(35024 bytes). Shorten it to at most 4096"},
		"4 kB of YAML that expand to 1 MB": {service(annotate(AnnotationHealthCheck,
			"host: &a "+strings.Repeat("x", 2_000)+"\nx: ["+strings.Repeat("*a,", 600)+"]")),
			"has a YAML anchor"},
		"namespaces for thousands of ports": {service(ports(20_000),
			annotate(AnnotationShareKey, "k"),
			annotate(AnnotationShareNamespaces, strings.Repeat("a,", 100_000))),
			"at most 4096"},
		"ranges for thousands of ports": {service(ports(5_000), ranges),
			`"20000 ranges" are too many for 5000 ports`},
		"a check for thousands of ports": {service(ports(20_000), annotate(AnnotationHealthCheck,
			"{type: HTTP, host: "+strings.Repeat("x", 4_000)+"}")),
			"20000 ports in spec.ports need 86"},
		"a selector of 8,000 labels": {service(ports(100), annotate(AnnotationShareKey, "k"), func(svc *corev1.Service) {
			svc.Spec.ExternalTrafficPolicy, svc.Spec.Selector = corev1.ServiceExternalTrafficPolicyLocal, map[string]string{}
			for i := range 8_000 {
				svc.Spec.Selector[fmt.Sprintf("label-%d", i)] = strings.Repeat("x", 63)
			}
		}), "total 582891 bytes. Shorten them to at most 32768"},
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			request, err := Rules{Foreign: true}.Request(tc.svc)
			if err == nil {
				request.Frontends(corev1.IPv4Protocol)
			}
			runtime.ReadMemStats(&after)
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(),
				tc.want) {
				t.Errorf("error %.300v, want %q", err, tc.want)
			}
			if took := after.TotalAlloc - before.TotalAlloc; took > 10<<20 {
				t.Errorf("reading the Service allocated %d MiB", took>>20)
			}
			if err != nil && len(err.Error()) > 1_000 {
				t.Errorf("the error has %d bytes", len(err.Error()))
			}
		})
	}
}

// client-go transforms the objects of a streamed list twice.
func TestTrimmingTwiceChangesNothing(t *testing.T) {
	svc := service()
	for i := range 5000 {
		svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Port: int32(1000 + i)})
	}
	Trim(svc)
	once := svc.DeepCopy()
	Trim(svc)
	if diff := cmp.Diff(once, svc); diff != "" || checkSize(svc) == nil {
		t.Errorf("the size error is %v, and the second call changed:\n%s", checkSize(svc), diff)
	}
	if len(content.IsLabelKey(annotationRefused)) == 0 {
		t.Errorf("a user can set the annotation %q, and so keep a Service from being trimmed", annotationRefused)
	}
}
