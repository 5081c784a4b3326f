package controller

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestWorstProblemOfAPool(t *testing.T) {
	type status = v1alpha1.VIPPoolStatus
	ready := metav1.Condition{Type: v1alpha1.PoolReady, Status: metav1.ConditionTrue, Reason: v1alpha1.PoolReasonReady}
	invalid := metav1.Condition{Type: v1alpha1.PoolReady, Status: metav1.ConditionFalse, Reason: v1alpha1.PoolReasonInvalid}
	noNode := metav1.Condition{Type: v1alpha1.PoolAnnounceable, Status: metav1.ConditionFalse, Reason: v1alpha1.VIPReasonNoCandidate}
	remarks := metav1.Condition{Type: v1alpha1.PoolRemarks, Status: metav1.ConditionTrue, Reason: v1alpha1.PoolReasonRemarks}
	free, full := &v1alpha1.FamilyUsage{Capacity: "2", Available: "1"}, &v1alpha1.FamilyUsage{Capacity: "2", Available: "0"}
	single := &v1alpha1.FamilyUsage{Capacity: "1", Available: "0"}
	for name, test := range map[string]struct {
		status      status
		ineffective bool
		want        string
	}{
		"healthy":                   {status{IPv4: free, Conditions: []metav1.Condition{ready}}, false, ""},
		"it includes a node":        {status{IPv4: free, Conditions: []metav1.Condition{ready, remarks}}, false, ""},
		"its only address is used":  {status{IPv4: single, Conditions: []metav1.Condition{ready, remarks}}, false, ""},
		"a setting has no effect":   {status{IPv4: free, Conditions: []metav1.Condition{ready, remarks}}, true, "HasRemarks"},
		"one family is full":        {status{IPv4: free, IPv6: full, Conditions: []metav1.Condition{ready}}, true, "Exhausted"},
		"full and without a node":   {status{IPv4: full, Conditions: []metav1.Condition{ready, noNode}}, false, "NoCandidate"},
		"invalid and without nodes": {status{Conditions: []metav1.Condition{noNode, invalid}}, false, "Invalid"},
	} {
		if got := worstPoolProblemReason(&test.status, test.ineffective); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
