package reason

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// The scripts in e2e/scripts test Judge with the statuses that current speakers write.

func TestDetailsStayInTheirPart(t *testing.T) {
	found := NoPod.For(" 100%s\x00\x00", "app=web")
	if found.Sentence() != "the Service has no endpoints 100%s\x00\x00" || !strings.Contains(found.Remedy(), "app=web") {
		t.Errorf("the sentence is %q, and the remedy %q", found.Sentence(), found.Remedy())
	}
}

func TestAReasonOfANewerSpeakerKeepsItsCodeAndMessage(t *testing.T) {
	vip := &v1alpha1.VIP{Status: v1alpha1.VIPStatus{Conditions: []metav1.Condition{
		{Type: v1alpha1.VIPHeld, Status: metav1.ConditionFalse, Reason: "Unheard", Message: "the cause: the remedy"},
	}}}
	found := Judge(vip, nil)
	if text := found.About("192.0.2.1"); found.Reason.Code != "Unheard" || text != "192.0.2.1 is unreachable. The cause: the remedy." {
		t.Errorf("the verdict is %s: %s", found.Reason.Code, text)
	}
}

func TestEachServiceOfAnAddressHasItsOwnVerdict(t *testing.T) {
	vip := &v1alpha1.VIP{Status: v1alpha1.VIPStatus{Node: "n1", Backends: "1/2", Unserved: "shop/dns 53/UDP 53/TCP,shop/web-2"}}
	for name, want := range map[string]*Reason{"web": nil, "web-2": NoBackend, "dns": NoTargetPort} {
		service := &corev1.Service{Namespace: "shop", Name: name}
		if found := Judge(vip, service); found.Reason != want {
			t.Errorf("%s: %q, want %v", name, found, want)
		}
	}
	if found := Judge(vip, nil); found.Found() {
		t.Errorf("the address has a ready backend, and the verdict %q", found)
	}
}

func TestTheRemedyDependsOnTheNumberOfEndpoints(t *testing.T) {
	service := &corev1.Service{
		Namespace: "shop", Name: "web", Spec: corev1.ServiceSpec{Selector: map[string]string{"app": "web"}},
	}
	other := v1alpha1.Frontend{Service: v1alpha1.ServiceReference{Namespace: "shop", Name: "dns"}}
	for _, test := range []struct {
		backends  string
		frontends []v1alpha1.Frontend
		want      Finding
	}{
		{"0/0", []v1alpha1.Frontend{*web}, NoPod.For("", "app=web")},
		{"0/6", []v1alpha1.Frontend{*web, *web}, NoneReady.For("", "app=web")},
		{"2/5", []v1alpha1.Frontend{*web, other}, NoReadyPod.For("", "app=web")},
	} {
		vip := &v1alpha1.VIP{Status: v1alpha1.VIPStatus{Node: "n1", Backends: test.backends, Unserved: "shop/web"}}
		vip.Spec.Frontends = test.frontends
		if got := Judge(vip, service); got != test.want {
			t.Errorf("%s: got %q, want %q", test.backends, got, test.want)
		}
	}
}

func TestSentencesChangeNoIdentifierAndNoCommand(t *testing.T) {
	for want, parts := range map[string][]string{
		"":                                      {"", ""},
		"It fails. spec.addresses is wrong.":    {"it fails", "", "spec.addresses is wrong."},
		"kubelet fails. n1 is down. Repair it.": {"kubelet fails", "n1 is down. repair it"},
		"Did you mean lan? It waits.":           {"did you mean lan?", "it waits"},
		"To see why, run: kubectl get vips":     {"to see why, run: kubectl get vips"},
	} {
		if got := Sentences(parts...); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTheRemedyOfAConditionCanBeSetApart(t *testing.T) {
	for _, written := range []Finding{
		OutsideSubnets.For("192.0.2.0/24", "lan"), Taken.For("192.0.2.1", "a host"), NoSession.For(), NoSpeaker.For(), Unselected.For("lan"),
		Excluded.For("a label"), NoIPVS.For(), NoRelay.For(), NodeAddress.For("192.0.2.1", "a gateway"), NoPodThere.For("shop/web"),
	} {
		read := written.Reason.As(Sentences(written.String())).WithRemedyApart()
		if read.Sentence() != capitalize(written.Sentence()) || read.Remedy() != capitalize(written.Remedy()) {
			t.Errorf("%s: the cause is %q, and the remedy %q", written.Code(), read.Sentence(), read.Remedy())
		}
	}
}
