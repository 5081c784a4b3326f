package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/vipspec"
	"github.com/fairlead/fairlead/pkg/election/leasefmt"
	listers "github.com/fairlead/fairlead/pkg/generated/listers/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
)

// nodeNetworkCache holds what the controller knows about the nodes: their addresses, subnets, routers and service
// proxy. The sources are Node objects, BGPPeers and the speakers' heartbeat Leases. refreshInfrastructureAddresses must
// not be called concurrently.
type nodeNetworkCache struct {
	nodeLister                  corelisters.NodeLister
	bgpPeerLister               listers.BGPPeerLister
	bgpPeersSynced              cache.InformerSynced
	leaseInformers              informers.SharedInformerFactory
	getHeartbeatLease           func(name string) (*coordinationv1.Lease, bool)
	infrastructureAddressOwners nodeinfo.AddressOwners
	latestFacts                 atomic.Pointer[vipspec.Facts] // nil until the first refresh
	calico                      calicoSettingsCache
	// nodeCountByDefaultGateway has, for each default gateway, the number of nodes that report it.
	nodeCountByDefaultGateway map[netip.Addr]int
}

// facts returns the result of the last refresh, which must not be modified. It is safe for concurrent use.
func (n *nodeNetworkCache) facts() *vipspec.Facts {
	if facts := n.latestFacts.Load(); facts != nil {
		return facts
	}
	return &vipspec.Facts{}
}

// calicoPollInterval is how often the controller reads Calico's settings, if Calico uses eBPF. A Service that Calico forwards
// is down from the moment when its address is excluded until the next read.
const calicoPollInterval = 15 * time.Second

// calicoSettingsCache holds the last settings of Calico that the controller could read.
type calicoSettingsCache struct {
	core     kubernetes.Interface
	settings vipspec.CalicoSettings
	readAt   time.Time
}

func (c *calicoSettingsCache) get(ctx context.Context, now time.Time) vipspec.CalicoSettings {
	if now.Sub(c.readAt) < calicoPollInterval {
		return c.settings
	}
	c.readAt = now

	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout/2)
	defer cancel()
	if excluded, err := kube.ReadCalicoExclusions(ctx, c.core.Discovery().RESTClient()); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot read the settings of Calico, will retry. Check that ClusterRole fairlead-controller is from this release")
	} else {
		c.settings = vipspec.CalicoSettings{IsKnown: true, Excluded: excluded}
	}
	return c.settings
}

// nodeSyncDelay is how long the controller collects changes of Nodes and speaker Leases before it rereads the node
// addresses. A shorter delay costs CPU, because the Leases can change very often. A longer delay extends the time in
// which a new node's address can be allocated to a Service.
const nodeSyncDelay = 500 * time.Millisecond

const heartbeatSelector = leasefmt.LabelLease + "=" + leasefmt.KindHeartbeat

func (c *Controller) cachedHeartbeatLeases() []*coordinationv1.Lease {
	return listCached[*coordinationv1.Lease](c.nodeNetworkCache.leaseInformers.Coordination().V1().Leases().Informer().GetStore())
}

// watchNodes creates the informers for Nodes, BGPPeers and the Leases in which speakers report their node's addresses.
// Their handlers queue syncNodeAddresses when addresses may have changed.
func (c *Controller) watchNodes() error {
	nodes := c.coreInformers.Core().V1().Nodes()
	c.nodeNetworkCache.nodeLister = nodes.Lister()
	c.nodeNetworkCache.calico.core = c.config.Core

	c.nodeNetworkCache.leaseInformers = informers.NewSharedInformerFactoryWithOptions(c.config.Core, 0,
		informers.WithNamespace(c.config.SpeakerNamespace), informers.WithTransform(trimCachedObject),
		informers.WithTweakListOptions(func(o *metav1.ListOptions) {
			o.LabelSelector = heartbeatSelector
		}))
	leases := c.nodeNetworkCache.leaseInformers.Coordination().V1().Leases().TypedInformer()
	get := newTypedCacheGetter[*coordinationv1.Lease](leases.GetIndexer())
	c.nodeNetworkCache.getHeartbeatLease = func(name string) (*coordinationv1.Lease, bool) {
		return get(c.config.SpeakerNamespace + "/" + name)
	}

	return errors.Join(
		c.watch(nodes.TypedInformer(), c.nodeChanged, func(*corev1.Node) { c.enqueueNodeSync() }),
		c.watch(leases, c.heartbeatChanged, func(*coordinationv1.Lease) { c.enqueueNodeSync() }),
		c.watchBGPPeers(),
	)
}

func (c *Controller) enqueueNodeSync() {
	c.poolQueue.AddAfter(poolQueueItem{syncNodeAddresses: true}, nodeSyncDelay)
}

func (c *Controller) nodeChanged(old, node *corev1.Node) {
	switch {
	case old == nil, !slices.Equal(old.Status.Addresses, node.Status.Addresses), !slices.Equal(old.Spec.PodCIDRs, node.Spec.PodCIDRs):
		c.enqueueNodeSync()
	case c.nodeNetworkCache.facts().DependOnNodeLabels() && !maps.Equal(old.Labels, node.Labels):
		c.enqueueNodeSync()
	}
}

func (c *Controller) heartbeatChanged(old, lease *coordinationv1.Lease) {
	if old == nil || !maps.Equal(old.Annotations, lease.Annotations) {
		c.enqueueNodeSync()
	}
}

// watchBGPPeers creates the informer for BGPPeers. The controller becomes ready even if this informer never syncs. For
// a while after an upgrade, a cluster may lack the BGPPeer CRD or the RBAC permission to read BGPPeers.
func (c *Controller) watchBGPPeers() error {
	peers := c.fairleadInformers.Fairlead().V1alpha1().BGPPeers()
	c.nodeNetworkCache.bgpPeerLister = peers.Lister()
	c.nodeNetworkCache.bgpPeersSynced = peers.Informer().HasSynced
	_, err := peers.TypedInformer().AddTypedEventHandler(newHandler(c.bgpPeerChanged, c.bgpPeerDeleted))
	return err
}

func (c *Controller) bgpPeerChanged(old, peer *v1alpha1.BGPPeer) {
	if old == nil || !slices.Equal(old.Spec.Addresses, peer.Spec.Addresses) {
		// Exclude the router's address from the pools without waiting for nodeSyncDelay. A user may create the
		// BGPPeer together with a pool that contains this address.
		c.poolQueue.Add(poolQueueItem{syncNodeAddresses: true})
	}
	if old == nil {
		c.enqueuePoolsUsingBGPPeer(peer)
	}
}

func (c *Controller) bgpPeerDeleted(peer *v1alpha1.BGPPeer) {
	c.enqueueNodeSync()
	c.enqueuePoolsUsingBGPPeer(peer)
}

// bgpPeerCacheSyncTimeout is how long the first allocation waits for the BGPPeer cache. If it is too short, a Service
// may get a router's address. If it is too long, allocation starts late in a cluster where BGPPeers cannot be read.
const bgpPeerCacheSyncTimeout = 3 * time.Second

// waitForBGPPeerCacheSync waits until the BGPPeer cache has synced, for at most bgpPeerCacheSyncTimeout.
func (n *nodeNetworkCache) waitForBGPPeerCacheSync(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, bgpPeerCacheSyncTimeout)
	defer cancel()
	cache.WaitForCacheSync(ctx.Done(), n.bgpPeersSynced)
}

// refreshInfrastructureAddresses finds the addresses that the infrastructure uses, which must not become VIPs.
// `ownerByAddress` maps each such address to its node, subnet or router, and `nodeInfos` describes each node. If
// `recheckAfter` is not 0, the caller must call refreshInfrastructureAddresses again after that time. The method also
// updates n.nodeCountByDefaultGateway and n.latestFacts.
func (n *nodeNetworkCache) refreshInfrastructureAddresses(
	ctx context.Context, nodes []*corev1.Node, peers []*v1alpha1.BGPPeer, now time.Time,
) (nodeInfos []nodeinfo.Node, ownerByAddress map[netip.Addr]nodeinfo.Owner, recheckAfter time.Duration) {
	slices.SortFunc(nodes, func(a, b *corev1.Node) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(peers, func(a, b *v1alpha1.BGPPeer) int { return strings.Compare(a.Name, b.Name) })

	n.nodeCountByDefaultGateway = map[netip.Addr]int{}
	nodeInfos = make([]nodeinfo.Node, 0, len(nodes))
	reports := make([]vipspec.Report, 0, len(nodes))
	for _, node := range nodes {
		var info leasefmt.Info
		if lease, exists := n.getHeartbeatLease(leasefmt.HeartbeatName(node.Name)); exists {
			if heartbeat, err := leasefmt.ReadHeartbeat(node.Name, lease); err == nil {
				info = heartbeat.Info
				reports = append(reports, reportOf(node, &info))
			}
		}
		for gateway := range model.SetOf(info.Gateways) {
			n.nodeCountByDefaultGateway[gateway]++
		}
		nodeInfos = append(nodeInfos, kube.NodeInfo(node, info.NodeInfo(true)))
	}
	kube.DropUnusedPodNetworks(nodeInfos)

	_, recheckAfter = n.infrastructureAddressOwners.Update(nodeInfos, peers, now)
	facts := vipspec.NewFacts(nodeSubnets(nodes, nodeInfos), reports)
	if facts.CalicoUsesEBPF {
		facts.Calico = n.calico.get(ctx, now)
		recheckAfter = min(cmp.Or(recheckAfter, calicoPollInterval), calicoPollInterval)
	}

	n.latestFacts.Store(&facts)
	return nodeInfos, n.infrastructureAddressOwners.All(), recheckAfter
}

func reportOf(node *corev1.Node, info *leasefmt.Info) vipspec.Report {
	return vipspec.Report{
		NodeLabels:         node.Labels,
		Isolated:           info.Isolated,
		KubeProxyUsesIPVS:  info.ProxyUsesIPVS,
		CalicoUsesEBPF:     info.CalicoUsesEBPF,
		DeletedByKubeProxy: info.DeletedByKubeProxy,
		Cilium:             info.Cilium,
		MissingModule:      info.MissingModule,
	}
}

// nodeSubnets returns the sorted subnets that contain an address of a Node object.
func nodeSubnets(nodes []*corev1.Node, infos []nodeinfo.Node) (subnets []netip.Prefix) {
	for i, node := range nodes {
		addresses := kube.NodeAddresses(node)
		for _, item := range infos[i].Interfaces {
			for _, network := range item.Prefixes {
				if slices.ContainsFunc(addresses, network.Contains) {
					subnets = append(subnets, network.Masked())
				}
			}
		}
	}
	slices.SortFunc(subnets, netip.Prefix.Compare)
	return slices.Compact(subnets)
}

// trustedInfrastructureAddresses returns the addresses of nodes, subnets and routers that are known from more than the
// report of a single speaker. One report is not enough, because anyone with a speaker's token can report any address.
// It returns:
//   - the addresses in Node objects and BGPPeers
//   - the reserved addresses of a Node's subnet, such as the broadcast address
//   - the default gateways that at least two nodes report (one node is enough in a single-node cluster)
func (n *nodeNetworkCache) trustedInfrastructureAddresses(
	nodes []*corev1.Node, ownerByAddress map[netip.Addr]nodeinfo.Owner,
) map[netip.Addr]bool {
	byNode := map[string][]netip.Addr{}
	confirmed := map[netip.Addr]bool{}
	for _, node := range nodes {
		byNode[node.Name] = kube.NodeAddresses(node)
		for _, addr := range byNode[node.Name] {
			confirmed[addr] = true
		}
	}

	for addr, owner := range ownerByAddress {
		isAgreedGateway := owner.Gateway && n.nodeCountByDefaultGateway[addr] >= min(2, len(nodes))
		isReservedBySubnet := owner.Network.IsValid() && slices.ContainsFunc(byNode[owner.Node], owner.Network.Contains)
		if owner.Peer != "" || isAgreedGateway || isReservedBySubnet {
			confirmed[addr] = true
		}
	}
	return confirmed
}

// syncNodeAddresses updates the allocator after addresses of nodes changed.
func (c *Controller) syncNodeAddresses(ctx context.Context) error {
	nodes, err := c.nodeNetworkCache.nodeLister.List(labels.Everything())
	if err != nil {
		return fmt.Errorf("list Nodes from the cache: %w", err)
	}
	peers, err := c.nodeNetworkCache.bgpPeerLister.List(labels.Everything())
	if err != nil {
		return fmt.Errorf("list BGPPeers from the cache: %w", err)
	}

	factsBefore := c.nodeNetworkCache.latestFacts.Load()
	infos, owners, recheck := c.nodeNetworkCache.refreshInfrastructureAddresses(ctx, nodes, peers, c.config.Now())
	if recheck > 0 {
		c.poolQueue.AddAfter(poolQueueItem{syncNodeAddresses: true}, recheck)
	}

	changed, affectsPools := c.allocator.SetOwners(owners, c.nodeNetworkCache.trustedInfrastructureAddresses(nodes, owners))
	factsChanged := !reflect.DeepEqual(factsBefore, c.nodeNetworkCache.facts())
	if c.allocator.SetClusterRanges(c.clusterInternalIPRanges.List(infos)) || factsChanged {
		c.reloadPoolsAndEnqueueDependents(ctx)
	} else if affectsPools {
		c.updateAllocatorPools(ctx)
	}

	for _, addr := range changed {
		if vip, exists := c.cachedVIP(viprequest.VIPName(addr)); exists {
			c.enqueueDependentsOfVIP(vip)
		}
		for _, key := range c.configMaps.configMapsWithAddress(addr) {
			c.configMapQueue.Add(key)
		}
	}
	return nil
}

// serviceCIDRPollInterval is how often the controller reads the Service CIDRs and API server addresses, to exclude them
// from the pools. They seldom change, so a shorter interval only adds requests. A longer interval extends the time in
// which a pool can allocate an address from a new Service CIDR.
const serviceCIDRPollInterval = time.Minute

// syncServiceCIDRsAndAPIServerIPs reads the Service CIDRs and API server addresses, and queues the task that excludes
// them from the pools.
func (c *Controller) syncServiceCIDRsAndAPIServerIPs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	c.nodeNetworkCache.waitForBGPPeerCacheSync(ctx)
	if addresses, err := kube.ReadClusterAddresses(ctx, c.config.Core); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot read the cluster's Service CIDRs and API server addresses, will retry. "+
			"Check that ClusterRole fairlead-controller is from this release")
	} else {
		c.clusterInternalIPRanges.SetAddresses(addresses)
	}
	c.poolQueue.Add(poolQueueItem{syncNodeAddresses: true})
}
