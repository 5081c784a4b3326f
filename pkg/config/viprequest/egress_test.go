package viprequest

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestEgressAnnotationsGiveDestinations(t *testing.T) {
	for _, tc := range []struct {
		annotations  map[string]string
		want, notice string
	}{
		{annotations: map[string]string{AnnotationEgress: " True\n"}, want: "0.0.0.0/0 ::/0"},
		{annotations: map[string]string{AnnotationEgress: "198.51.100.7/24,\r\n,203.0.113.9"}, want: "198.51.100.0/24 203.0.113.9/32"},
		{annotations: map[string]string{AnnotationEgress: "false", kubeVIPEgress: "true"}},
		{annotations: map[string]string{kubeVIPEgress: "true"}, want: "0.0.0.0/0 ::/0"},
		{annotations: map[string]string{kubeVIPEgressAllowed: "10.0.0.0/8"}},
		{
			annotations: map[string]string{kubeVIPEgress: "true", kubeVIPEgressAllowed: "10.0.0.0/8", kubeVIPEgressDenied: "10.64.0.0/10"},
			want:        "10.0.0.0/10 10.128.0.0/9",
		},
		{annotations: map[string]string{kubeVIPEgress: "true", kubeVIPEgressPorts: "udp:5060"}, notice: "has no equivalent"},
		{annotations: map[string]string{kubeVIPEgress: "true", kubeVIPEgressDenied: "lan"}, notice: `"lan", which is not a CIDR`},
	} {
		svc := service(dualStack(corev1.IPFamilyPolicyRequireDualStack))
		svc.Annotations = tc.annotations
		request, err := Rules{Foreign: true}.Request(svc)
		var got []string
		for _, family := range []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol} {
			if egress := request.Frontends(family)[0].Egress; egress != nil {
				got = append(got, egress.Destinations...)
			}
		}
		notices := strings.Join(request.Notices, "; ")
		if err != nil || strings.Join(got, " ") != tc.want || !strings.Contains(notices, tc.notice) || tc.notice == "" && notices != "" {
			t.Errorf("%v gives %v, notices %q and error %v; want %q and notice %q", tc.annotations, got, notices, err, tc.want, tc.notice)
		}
	}
}

func TestInvalidEgressIsRefusedWithARemedy(t *testing.T) {
	for _, text := range []string{"always", "10.0.0.0/33", "::ffff:10.0.0.1", strings.Repeat("10.0.0.1,", 257)} {
		_, err := Rules{}.Request(service(annotate(AnnotationEgress, text)))
		if err == nil || !strings.Contains(err.Error(), AnnotationEgress) || !strings.Contains(err.Error(), ". Use ") {
			t.Errorf("%.30q gives error %v, want the annotation's name and a remedy", text, err)
		}
	}
}
