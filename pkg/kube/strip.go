package kube

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

// StripManagedFields removes the managed fields. Only server-side apply needs them, and they are
// about half of a small object.
func StripManagedFields(object any) (any, error) {
	if accessor, err := meta.Accessor(object); err == nil {
		accessor.SetManagedFields(nil)
	}
	return object, nil
}

// stripUnusedFields removes fields that a speaker does not read. Every node has all Nodes, VIPs and
// EndpointSlices in its memory.
func stripUnusedFields(object any) (any, error) {
	switch object := object.(type) {
	case *corev1.Node:
		stripNode(object)
	case *discoveryv1.EndpointSlice:
		stripSlice(object)
	case *v1alpha1.VIP:
		stripVIP(object)
	}
	return StripManagedFields(object)
}

func minimalMeta(of *metav1.ObjectMeta) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Name: of.Name, Namespace: of.Namespace, UID: of.UID, ResourceVersion: of.ResourceVersion, Labels: of.Labels,
	}
}

// managedLabels replaces the labels of every cached VIP that the controller created. All these VIPs can share one map,
// because nothing modifies a cached object.
var managedLabels = map[string]string{v1alpha1.LabelManagedBy: v1alpha1.ManagedBy}

// stripVIP removes the owner references and labels of a VIP to save memory. It keeps only the managed-by label, which
// tells whether the VIP's node selector was copied from its pool or written by a user.
func stripVIP(vip *v1alpha1.VIP) {
	isManaged := vip.Labels[v1alpha1.LabelManagedBy] == v1alpha1.ManagedBy
	vip.Labels, vip.OwnerReferences = nil, nil
	if isManaged {
		vip.Labels = managedLabels
	}
}

func stripNode(node *corev1.Node) {
	var conditions []corev1.NodeCondition
	for _, kind := range []corev1.NodeConditionType{corev1.NodeReady, corev1.NodeNetworkUnavailable} {
		if hasCondition(node, kind) {
			conditions = append(conditions, corev1.NodeCondition{Type: kind, Status: corev1.ConditionTrue})
		}
	}
	if i := slices.IndexFunc(node.Status.Conditions, saysCalicoIsUp); i >= 0 {
		calico := node.Status.Conditions[i]
		calico.Message = ""
		conditions = append(conditions, calico)
	}

	node.ObjectMeta = minimalMeta(&node.ObjectMeta)
	node.Spec = corev1.NodeSpec{Unschedulable: node.Spec.Unschedulable, PodCIDRs: node.Spec.PodCIDRs}
	system := corev1.NodeSystemInfo{BootID: node.Status.NodeInfo.BootID}
	node.Status = corev1.NodeStatus{Conditions: conditions, Addresses: node.Status.Addresses, NodeInfo: system}
}

func stripSlice(slice *discoveryv1.EndpointSlice) {
	slice.ObjectMeta = minimalMeta(&slice.ObjectMeta)
	// Clone the slice to free its spare capacity. The decoder leaves up to half of it unused.
	slice.Endpoints = slices.Clone(slice.Endpoints)
	for i, e := range slice.Endpoints {
		slice.Endpoints[i] = discoveryv1.Endpoint{Addresses: e.Addresses, Conditions: e.Conditions, NodeName: e.NodeName}
		if name := PodName(e); name != "" {
			slice.Endpoints[i].Hostname = &name
		}
	}
}

// PodName returns the name of an endpoint's pod, or "". The speaker's cache drops TargetRef and stores the name in
// Hostname instead, which saves 96 bytes per endpoint.
func PodName(e discoveryv1.Endpoint) string {
	switch {
	case e.TargetRef != nil:
		return printable.Name(e.TargetRef.Name)
	case e.Hostname != nil:
		return *e.Hostname
	}
	return ""
}
