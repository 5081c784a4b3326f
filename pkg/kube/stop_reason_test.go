package kube

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestItsPodSaysWhyASpeakerStops(t *testing.T) {
	now, controls := metav1.Now(), true
	for name, test := range map[string]struct {
		change func(*corev1.Pod)
		want   model.StopReason
	}{
		"the pod stays":             {func(*corev1.Pod) {}, model.StopShutdown},
		"the pod is being deleted":  {func(p *corev1.Pod) { p.DeletionTimestamp = &now }, model.StopReplaced},
		"only the next pod is left": {func(p *corev1.Pod) { p.Status.Phase = corev1.PodPending }, model.StopUnknown},
		"the pod is another's":      {func(p *corev1.Pod) { p.OwnerReferences[0].Name = "other" }, model.StopUnknown},
	} {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "speaker", Namespace: "fairlead"}}
		pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: SpeakerDaemonSet, Controller: &controls}}
		pod.Spec.NodeName, pod.Status.Phase = "n1", corev1.PodRunning
		test.change(pod)
		if got := WhyStopped(t.Context(), fake.NewSimpleClientset(pod), "fairlead", "n1"); got != test.want {
			t.Errorf("%s: reason %d, want %d", name, got, test.want)
		}
	}
}
