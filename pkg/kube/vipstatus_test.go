package kube

import (
	"encoding/json"
	"slices"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clienttesting "k8s.io/client-go/testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/generated/clientset/versioned/fake"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// The speaker writes the status from a stale copy of the VIP, which does not have the controller's latest conditions.
func TestStatusUpdateKeepsNewerConditions(t *testing.T) {
	mapped := func(status metav1.ConditionStatus) []metav1.Condition {
		return []metav1.Condition{{Type: v1alpha1.VIPMapped, Status: status, Reason: "Test"}}
	}
	seen := &v1alpha1.VIP{
		Name: "192.0.2.1", UID: "u", ResourceVersion: "1",
	}
	seen.Status.Conditions = mapped(metav1.ConditionFalse)
	newer := seen.DeepCopy()
	newer.ResourceVersion, newer.Status.Conditions = "2", mapped(metav1.ConditionTrue)

	client := fake.NewSimpleClientset(newer)
	var written v1alpha1.VIP
	client.PrependReactor("patch", "vips",
		func(action clienttesting.Action) (bool, runtime.Object, error) {
			var asked v1alpha1.VIP
			if err := json.Unmarshal(action.(clienttesting.PatchAction).GetPatch(), &asked); err !=
				nil {
				t.Fatal(err)
			}
			if asked.ResourceVersion != newer.ResourceVersion {
				return true, nil, apierrors.NewConflict(schema.GroupResource{Resource: "vips"},
					newer.Name, nil)
			}
			written = asked
			return true, newer, nil
		})
	report := VIPReport{
		Node: "n1", Interface: "eth0", Reason: v1alpha1.VIPReasonAnnounced,
		Message: "node n1 announces it",
	}
	if err := WriteVIPStatus(t.Context(), client, seen, report); err != nil {
		t.Fatal(err)
	}
	if written.Status.Node != "n1" || !meta.IsStatusConditionTrue(written.Status.Conditions,
		v1alpha1.VIPHeld) ||
		!meta.IsStatusConditionTrue(written.Status.Conditions, v1alpha1.VIPMapped) {
		t.Errorf("status is %+v", written.Status)
	}

	another := newer.DeepCopy()
	another.UID, another.ResourceVersion = "another", "3"
	if err := client.Tracker().Update(v1alpha1.SchemeGroupVersion.WithResource("vips"), another,
		""); err != nil {
		t.Fatal(err)
	}
	newer.ResourceVersion, written = "3", v1alpha1.VIP{}
	if err := WriteVIPStatus(t.Context(), client, seen, report); err != nil ||
		written.Name != "" || written.Status.Node != "" {
		t.Errorf("after the VIP was replaced: error %v, status %+v", err, written.Status)
	}
}

func TestRemarksAreInTheStatusOnlyWhileTheyApply(t *testing.T) {
	vip := &v1alpha1.VIP{Name: "192.0.2.1"}
	client := fake.NewSimpleClientset(vip)
	for _, remarks := range []reason.ForwardingProblems{{{Service: "default/web", Reason: "New", Message: "a new effect"}}, nil} {
		err := WriteVIPStatus(t.Context(), client, vip, VIPReport{Node: "n1", ForwardingProblems: remarks})
		if err != nil {
			t.Fatal(err)
		}
		vip, err = client.FairleadV1alpha1().VIPs().Get(t.Context(), vip.Name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		has := meta.IsStatusConditionFalse(vip.Status.Conditions, v1alpha1.VIPForwarded)
		if !slices.Equal(reason.ForwardingProblemsOf(vip), remarks) || has != (remarks != nil) || len(vip.Status.ForwardingProblems) != len(remarks) {
			t.Errorf("conditions %+v, want the remarks %q", vip.Status.Conditions, remarks)
		}
	}
}
