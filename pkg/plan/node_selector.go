package plan

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// selectorExclusionReason finds why spec.nodeSelector of a VIP excludes a node.
func selectorExclusionReason(vip *v1alpha1.VIP, node *NodeInfo) reason.Finding {
	if vip.Spec.NodeSelector == nil {
		return reason.Finding{}
	}
	parsed, err := metav1.LabelSelectorAsSelector(vip.Spec.NodeSelector)
	switch own := hasUserDefinedSelector(vip); {
	case err == nil && parsed.Matches(labels.Set(node.Labels)):
		return reason.Finding{}
	case err == nil && own:
		return reason.UnselectedByVIP.For()
	case err == nil:
		return reason.Unselected.For(vip.Spec.Pool)
	case !own:
		return reason.BadSelector.For(vip.Spec.Pool, err)
	case node.Name == holderKeptForInvalidSelector(vip):
		return reason.Finding{}
	}
	return reason.BadVIPSelector.For(err)
}

// hasUserDefinedSelector reports whether a user created the VIP object and it has a node selector, which the pool does not overwrite.
// A VIP without a UID is not a stored object: it stands for a pool, or for an entry of lb.yaml.
func hasUserDefinedSelector(vip *v1alpha1.VIP) bool {
	return vip.Spec.NodeSelector != nil && vip.UID != "" && vip.Labels[v1alpha1.LabelManagedBy] != v1alpha1.ManagedBy
}

// holderKeptForInvalidSelector returns the holder of a VIP whose own selector is invalid, and otherwise "". The holder is the only stored result
// of the earlier selector, so it is the only candidate until the selector is corrected.
func holderKeptForInvalidSelector(vip *v1alpha1.VIP) string {
	if !hasUserDefinedSelector(vip) {
		return ""
	}
	if _, err := metav1.LabelSelectorAsSelector(vip.Spec.NodeSelector); err == nil {
		return ""
	}
	return vip.Status.Node
}
