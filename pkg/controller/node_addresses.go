package controller

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/election"
	listers "github.com/fairlead/fairlead/pkg/generated/listers/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	nodeplan "github.com/fairlead/fairlead/pkg/plan"
)

// nodeAddresses finds the addresses that belong to nodes, to their networks and to their routers, from
// Node objects, BGPPeers and the heartbeats of speakers. One goroutine may call findOwners at a time.
type nodeAddresses struct {
	nodes          corelisters.NodeLister
	bgpPeers       listers.BGPPeerLister
	bgpPeersSynced cache.InformerSynced
	factory        informers.SharedInformerFactory
	heartbeats     func(name string) (*coordinationv1.Lease, bool)
	own            nodeplan.AddressOwners
	networks       atomic.Pointer[[]netip.Prefix]
	kubeProxy      atomic.Pointer[kubeProxyFacts]
	// gateways counts the nodes that report each default gateway.
	gateways map[netip.Addr]int
}

// knownNetworks returns the networks around the addresses of Node objects. Any goroutine may call it.
func (n *nodeAddresses) knownNetworks() []netip.Prefix {
	if networks := n.networks.Load(); networks != nil {
		return *networks
	}
	return nil
}

// nodesDelay batches several changes of nodes into one sync, because a speaker may rewrite its heartbeat very
// often.
const nodesDelay = 500 * time.Millisecond

const heartbeatSelector = election.LabelLease + "=" + election.KindHeartbeat

func (c *Controller) cachedHeartbeats() []*coordinationv1.Lease {
	objects := c.nodes.factory.Coordination().V1().Leases().Informer().GetStore().List()
	return model.Map(objects, func(object any) *coordinationv1.Lease { return object.(*coordinationv1.Lease) })
}

// watchNodes creates the informers of Nodes and heartbeats. Both queue syncNodeAddresses soon after an
// address changed.
func (c *Controller) watchNodes() error {
	enqueueSync := func() { c.poolQueue.AddAfter(poolItem{nodes: true}, nodesDelay) }
	nodes := c.coreInformers.Core().V1().Nodes()
	c.nodes.nodes = nodes.Lister()
	c.nodes.factory = informers.NewSharedInformerFactoryWithOptions(c.config.Core, 0,
		informers.WithNamespace(c.config.SpeakerNamespace), informers.WithTransform(trimCachedObject),
		informers.WithTweakListOptions(func(o *metav1.ListOptions) {
			o.LabelSelector = heartbeatSelector
		}))
	leases := c.nodes.factory.Coordination().V1().Leases().Informer()
	get := fromIndex[*coordinationv1.Lease](leases.GetIndexer())
	c.nodes.heartbeats = func(name string) (*coordinationv1.Lease, bool) {
		return get(c.config.SpeakerNamespace + "/" + name)
	}
	ofNodes, err := nodes.Informer().AddEventHandler(handler[*corev1.Node]{
		changed: func(old, node *corev1.Node) {
			if old == nil || !slices.Equal(old.Status.Addresses, node.Status.Addresses) ||
				!slices.Equal(old.Spec.PodCIDRs, node.Spec.PodCIDRs) {
				enqueueSync()
			}
		},
		deleted: func(*corev1.Node) { enqueueSync() },
	})
	if err != nil {
		return err
	}
	ofLeases, err := leases.AddEventHandler(handler[*coordinationv1.Lease]{
		changed: func(old, lease *coordinationv1.Lease) {
			if old == nil || !maps.Equal(old.Annotations, lease.Annotations) {
				enqueueSync()
			}
		},
		deleted: func(*coordinationv1.Lease) { enqueueSync() },
	})
	if err != nil {
		return err
	}
	c.synced = append(c.synced, ofNodes.HasSynced, ofLeases.HasSynced)
	return c.watchBGPPeers(enqueueSync)
}

// watchBGPPeers creates the informer of BGPPeers. The controller does not need it to be ready: for a while after
// an upgrade, a cluster may lack the CRD of BGPPeers, or the RBAC permission to read them.
func (c *Controller) watchBGPPeers(enqueueSync func()) error {
	peers := c.ourInformers.Fairlead().V1alpha1().BGPPeers()
	c.nodes.bgpPeers = peers.Lister()
	c.nodes.bgpPeersSynced = peers.Informer().HasSynced
	_, err := peers.Informer().AddEventHandler(handler[*v1alpha1.BGPPeer]{
		changed: func(old, peer *v1alpha1.BGPPeer) {
			if old == nil || !slices.Equal(old.Spec.Addresses, peer.Spec.Addresses) {
				c.poolQueue.Add(poolItem{nodes: true}) // a pool may come from the same file
			}
			if old == nil {
				c.enqueuePoolsOf(peer)
			}
		},
		deleted: func(peer *v1alpha1.BGPPeer) {
			enqueueSync()
			c.enqueuePoolsOf(peer)
		},
	})
	return err
}

// bgpPeersTimeout is how long the first allocation waits for the BGPPeers.
const bgpPeersTimeout = 3 * time.Second

// waitForBGPPeers waits a moment until the BGPPeers are known.
func (n *nodeAddresses) waitForBGPPeers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, bgpPeersTimeout)
	defer cancel()
	cache.WaitForCacheSync(ctx.Done(), n.bgpPeersSynced)
}

// findOwners returns the nodes and the owner of each address, and updates the networks, gateways and kube-proxy facts of n.
// Unless recheck is 0, the caller must call it again after that time.
func (n *nodeAddresses) findOwners(
	nodes []*corev1.Node, peers []*v1alpha1.BGPPeer, now time.Time,
) (infos []nodeplan.NodeInfo, owners map[netip.Addr]nodeplan.Owner, recheck time.Duration) {
	slices.SortFunc(nodes, func(a, b *corev1.Node) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(peers, func(a, b *v1alpha1.BGPPeer) int { return strings.Compare(a.Name, b.Name) })
	n.gateways = map[netip.Addr]int{}
	infos = make([]nodeplan.NodeInfo, 0, len(nodes))
	var proxy kubeProxyFacts
	for _, node := range nodes {
		var info election.Info
		if lease, exists := n.heartbeats(election.HeartbeatName(node.Name)); exists {
			if heartbeat, err := election.ReadHeartbeat(node.Name, lease); err == nil {
				info = heartbeat.Info
				proxy.add(info)
			}
		}
		for gateway := range model.SetOf(info.Gateways) {
			n.gateways[gateway]++
		}
		infos = append(infos, kube.NodeInfo(node, info.NodeInfo(true)))
	}
	kube.DropUnusedPodNetworks(infos)
	n.kubeProxy.Store(&proxy)
	n.networks.Store(new(nodeNetworks(nodes, infos)))
	_, recheck = n.own.Update(infos, peers, now)
	return infos, n.own.All(), recheck
}

// confirmedAddresses lists the owned addresses that do not rest on the report of a single speaker, whose
// token is enough to report any address. Confirmed are the addresses in Node objects and BGPPeers, the
// addresses that the subnet of a Node address reserves (such as its broadcast address), and the default
// gateways that two nodes or the only node report.
func (n *nodeAddresses) confirmedAddresses(
	nodes []*corev1.Node, owners map[netip.Addr]nodeplan.Owner,
) map[netip.Addr]bool {
	byNode := map[string][]netip.Addr{}
	confirmed := map[netip.Addr]bool{}
	for _, node := range nodes {
		byNode[node.Name] = kube.NodeAddresses(node)
		for _, addr := range byNode[node.Name] {
			confirmed[addr] = true
		}
	}
	for addr, owner := range owners {
		isAgreedGateway := owner.Gateway && n.gateways[addr] >= min(2, len(nodes))
		isReservedBySubnet := owner.Network.IsValid() && slices.ContainsFunc(byNode[owner.Node], owner.Network.Contains)
		if owner.Peer != "" || isAgreedGateway || isReservedBySubnet {
			confirmed[addr] = true
		}
	}
	return confirmed
}

// syncNodeAddresses updates the allocator after addresses of nodes changed.
func (c *Controller) syncNodeAddresses(ctx context.Context) error {
	nodes, err := c.nodes.nodes.List(labels.Everything())
	if err != nil {
		return fmt.Errorf("list Nodes from the cache: %w", err)
	}
	peers, err := c.nodes.bgpPeers.List(labels.Everything())
	if err != nil {
		return fmt.Errorf("list BGPPeers from the cache: %w", err)
	}
	networks := c.nodes.knownNetworks()
	proxy := *cmp.Or(c.nodes.kubeProxy.Load(), &kubeProxyFacts{})
	infos, owners, recheck := c.nodes.findOwners(nodes, peers, c.config.Now())
	if recheck > 0 {
		c.poolQueue.AddAfter(poolItem{nodes: true}, recheck)
	}
	changed, affectsPools := c.allocator.SetOwners(owners, c.nodes.confirmedAddresses(nodes, owners))
	proxyChanged := proxy != *c.nodes.kubeProxy.Load()
	if c.allocator.SetClusterRanges(c.ranges.List(infos)) || proxyChanged || !slices.Equal(networks, c.nodes.knownNetworks()) {
		c.reloadPools(ctx)
	} else if affectsPools {
		c.readPools(ctx)
	}
	for _, addr := range changed {
		if vip, exists := c.vip(viprequest.VIPName(addr)); exists {
			c.enqueueRequestersOf(vip)
		}
		for _, key := range c.configMaps.withAddress(addr) {
			c.configMapQueue.Add(key)
		}
	}
	return nil
}
