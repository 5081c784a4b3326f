package explain

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestAnAddressWithOpenPortsNeedsNoBackend(t *testing.T) {
	facts := testFacts()
	vip := facts.VIPs[0]
	vip.Spec.Frontends = nil
	vip.Spec.Owners = []v1alpha1.Owner{{Kind: v1alpha1.OwnerConfigMap, Name: "vips", OpenPorts: true}}
	vip.Status.Backends = "0/0"
	if got := New(facts).ExplainFor(vip, nil); !got.Healthy || !strings.Contains(got.Summary, "the node's own ports") {
		t.Errorf("healthy=%t: %s", got.Healthy, got.Summary)
	}
}

func TestAServiceWithoutUsableEndpointsLearnsTheCause(t *testing.T) {
	unserved := func(facts *Facts) { facts.VIPs[0].Status.Unserved = "shop/web" }
	vacant := func(facts *Facts) {
		clear(facts.HolderLeases)
		facts.VIPs[0].Status = v1alpha1.VIPStatus{Conditions: []metav1.Condition{
			{Type: v1alpha1.VIPHeld, Status: metav1.ConditionFalse, Reason: v1alpha1.VIPReasonNoLocalPod},
		}}
	}
	web := map[string]string{"app": "web"}
	for _, test := range []struct {
		change   func(*Facts)
		selector map[string]string
		family   corev1.IPFamily
		want     string
	}{
		{unserved, web, corev1.IPv6Protocol, "spec.ipFamilies does not include IPv4"},
		{unserved, web, corev1.IPv4Protocol, "app=web"},
		{unserved, nil, corev1.IPv6Protocol, "Set conditions.ready to true"},
		{func(f *Facts) { unserved(f); f.VIPs[0].Status.Backends = "0/0" }, nil, corev1.IPv6Protocol, "kubectl fairlead test shop/web"},
		{vacant, nil, corev1.IPv4Protocol, "no ready endpoint has the nodeName"},
		{vacant, web, corev1.IPv4Protocol, "no ready pod on a node"},
	} {
		facts := testFacts()
		test.change(&facts)
		service := &corev1.Service{
			Namespace: "shop", Name: "web",
			Spec: corev1.ServiceSpec{Type: corev1.ServiceTypeNodePort, Selector: test.selector, IPFamilies: []corev1.IPFamily{test.family}},
		}
		if got := New(facts).ExplainFor(facts.VIPs[0], service).Summary; !strings.Contains(got, test.want) {
			t.Errorf("the summary is %q, want %q", got, test.want)
		}
	}
}
