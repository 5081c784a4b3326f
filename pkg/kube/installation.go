package kube

import (
	"context"
	"fmt"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// SpeakerDaemonSet is the name of the speakers' DaemonSet. It is the same for all installation methods.
const SpeakerDaemonSet = "fairlead-speaker"

// Installation detects that Fairlead is being uninstalled, which means that the API server reported the speakers'
// DaemonSet or namespace as deleted or being deleted. Timeouts, errors and missing RBAC permissions do not count, so
// that an outage never looks like an uninstallation. Start Watch early, because an uninstallation may remove the
// speakers' permissions first.
type Installation struct {
	mu      sync.Mutex
	deleted map[string]bool // by kind
}

// Removed reports whether Fairlead is being uninstalled.
func (i *Installation) Removed() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.deleted["DaemonSet"] || i.deleted["Namespace"]
}

// Watch follows the DaemonSet and the namespace until the context ends.
func (i *Installation) Watch(ctx context.Context, client kubernetes.Interface, namespace string) error {
	daemonSets := singleObjectFactory(client, namespace, SpeakerDaemonSet)
	namespaces := singleObjectFactory(client, metav1.NamespaceAll, namespace)
	for kind, informer := range map[string]cache.SharedIndexInformer{
		"DaemonSet": daemonSets.Apps().V1().DaemonSets().Informer(),
		"Namespace": namespaces.Core().V1().Namespaces().Informer(),
	} {
		if _, err := informer.AddEventHandler(i.handler(kind)); err != nil {
			return fmt.Errorf("watch the %s of the speakers: %w", kind, err)
		}
	}
	daemonSets.StartWithContext(ctx)
	namespaces.StartWithContext(ctx)
	<-ctx.Done()
	daemonSets.Shutdown()
	namespaces.Shutdown()
	return nil
}

func (i *Installation) handler(kind string) cache.ResourceEventHandler {
	set := func(deleted bool) {
		i.mu.Lock()
		defer i.mu.Unlock()
		if i.deleted == nil {
			i.deleted = map[string]bool{}
		}
		i.deleted[kind] = deleted
	}
	exists := func(object any) {
		if object, ok := object.(metav1.Object); ok {
			set(object.GetDeletionTimestamp() != nil)
		}
	}
	return cache.ResourceEventHandlerFuncs{
		AddFunc: exists, UpdateFunc: func(_, now any) { exists(now) }, DeleteFunc: func(any) { set(true) },
	}
}

// singleObjectFactory makes informers that see one object, so that an RBAC rule with resourceNames is enough.
func singleObjectFactory(client kubernetes.Interface, namespace, name string) informers.SharedInformerFactory {
	return informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithNamespace(namespace),
		informers.WithTweakListOptions(func(options *metav1.ListOptions) {
			options.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, name).String()
		}), informers.WithTransform(StripManagedFields))
}
