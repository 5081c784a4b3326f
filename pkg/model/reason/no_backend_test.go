package reason

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestTheRemedyForOnePortDependsOnItsSettings(t *testing.T) {
	pods := map[string]string{"app": "web"}
	for _, test := range []struct {
		target   intstr.IntOrString
		selector map[string]string
		frontend v1alpha1.Frontend
		want     string
	}{
		{intstr.FromString("htps"), pods, v1alpha1.Frontend{}, `a port named "htps"`},
		{intstr.FromInt32(8443), pods, v1alpha1.Frontend{HealthCheck: &v1alpha1.HealthCheck{}}, "each health check failed"},
		{intstr.FromInt32(8443), nil, v1alpha1.Frontend{}, "add the port to the Service's EndpointSlices"},
		{intstr.FromInt32(8443), nil, v1alpha1.Frontend{
			Backends: &v1alpha1.Backends{Kind: v1alpha1.BackendNodes, NodeSelector: &metav1.LabelSelector{}},
		}, "node selector"},
	} {
		service := &corev1.Service{
			Namespace: "shop", Name: "web",
			Spec: corev1.ServiceSpec{Selector: test.selector, Ports: []corev1.ServicePort{{Port: 443, TargetPort: test.target}}},
		}
		f := test.frontend
		f.Service, f.Port, f.Protocol = v1alpha1.ServiceReference{Namespace: "shop", Name: "web"}, 443, corev1.ProtocolTCP
		vip := &v1alpha1.VIP{Status: v1alpha1.VIPStatus{Node: "n1", Backends: "1/2", Unserved: "shop/web 443/TCP"}}
		vip.Spec.Frontends = []v1alpha1.Frontend{f}
		if got := Judge(vip, service).Remedy(); !strings.Contains(got, test.want) {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestAServiceWithoutLocalPodsLearnsNothingAboutOtherTenants(t *testing.T) {
	service := &corev1.Service{Namespace: "shop", Name: "web"}
	for namespace, isQuoted := range map[string]bool{"shop": true, "bank": false} {
		vip := &v1alpha1.VIP{Status: v1alpha1.VIPStatus{Conditions: []metav1.Condition{
			{Type: v1alpha1.VIPHeld, Status: metav1.ConditionFalse, Reason: NoLocalPod.Code, Message: NoPodThere.For(namespace + "/db").String()},
		}}}
		vip.Spec.Frontends = []v1alpha1.Frontend{{Service: v1alpha1.ServiceReference{Namespace: namespace, Name: "db"}}}
		if got := Judge(vip, service).String(); strings.Contains(got, "/db") != isQuoted {
			t.Errorf("the other Service is in namespace %s, and the message is %q", namespace, got)
		}
	}
}

func TestAServiceWithoutASelectorIsNotToldToCreateWhatMayExist(t *testing.T) {
	service := &corev1.Service{Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Name: "http", Port: 80}}}}
	got := withoutEndpoints(&v1alpha1.VIP{}, service, 1).Remedy()
	if strings.Contains(got, "create") || !strings.Contains(got, `("http" TCP)`) {
		t.Errorf("the remedy is %q", got)
	}
}

func TestRemediesOnHostsDoNotMentionPools(t *testing.T) {
	for _, r := range []*Reason{GatewayUnreachable, NoGatewayAnywhere, NoIPVS, NoMaglev, NoCommonLink} {
		if got := OnHosts.Choose(r.Sentence + r.Remedy); strings.Contains(strings.ToLower(got), "pool") {
			t.Errorf("%s: %s", r.Code, got)
		}
	}
}
