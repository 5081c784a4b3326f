package reason

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// The scripts in e2e/scripts have the verdicts on what today's speakers write.

func TestDetailsStayInTheirPart(t *testing.T) {
	found := NoPod.For(" 100%s\x00\x00", "app=web")
	if found.Sentence() != "no backend is ready 100%s\x00\x00" || !strings.HasPrefix(found.Remedy(), `start pods with spec.selector "app=web"`) {
		t.Errorf("the sentence is %q, and the remedy %q", found.Sentence(), found.Remedy())
	}
}

func TestAReasonOfANewerSpeakerKeepsItsCodeAndMessage(t *testing.T) {
	vip := &v1alpha1.VIP{Status: v1alpha1.VIPStatus{Conditions: []metav1.Condition{
		{Type: v1alpha1.VIPHeld, Status: metav1.ConditionFalse, Reason: "Unheard", Message: "the cause: the remedy"},
	}}}
	found := Judge(vip, nil)
	if text := found.About("192.0.2.1"); found.Reason.Code != "Unheard" || text != "192.0.2.1 does not answer: the cause: the remedy" {
		t.Errorf("the verdict is %s: %s", found.Reason.Code, text)
	}
}

func TestEachServiceOfAnAddressHasItsOwnVerdict(t *testing.T) {
	vip := &v1alpha1.VIP{Status: v1alpha1.VIPStatus{Node: "n1", Backends: "1/2", Unserved: "shop/dns 53/UDP 53/TCP,shop/web-2"}}
	for name, want := range map[string]*Reason{"web": nil, "web-2": NoBackend, "dns": NoTargetPort} {
		service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}}
		if found := Judge(vip, service); found.Reason != want {
			t.Errorf("%s: %q, want %v", name, found, want)
		}
	}
	if found := Judge(vip, nil); found.Found() {
		t.Errorf("the address has a ready backend, and the verdict %q", found)
	}
}
