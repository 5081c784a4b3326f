package kube

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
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
		pod := &corev1.Pod{Name: "speaker", Namespace: "fairlead"}
		pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: SpeakerDaemonSet, Controller: &controls}}
		pod.Spec.NodeName, pod.Status.Phase = "n1", corev1.PodRunning
		test.change(pod)
		if got := WhyStopped(t.Context(), fake.NewSimpleClientset(pod), "fairlead", "n1"); got != test.want {
			t.Errorf("%s: reason %d, want %d", name, got, test.want)
		}
	}
}

func TestASpeakerKnowsWhetherItsNodeIsDeselected(t *testing.T) {
	avoid := &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: &corev1.NodeSelector{
		NodeSelectorTerms: []corev1.NodeSelectorTerm{{
			MatchExpressions: []corev1.NodeSelectorRequirement{{Key: "edge", Operator: corev1.NodeSelectorOpDoesNotExist}},
		}},
	}}}
	taint := func(key string, effect corev1.TaintEffect) []corev1.Taint {
		return []corev1.Taint{{Key: key, Effect: effect}}
	}
	all := []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
	for name, test := range map[string]struct {
		template corev1.PodSpec
		taints   []corev1.Taint
		deleted  bool
		want     model.StopReason
	}{
		"the selector matches":        {template: corev1.PodSpec{NodeSelector: map[string]string{"edge": "yes"}}, want: model.StopReplaced},
		"the selector does not match": {template: corev1.PodSpec{NodeSelector: map[string]string{"edge": "no"}}, want: model.StopRemoved},
		"the affinity avoids it":      {template: corev1.PodSpec{Affinity: avoid}, want: model.StopRemoved},
		"a taint is not tolerated":    {taints: taint("gpu", corev1.TaintEffectNoExecute), want: model.StopRemoved},
		"a taint is a preference":     {taints: taint("gpu", corev1.TaintEffectPreferNoSchedule), want: model.StopReplaced},
		"the node is cordoned":        {taints: taint(corev1.TaintNodeUnschedulable, corev1.TaintEffectNoSchedule), want: model.StopReplaced},
		"the Node is deleted":         {deleted: true, want: model.StopRemoved},
		"a taint is tolerated": {
			template: corev1.PodSpec{Tolerations: all}, taints: taint("gpu", corev1.TaintEffectNoExecute), want: model.StopReplaced,
		},
	} {
		pod := &corev1.Pod{Name: "speaker", Namespace: "fairlead", DeletionTimestamp: new(metav1.Now())}
		pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: SpeakerDaemonSet, Controller: new(true)}}
		set := &appsv1.DaemonSet{Name: SpeakerDaemonSet, Namespace: "fairlead"}
		set.Spec.Template.Spec = test.template
		node := &corev1.Node{Name: "n1", Labels: map[string]string{"edge": "yes"}}
		node.Spec.Taints = test.taints
		if test.deleted {
			node.Name = "other"
		}
		if got := WhyStopped(t.Context(), fake.NewSimpleClientset(pod, set, node), "fairlead", "n1"); got != test.want {
			t.Errorf("%s: reason %d, want %d", name, got, test.want)
		}
	}
}
