package collect

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/model"
)

// Subjects returns shell completions for a command argument that names a Service or a VIP address. start is the part of
// the argument that the user has typed so far. Objects that cannot be read are left out.
func (r *Reader) Subjects(ctx context.Context, start string) (names []string) {
	resource, _, qualified := strings.Cut(start, "/")
	add := func(namespace, name string) {
		switch {
		case namespace == r.DefaultNamespace && !qualified:
			names = append(names, name)
		case namespace == r.DefaultNamespace && slices.Contains(serviceResources, resource):
			names = append(names, resource+"/"+name)
		}
		names = append(names, namespace+"/"+name)
	}

	if vips, err := r.Clients.Fairlead.FairleadV1alpha1().VIPs().List(ctx, metav1.ListOptions{}); err == nil {
		for _, vip := range vips.Items {
			for _, f := range vip.Spec.Frontends {
				add(f.Service.Namespace, f.Service.Name)
				names = append(names, vip.Spec.Address)
			}
		}
	}

	namespace := r.DefaultNamespace
	if qualified && !slices.Contains(serviceResources, resource) {
		namespace = resource
	}
	if services, err := r.Clients.Core.CoreV1().Services(namespace).List(ctx, metav1.ListOptions{}); err == nil {
		for _, service := range services.Items { // also offer Services that have no VIP yet
			if service.Spec.Type == corev1.ServiceTypeLoadBalancer {
				add(namespace, service.Name)
			}
		}
	}
	return names
}

// NodeNames lists the Nodes, or nothing if they cannot be read.
func (r *Reader) NodeNames(ctx context.Context, _ string) []string {
	nodes, err := r.Clients.Core.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil
	}
	return model.Map(nodes.Items, func(node corev1.Node) string { return node.Name })
}

// NamespaceNames lists the Namespaces, or nothing if they cannot be read.
func (r *Reader) NamespaceNames(ctx context.Context, _ string) []string {
	namespaces, err := r.Clients.Core.CoreV1().Namespaces().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil
	}
	return model.Map(namespaces.Items, func(namespace corev1.Namespace) string { return namespace.Name })
}
