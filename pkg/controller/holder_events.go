package controller

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// recordAnnouncingNodeEvents records an event on the Services of a VIP. The event names the node that announces the
// VIP, so that `kubectl describe service` shows the node. If the VIP moved to another node, all its Services get the
// event. If it did not move, only newly added Services do. `old` is the previous version of the VIP, and may be nil.
func (c *Controller) recordAnnouncingNodeEvents(old, vip *v1alpha1.VIP) {
	if old == nil || vip.Status.Node == "" || !c.isLeader.Load() {
		return
	}
	told := map[types.NamespacedName]bool{}
	if old.Status.Node == vip.Status.Node {
		for _, f := range old.Spec.Frontends {
			told[serviceRefKey(f.Service)] = true
		}
	}
	for _, f := range vip.Spec.Frontends {
		key := serviceRefKey(f.Service)
		if told[key] {
			continue
		}
		told[key] = true
		if svc, exists := c.cachedService(key.String()); exists {
			c.config.Recorder.Event(svc, corev1.EventTypeNormal, v1alpha1.VIPReasonAnnounced, describeAnnouncingNode(old.Status.Node, vip))
		}
	}
}

func describeAnnouncingNode(previousNode string, vip *v1alpha1.VIP) string {
	switch node := vip.Status.Node; {
	case node == v1alpha1.BGPNode:
		return vip.Spec.Address + " is announced by BGP"
	case previousNode == "", previousNode == node, previousNode == v1alpha1.BGPNode:
		return fmt.Sprintf("node %s holds %s", node, vip.Spec.Address)
	default:
		return fmt.Sprintf("node %s holds %s, which moved from node %s", node, vip.Spec.Address, previousNode)
	}
}
