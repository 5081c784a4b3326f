package controller

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/generated/informers/externalversions"
	listers "github.com/fairlead/fairlead/pkg/generated/listers/api/v1alpha1"
)

// Waits between attempts at one object. After a conflict, the first retry follows at once. No wait
// is longer than a user would watch an object.
const (
	retryFirst = 5 * time.Millisecond
	retryMost  = 30 * time.Second
)

// Controller allocates addresses for Services, and writes VIP objects and statuses.
type Controller struct {
	config    Config
	metrics   *metrics
	allocator *ipam.Allocator
	maps      *configMaps
	nodes     nodeAddresses
	ranges    clusterRanges
	writes    *ownWrites
	disputes  disputes
	warned    sync.Map // the last event about externalIPs, by Service
	watchdog  *leaderelection.HealthzAdaptor

	coreInformers informers.SharedInformerFactory
	ourInformers  externalversions.SharedInformerFactory
	synced        []cache.InformerSynced
	ready         atomic.Bool

	serviceIndex cache.Indexer
	vipIndex     cache.Indexer
	poolLister   listers.VIPPoolLister
	// service and vip return an object from the cache.
	service func(key string) (*corev1.Service, bool)
	vip     func(name string) (*v1alpha1.VIP, bool)

	serviceQueue workqueue.TypedRateLimitingInterface[types.NamespacedName]
	poolQueue    workqueue.TypedRateLimitingInterface[poolItem]
	vipQueue     workqueue.TypedRateLimitingInterface[string]
	mapQueue     workqueue.TypedRateLimitingInterface[types.NamespacedName]
}

// New creates a controller and its informers. The controller sends no request before Run.
func New(config Config) (*Controller, error) {
	config.Defaults()
	if err := config.Validate(); err != nil {
		return nil, err
	}
	c := &Controller{config: config, writes: newOwnWrites(config.Now),
		disputes: disputes{byService: map[types.NamespacedName]*dispute{}}}
	c.watchdog = leaderelection.NewLeaderHealthzAdaptor(renewDeadline)
	c.allocator = ipam.NewAllocator(ipam.Events{
		Wake:        c.wake,
		PoolChanged: c.poolChanges,
	})
	var err error
	c.metrics, err = newMetrics(config.Registry, c.allocator,
		func() float64 { return float64(c.maps.count()) })
	if err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	c.serviceQueue = newQueue(c.metrics, queueServices, workqueue.Queue[types.NamespacedName](newFairQueue()))
	c.poolQueue = newQueue(c.metrics, queuePools, workqueue.DefaultQueue[poolItem]())
	c.vipQueue = newQueue(c.metrics, queueVIPs, workqueue.DefaultQueue[string]())
	c.mapQueue = newQueue(c.metrics, queueConfigMaps, workqueue.DefaultQueue[types.NamespacedName]())
	if err := c.watch(); err != nil {
		return nil, fmt.Errorf("set up informers: %w", err)
	}
	if err := config.Registry.Register(newUnheldCollector(c.vipIndex)); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	return c, nil
}

// Names of the queues, as metrics show them.
const (
	queueServices   = "services"
	queuePools      = "pools"
	queueVIPs       = "vips"
	queueConfigMaps = "configmaps"
)

func newQueue[T comparable](
	m *metrics, name string, items workqueue.Queue[T],
) workqueue.TypedRateLimitingInterface[T] {
	queue := workqueue.NewTypedWithConfig(workqueue.TypedQueueConfig[T]{Name: name,
		MetricsProvider: m.queues, Queue: items})
	delaying := workqueue.NewTypedDelayingQueueWithConfig(workqueue.TypedDelayingQueueConfig[T]{
		Name: name, MetricsProvider: m.queues, Queue: queue})
	limiter := workqueue.NewTypedItemExponentialFailureRateLimiter[T](retryFirst, retryMost)
	return workqueue.NewTypedRateLimitingQueueWithConfig(limiter,
		workqueue.TypedRateLimitingQueueConfig[T]{DelayingQueue: delaying})
}

// poolChanges schedules a write of a pool's status.
func (c *Controller) poolChanges(name string) {
	c.poolQueue.AddAfter(poolItem{name: name}, statusDelay)
}

// wake queues a requester.
func (c *Controller) wake(requester ipam.Requester) {
	switch requester.Kind {
	case ipam.KindService:
		c.serviceQueue.Add(requester.NamespacedName)
	case ipam.KindConfigMap:
		c.mapQueue.Add(requester.NamespacedName)
	case ipam.KindReservation:
		c.vipQueue.Add(requester.Name)
	}
}

// enqueueMaps queues the ConfigMaps that own VIPs. A ConfigMap may have been deleted while no
// controller ran.
func (c *Controller) enqueueMaps() {
	for _, object := range c.vipIndex.List() {
		if vip, ok := object.(*v1alpha1.VIP); ok {
			c.enqueueTenantsOf(vip)
		}
	}
}

func (c *Controller) shutDown() {
	c.serviceQueue.ShutDown()
	c.poolQueue.ShutDown()
	c.vipQueue.ShutDown()
	c.mapQueue.ShutDown()
}

// Ready returns an error until the caches are filled. Then this replica can take over.
func (c *Controller) Ready() error {
	if !c.ready.Load() {
		return errors.New("the caches of Services, Namespaces, Nodes, Leases, VIPPools and VIPs " +
			"are not filled yet: is the API server reachable, are CRDs and RBAC applied?")
	}
	return nil
}

// Live returns an error if only a restart helps: this replica leads, but cannot renew its Lease.
func (c *Controller) Live() error { return c.watchdog.Check(nil) }

// Run works until ctx ends. Then Run stops all workers and informers, and returns nil. After any
// other end, Run returns an error, and the process should restart.
func (c *Controller) Run(ctx context.Context) error {
	informing, stop := context.WithCancel(ctx)
	mapsEnded := func() {}
	defer func() {
		stop()
		c.shutDown()
		mapsEnded()
		c.coreInformers.Shutdown()
		c.ourInformers.Shutdown()
		c.nodes.factory.Shutdown()
	}()
	c.coreInformers.StartWithContext(informing)
	c.ourInformers.StartWithContext(informing)
	c.nodes.factory.StartWithContext(informing)
	if !cache.WaitForCacheSync(ctx.Done(), c.synced...) {
		return nil // only the end of ctx ends the wait
	}
	mapsEnded = c.maps.start(informing, c.enqueueMaps)
	c.ready.Store(true)
	klog.FromContext(ctx).Info("Caches are filled")
	if c.config.Election == nil {
		c.work(ctx)
		return nil
	}
	return c.lead(ctx)
}
