package controller

import (
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// worstPoolProblemReason returns the most severe problem of a pool, for status.problemReason. The result changes only
// when a condition of the pool changes, so it causes no additional status write.
//
// hasIneffectiveSettings is true if a setting of the pool has no effect. The function cannot derive this from the
// pool's Remarks condition, which is also True for a healthy pool whose range includes node addresses.
func worstPoolProblemReason(status *v1alpha1.VIPPoolStatus, hasIneffectiveSettings bool) string {
	for _, kind := range []string{v1alpha1.PoolReady, v1alpha1.PoolAnnounceable} {
		if condition := meta.FindStatusCondition(status.Conditions, kind); condition != nil && condition.Status == metav1.ConditionFalse {
			return condition.Reason
		}
	}
	switch {
	case isIPFamilyExhausted(status.IPv4) || isIPFamilyExhausted(status.IPv6):
		return v1alpha1.PoolReasonExhausted
	case hasIneffectiveSettings:
		return v1alpha1.PoolReasonRemarks
	}
	return ""
}

// isIPFamilyExhausted reports whether a pool has run out of addresses of one IP family. It is false for a pool with a
// single address, because such a pool is meant to be full.
func isIPFamilyExhausted(usage *v1alpha1.FamilyUsage) bool {
	return usage != nil && usage.Available == "0" && usage.Capacity != "1"
}
