package viprequest

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestFrontendsGetTheSettingsOfTheirService(t *testing.T) {
	affinity := func(seconds int32) func(*corev1.Service) {
		return func(svc *corev1.Service) {
			svc.Spec.SessionAffinity = corev1.ServiceAffinityClientIP
			svc.Spec.SessionAffinityConfig = &corev1.SessionAffinityConfig{
				ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: &seconds}}
		}
	}
	local := func(svc *corev1.Service) {
		svc.Spec.ExternalTrafficPolicy, svc.Spec.HealthCheckNodePort = corev1.ServiceExternalTrafficPolicyLocal, 32000
	}
	for name, tc := range map[string]struct {
		change []func(*corev1.Service)
		want   v1alpha1.Frontend
	}{
		"no settings": {},
		"scheduler": {[]func(*corev1.Service){annotate(AnnotationScheduler, "WLC")},
			v1alpha1.Frontend{Scheduler: "wlc"}},
		"forwarding": {[]func(*corev1.Service){annotate(AnnotationForwarding, "tunnel")},
			v1alpha1.Frontend{Forwarding: v1alpha1.ForwardTunnel}},
		"backend kind": {[]func(*corev1.Service){annotate(AnnotationBackend, "nodeport")},
			v1alpha1.Frontend{Backends: &v1alpha1.Backends{Kind: v1alpha1.BackendNodePort}}},
		"session affinity": {[]func(*corev1.Service){affinity(600)},
			v1alpha1.Frontend{AffinitySeconds: 600}},
		"session affinity with the default timeout": {[]func(*corev1.Service){
			func(svc *corev1.Service) { svc.Spec.SessionAffinity = "ClientIP" }},
			v1alpha1.Frontend{AffinitySeconds: 10800}},
		"health check": {
			[]func(*corev1.Service){
				annotate(AnnotationHealthCheck,
					`{type: HTTP, path: "/healthz?a=1&b=2", expectedCodes: ["200", 404], intervalSeconds: 10}`)},
			v1alpha1.Frontend{HealthCheck: &v1alpha1.HealthCheck{Type: v1alpha1.CheckHTTP,
				Path:          "/healthz?a=1&b=2",
				ExpectedCodes: []v1alpha1.StatusCodes{"200", "404"}, IntervalSeconds: 10}},
		},
		"health check in JSON": {
			[]func(*corev1.Service){
				annotate(AnnotationHealthCheck,
					`{"type":"GRPC","grpcService":"shop","rise":1,"removeAfterSeconds":0}`)},
			v1alpha1.Frontend{HealthCheck: &v1alpha1.HealthCheck{Type: v1alpha1.CheckGRPC,
				GRPCService: "shop", Rise: 1, RemoveAfterSeconds: new(int32)}},
		},
		"traffic policy Local": {[]func(*corev1.Service){local},
			v1alpha1.Frontend{ExternalTrafficPolicy: "Local", HealthCheckNodePort: 32000}},
		"port of nodes selected by label": {
			[]func(*corev1.Service){annotate(AnnotationBackend, "Nodes"),
				annotate(AnnotationBackendPort, "8080"), annotate(AnnotationBackendNodes,
					"role=ingress")},
			v1alpha1.Frontend{Backends: &v1alpha1.Backends{
				Kind: v1alpha1.BackendNodes, Port: 8080, NodeSelector: &metav1.LabelSelector{
					MatchLabels:      map[string]string{"role": "ingress"},
					MatchExpressions: []metav1.LabelSelectorRequirement{},
				},
			}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			svc := service(tc.change...)
			tc.want.Port, tc.want.Protocol = 80, corev1.ProtocolTCP
			tc.want.Service = v1alpha1.ServiceReference{Namespace: "default", Name: "web",
				UID: "u1"}
			request, err := Rules{}.Request(svc)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff([]v1alpha1.Frontend{tc.want},
				request.Frontends(corev1.IPv4Protocol)); diff != "" {
				t.Errorf("frontends (-want +got):\n%s", diff)
			}
			request = Target{Method: MethodDR}.Request(svc, corev1.IPv4Protocol, "a/b")
			mapped, err := request.Frontends(corev1.IPv4Protocol), request.Err()
			tc.want.Service.UID, tc.want.ConfigMap, tc.want.Forwarding = "", "a/b",
				v1alpha1.ForwardDirect
			if diff := cmp.Diff([]v1alpha1.Frontend{tc.want}, mapped); diff != "" || err != nil {
				t.Errorf("with a ConfigMap: error %v, frontends (-want +got):\n%s", err, diff)
			}
		})
	}
}

func TestInvalidSettingsAreRefused(t *testing.T) {
	for name, tc := range map[string]struct {
		annotations map[string]string
		want        string
	}{
		"unknown scheduler": {map[string]string{AnnotationScheduler: "fastest"},
			`"fastest" is not a valid value. Use one of rr, wrr,`},
		"unknown forwarding": {map[string]string{AnnotationForwarding: "GRE"},
			"one of Masquerade, Direct, Tunnel"},
		"static backends": {map[string]string{AnnotationBackend: "Static"},
			"one of Pods, NodePort, Nodes"},
		"port without backends of kind Nodes": {map[string]string{AnnotationBackendPort: "80"},
			"applies only to backends of kind Nodes"},
		"invalid port": {map[string]string{AnnotationBackend: "Nodes",
			AnnotationBackendPort: "http"}, "a number from 1 to 65535"},
		"node selector for pods": {map[string]string{AnnotationBackend: "Pods",
			AnnotationBackendNodes: "a=b"}, "applies only to backends of kind Nodes or NodePort"},
		"unknown field of a health check": {
			map[string]string{AnnotationHealthCheck: "{type: HTTP, url: /}"},
			`unknown field "url". Use the fields type, path,`},
		"lastResort": {
			map[string]string{
				AnnotationHealthCheck: `{type: TCP, lastResort: ["169.254.169.254:80"]}`},
			"lastResort, which can only be set in a VIPPool"},
		"port of a health check": {
			map[string]string{AnnotationHealthCheck: "{type: HTTP, port: 10255}"},
			"has the field port, which can only be set in a VIPPool"},
		"bodyContains": {
			map[string]string{AnnotationHealthCheck: "{type: HTTP, bodyContains: token}"},
			"set spec.healthCheck.bodyContains"},
		"payload": {map[string]string{AnnotationHealthCheck: "{type: UDP, payload: AAAA}"},
			"set spec.healthCheck.payload"},
		"whenAllFail": {map[string]string{AnnotationHealthCheck: "{whenAllFail: Closed}"},
			"set spec.healthCheck.whenAllFail"},
		"quorum": {map[string]string{AnnotationHealthCheck: "{quorum: 1000}"},
			"set spec.healthCheck.quorum"},
		"too short interval": {
			map[string]string{AnnotationHealthCheck: "{intervalSeconds: 1}"},
			"Use 5 or more"},
		"YAML alias": {map[string]string{AnnotationHealthCheck: "{path: &a /, host: *a}"},
			"has a YAML anchor (&) or alias (*)"},
		"duplicate field": {map[string]string{AnnotationHealthCheck: "{type: TCP, type: HTTP}"},
			"already set in map"},
		"health check without fields": {map[string]string{AnnotationHealthCheck: "http"},
			"the form {type: HTTP, path: /healthz}"},
		"invalid label selector": {map[string]string{AnnotationBackend: "Nodes",
			AnnotationBackendNodes: "a b"}, "is not a label selector"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Rules{}.Request(service(func(svc *corev1.Service) {
				svc.Annotations = tc.annotations
			}))
			if invalid := (*Error)(nil); !errors.As(err, &invalid) ||
				!strings.HasPrefix(invalid.Field, "annotation fairlead.dev/") ||
				!strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %v, want an *Error for an annotation with the text %q", err,
					tc.want)
			}
		})
	}
}

// TestEveryHealthCheckFieldIsListed fails if a new field of v1alpha1.HealthCheck is missing from
// both lists: serviceCheckFields and poolCheckFields.
func TestEveryHealthCheckFieldIsListed(t *testing.T) {
	names := func(of reflect.Type) (names []string) {
		for field := range of.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			names = append(names, name)
		}
		slices.Sort(names)
		return names
	}
	all := slices.Sorted(slices.Values(slices.Concat(serviceCheckFields, poolCheckFields)))
	if diff := cmp.Diff(names(reflect.TypeFor[v1alpha1.HealthCheck]()), all); diff != "" {
		t.Errorf("fields (-v1alpha1.HealthCheck +lists):\n%s", diff)
	}
	if diff := cmp.Diff(names(reflect.TypeFor[serviceCheck]()),
		slices.Sorted(slices.Values(serviceCheckFields))); diff != "" {
		t.Errorf("fields of a Service (-serviceCheck +list):\n%s", diff)
	}
}
