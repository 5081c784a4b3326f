package driver

import (
	"context"
	"slices"
	"sync"
	"syscall"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/e2e/lab/product"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// relayOf returns the name of a node's relay.
func relayOf(node string) string { return product.Relay + "-" + node }

// followRelays does for DaemonSet fairlead-relay what its controller and kubelets do, until stop is called. Users
// add, update and remove this DaemonSet at any time.
func (d *Driver) followRelays() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	roll := func(daemons *appsv1.DaemonSet) {
		d.change.Lock()
		defer d.change.Unlock()
		for _, n := range d.nodes {
			if old := d.replaceRelay(ctx, n, daemons); old != nil {
				work.Go(func() { d.retire(ctx, old, daemons) })
			}
		}
	}
	_, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(d.kube.AppsV1().RESTClient(), "daemonsets", product.Namespace,
			fields.OneTermEqualSelector("metadata.name", product.Relay)),
		ObjectType: &appsv1.DaemonSet{},
		Handler: cache.ResourceEventHandlerFuncs{
			AddFunc: func(now any) { roll(now.(*appsv1.DaemonSet)) },
			UpdateFunc: func(old, now any) {
				if daemons := now.(*appsv1.DaemonSet); daemons.Generation != old.(*appsv1.DaemonSet).Generation {
					roll(daemons)
				}
			},
			DeleteFunc: func(any) { roll(nil) },
		},
	})
	// The tests of outages would fill the terminal with the informer's errors.
	work.Go(func() { informer.RunWithContext(klog.NewContext(ctx, klog.Logger{})) })
	return func() { cancel(); work.Wait() }
}

// replaceRelay starts a relay on a node, unless daemons is nil. It returns the node's last relay, which still runs.
func (d *Driver) replaceRelay(ctx context.Context, n *node, daemons *appsv1.DaemonSet) (old *service) {
	d.mu.Lock()
	if i := slices.IndexFunc(n.services, func(s *service) bool { return s.name == relayOf(n.name) }); i >= 0 {
		old = n.services[i]
		n.services = slices.Delete(slices.Clone(n.services), i, i+1)
	}
	d.mu.Unlock()
	if daemons == nil {
		return old
	}
	addresses := topology.Addresses(d.config.Families.NodeAddresses(n.index))
	command, _, err := d.newProcess(ctx, workload{name: product.Relay, template: daemons.Spec.Template}, product.Instance{
		Name: relayOf(n.name), Namespace: product.Namespace, Node: n.name, HostIPs: addresses, PodIPs: addresses,
	}, n.name)
	if err == nil {
		_, err = d.nodeService(n, relayOf(n.name), command)
	}
	if err != nil && !n.off { // it starts with the node
		d.progress("the relay of %s does not start: %v", n.name, err)
	}
	return old
}

// retire ends a relay when its successor, if it has one, has run for minReadySeconds.
func (d *Driver) retire(ctx context.Context, old *service, successor *appsv1.DaemonSet) {
	grace := stopGrace
	if successor != nil {
		grace = time.Duration(*successor.Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second
		select {
		case <-ctx.Done():
		case <-time.After(time.Duration(successor.Spec.MinReadySeconds) * time.Second):
		}
	}
	old.mu.Lock()
	if process := old.process; process != nil { // the lab does not wait for its connections
		defer context.AfterFunc(ctx, func() { _ = process.Signal(syscall.SIGKILL) })()
	}
	old.mu.Unlock()
	old.stop(syscall.SIGTERM, grace)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.services = slices.DeleteFunc(slices.Clone(d.services), func(s *service) bool { return s == old })
}

func onRelay(act func(*service) error) func(context.Context, *node) error {
	return onService(relayOf, act, "no relay: kubectl apply -k manifests/relay")
}
