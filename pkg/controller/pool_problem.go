package controller

import (
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// worstPoolProblem returns status.problemReason of a pool. The value changes only together with a condition, so it
// causes no extra write. hasIneffectiveSettings cannot be read from the Remarks condition, which is also true for a
// healthy pool that includes node addresses.
func worstPoolProblem(status *v1alpha1.VIPPoolStatus, hasIneffectiveSettings bool) string {
	for _, kind := range []string{v1alpha1.PoolReady, v1alpha1.PoolAnnounceable} {
		if condition := meta.FindStatusCondition(status.Conditions, kind); condition != nil && condition.Status == metav1.ConditionFalse {
			return condition.Reason
		}
	}
	switch {
	case isFamilyExhausted(status.IPv4) || isFamilyExhausted(status.IPv6):
		return v1alpha1.PoolReasonExhausted
	case hasIneffectiveSettings:
		return v1alpha1.PoolReasonRemarks
	}
	return ""
}

// isFamilyExhausted reports whether an IP family has run out of addresses. A pool with a single address is meant to be full.
func isFamilyExhausted(usage *v1alpha1.FamilyUsage) bool {
	return usage != nil && usage.Available == "0" && usage.Capacity != "1"
}
