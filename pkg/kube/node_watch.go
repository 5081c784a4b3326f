package kube

import (
	"context"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"
)

// WatchNodes selects which Nodes are watched: all of them if the parameter only is "", and otherwise just the Node with
// that name. Nodes that are no longer watched keep their last known state. The result is true if the watched Nodes have
// already been listed. Otherwise the Cluster's notify callback is called once they have been. WatchNodes must be called
// from the goroutine that called Start, and with the same context.
func (c *Cluster) WatchNodes(ctx context.Context, only string) (synced bool) {
	last := c.nodeWatch
	if last != nil && last.only == only {
		return last.synced.Load()
	}
	ctx, stop := context.WithCancel(ctx)
	next := &nodeWatch{cluster: c, only: only, stop: stop, ended: make(chan struct{})}
	c.nodeWatch = next
	go func() {
		defer close(next.ended)
		if last != nil {
			last.stop()
			<-last.ended
		}
		next.run(ctx)
	}()
	return false
}

// nodeWatch keeps Cluster.nodes up to date. It implements cache.TransformingStore.
type nodeWatch struct {
	cluster *Cluster
	only    string
	synced  atomic.Bool
	stop    context.CancelFunc
	ended   chan struct{}
}

func (w *nodeWatch) run(ctx context.Context) {
	client, selector := w.cluster.clients.Core, ""
	if w.only != "" {
		selector = "metadata.name=" + w.only
	}
	source := cache.ToListWatcherWithWatchListSemantics(&cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
			options.FieldSelector = selector
			return client.CoreV1().Nodes().List(ctx, options)
		},
		WatchFuncWithContext: func(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
			options.FieldSelector = selector
			return client.CoreV1().Nodes().Watch(ctx, options)
		},
	}, client)
	cache.NewReflector(source, &corev1.Node{}, w, 0).RunWithContext(ctx)
}

func (w *nodeWatch) Transformer() cache.TransformFunc { return stripUnusedFields }
func (w *nodeWatch) Resync() error                    { return nil }
func (w *nodeWatch) Add(object any) error             { return w.Update(object) }

// Update stores a changed Node. It ignores changes that cannot affect a speaker, so that Cluster.Nodes keeps returning
// the same slice and callers can skip their work.
func (w *nodeWatch) Update(object any) error {
	node := object.(*corev1.Node) // the reflector checks the type
	if old := w.cluster.nodes.get(node.Name); old == nil || isRelevant(old, node) {
		stripNode(node)
		w.cluster.nodes.put(node.Name, node)
		w.cluster.notify()
	}
	return nil
}

func (w *nodeWatch) Delete(object any) error {
	w.cluster.nodes.put(object.(*corev1.Node).Name, nil)
	w.cluster.notify()
	return nil
}

// Replace stores the result of listing the Nodes. It removes the stored Nodes that the list should contain but does
// not, because they were deleted while no watch was running.
func (w *nodeWatch) Replace(objects []any, _ string) error {
	listed := make(map[string]bool, len(objects))
	for _, object := range objects {
		node := object.(*corev1.Node)
		listed[node.Name] = true
		stripNode(node)
		w.cluster.nodes.put(node.Name, node)
	}
	for _, node := range w.cluster.nodes.list() {
		if !listed[node.Name] && (w.only == "" || w.only == node.Name) {
			w.cluster.nodes.put(node.Name, nil)
		}
	}
	w.synced.Store(true)
	w.cluster.notify()
	return nil
}
