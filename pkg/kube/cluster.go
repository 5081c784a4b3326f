package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/generated/informers/externalversions"
)

// Cluster watches the objects that a speaker needs: VIPs, EndpointSlices and Nodes. It also writes
// the status of VIPs. Callers must not modify the returned objects.
type Cluster struct {
	clients  *Clients
	core     informers.SharedInformerFactory
	fairlead externalversions.SharedInformerFactory
	vips     sortedList[*v1alpha1.VIP]
	nodes    sortedList[*corev1.Node]
	slices   groupedLists[*discoveryv1.EndpointSlice]
	synced   []cache.InformerSynced

	nodeWatch *nodeWatch
	notify    func()
	vipLock   sync.Mutex // held while vips changes
}

// lostVIPLifetime is how long a VIP is served after its object disappeared with its frontends. The
// controller removes the frontends first, so somebody else deleted the object, or the CRD with all
// VIPs. There is time to apply the CRD again.
const lostVIPLifetime = 10 * time.Minute

// missedVIPLifetime is the same for a VIP that disappeared during a gap of the watch. Probably the
// controller deleted it. Otherwise the controller creates it again by then.
const missedVIPLifetime = time.Minute

// NewCluster creates a Cluster. It calls notify after every change that is relevant to a speaker.
// notify must not block.
func NewCluster(clients *Clients, notify func()) (*Cluster, error) {
	c := &Cluster{
		notify:  notify,
		clients: clients,
		core: informers.NewSharedInformerFactoryWithOptions(clients.Core, 0,
			informers.WithTransform(stripUnusedFields)),
		fairlead: externalversions.NewSharedInformerFactoryWithOptions(clients.Fairlead, 0,
			externalversions.WithTransform(stripUnusedFields)),
	}
	err := errors.Join(
		addHandler(c, c.fairlead.Fairlead().V1alpha1().VIPs().Informer(), notify, c.updateVIP),
		addHandler(c, c.core.Discovery().V1().EndpointSlices().Informer(), notify, c.updateSlice),
	)
	if err != nil {
		return nil, fmt.Errorf("watch: %w", err)
	}
	return c, nil
}

// addHandler calls update for every change of an informer's objects, and then notify. The old or
// the new object is nil if it does not exist. missed means that the object disappeared during a gap of
// the watch, and that it may have changed before.
func addHandler[T metav1.Object](
	c *Cluster, informer cache.SharedIndexInformer, notify func(), update func(old, now T, missed bool),
) error {
	var zero T
	registration, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: func(object any) {
			if now, ok := object.(T); ok {
				update(zero, now, false)
				notify()
			}
		},
		UpdateFunc: func(old, now any) {
			oldObject, _ := old.(T)
			if newObject, ok := now.(T); ok {
				update(oldObject, newObject, false)
			}
			if isRelevant(old, now) {
				notify()
			}
		},
		DeleteFunc: func(object any) {
			gone, missed := object.(cache.DeletedFinalStateUnknown)
			if missed {
				object = gone.Obj
			}
			if old, ok := object.(T); ok {
				update(old, zero, missed)
				notify()
			}
		},
	})
	if err != nil {
		return err
	}
	c.synced = append(c.synced, registration.HasSynced)
	return nil
}

// Start starts the watches and waits until all existing objects are known or the context ends.
func (c *Cluster) Start(ctx context.Context) error {
	c.core.StartWithContext(ctx)
	c.fairlead.StartWithContext(ctx)
	c.WatchNodes(ctx, "")
	c.synced = append(c.synced, c.nodeWatch.synced.Load)
	if !cache.WaitForCacheSync(ctx.Done(), c.synced...) {
		return fmt.Errorf("list VIPs, Nodes and EndpointSlices: %w", context.Cause(ctx))
	}
	return nil
}

// Wait waits until the watches have ended, after the context of Start has ended.
func (c *Cluster) Wait() {
	c.core.Shutdown()
	c.fairlead.Shutdown()
	<-c.nodeWatch.ended
}

// VIPs returns the VIPs that are not being deleted, sorted by name. A VIP that disappeared with its
// frontends stays for lostVIPLifetime or missedVIPLifetime. Reservations are not included:
// a reserved address has a separate VIP. A VIP whose address was given back and is unused is not
// included either.
func (c *Cluster) VIPs() []*v1alpha1.VIP { return c.vips.list() }

// VIP returns the VIP with a name, or nil.
func (c *Cluster) VIP(name string) *v1alpha1.VIP { return c.vips.get(name) }

// Nodes returns the Nodes, sorted by name. The slice stays the same until a Node changes in a way that concerns speakers.
func (c *Cluster) Nodes() []*corev1.Node { return c.nodes.list() }

// EndpointSlices returns the EndpointSlices of a Service, sorted by name.
func (c *Cluster) EndpointSlices(service types.NamespacedName) []*discoveryv1.EndpointSlice {
	return c.slices.list(service)
}

// lookupTimeout limits the request for a Node.
const lookupTimeout = time.Second

// InMaintenance reports whether a node is being drained, shuts down according to kubelet, or has the
// label for maintenance. It asks the API server, because drains cordon a node only a moment before
// they stop its pods. Without an answer it returns false.
func (c *Cluster) InMaintenance(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	node, err := c.clients.Core.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return apierrors.IsNotFound(err)
	}
	_, labelled := node.Labels[v1alpha1.LabelMaintenance]
	return labelled || !NodeReady(node) || node.Spec.Unschedulable || node.DeletionTimestamp != nil
}

// WriteVIPStatus updates the status of a VIP: see WriteVIPStatus of this package.
func (c *Cluster) WriteVIPStatus(ctx context.Context, vip *v1alpha1.VIP, report VIPReport) error {
	return WriteVIPStatus(ctx, c.clients.Fairlead, vip, report)
}

func (c *Cluster) updateVIP(old, now *v1alpha1.VIP, missed bool) {
	name := cmp.Or(now, old).Name
	if _, err := viprequest.ParseVIPName(name); err != nil {
		return
	}
	c.vipLock.Lock()
	defer c.vipLock.Unlock()
	if now == nil && old.DeletionTimestamp == nil && len(old.Spec.Frontends) > 0 {
		lifetime := lostVIPLifetime
		if missed {
			lifetime = missedVIPLifetime
		}
		time.AfterFunc(lifetime, func() { c.forgetVIP(old) })
		return
	}
	if now != nil && (now.DeletionTimestamp != nil || now.Spec.FreedAt != nil) {
		now = nil
	}
	c.vips.put(name, now)
}

// forgetVIP removes a VIP that was deleted, unless another VIP has its name by now.
func (c *Cluster) forgetVIP(lost *v1alpha1.VIP) {
	c.vipLock.Lock()
	defer c.vipLock.Unlock()
	if c.vips.get(lost.Name) == lost {
		c.vips.put(lost.Name, nil)
		c.notify()
	}
}

func (c *Cluster) updateSlice(old, now *discoveryv1.EndpointSlice, _ bool) {
	if old != nil && (now == nil || serviceOf(old) != serviceOf(now)) {
		c.slices.put(serviceOf(old), old.Name, nil)
	}
	if now != nil {
		c.slices.put(serviceOf(now), now.Name, now)
	}
}

func serviceOf(slice *discoveryv1.EndpointSlice) types.NamespacedName {
	return types.NamespacedName{
		Namespace: slice.Namespace, Name: slice.Labels[discoveryv1.LabelServiceName],
	}
}

// isRelevant reports whether an update can affect a speaker. Most updates cannot, because the
// status of a Node is written all the time.
func isRelevant(old, now any) bool {
	switch now := now.(type) {
	case *corev1.Node:
		before, ok := old.(*corev1.Node)
		if !ok || before.UID != now.UID {
			return true
		}
		sameState := NodeReady(before) == NodeReady(now) && before.Spec.Unschedulable == now.Spec.Unschedulable
		sameAddresses := slices.Equal(before.Status.Addresses, now.Status.Addresses) && slices.Equal(before.Spec.PodCIDRs, now.Spec.PodCIDRs)
		return !sameState || !sameAddresses || !labels.Equals(before.Labels, now.Labels)
	case *v1alpha1.VIP:
		before, ok := old.(*v1alpha1.VIP)
		return !ok || isRelevantToVIP(before, now)
	}
	return true
}

// isRelevantToVIP compares the specs, too: after a restore of etcd, one generation may stand for two of them.
func isRelevantToVIP(before, now *v1alpha1.VIP) bool {
	const moveTo = v1alpha1.AnnotationMoveTo
	switch {
	case before.UID != now.UID, before.Generation != now.Generation, WentBack(before, now):
		return true
	case before.Annotations[moveTo] != now.Annotations[moveTo], !before.DeletionTimestamp.Equal(now.DeletionTimestamp):
		return true
	case before.Status.Node != "" && now.Status.Node == "": // a holder corrects the report of a speaker with a stale view
		return true
	case now.Spec.Gateway != "" && before.Status.Node != now.Status.Node: // a resting node's route leads to the holder
		return true
	}
	return !reflect.DeepEqual(&before.Spec, &now.Spec)
}
