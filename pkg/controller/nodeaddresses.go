package controller

import (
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
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/election"
	listers "github.com/fairlead/fairlead/pkg/generated/listers/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	nodeplan "github.com/fairlead/fairlead/pkg/plan"
)

// nodeAddresses finds the addresses that belong to nodes, to their networks and to their routers, from
// Node objects, BGPPeers and the heartbeats of speakers. One goroutine may call look at a time.
type nodeAddresses struct {
	nodes      corelisters.NodeLister
	peers      listers.BGPPeerLister
	peersRead  cache.InformerSynced
	factory    informers.SharedInformerFactory
	heartbeats func(name string) (*coordinationv1.Lease, bool)
	own        nodeplan.OwnAddresses
	networks   atomic.Pointer[[]netip.Prefix]
	proxy      atomic.Pointer[proxySupport]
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

// nodesDelay collects several changes of nodes. A speaker could write its heartbeat all the time.
const nodesDelay = 500 * time.Millisecond

// watchNodes makes the informers of Nodes and heartbeats. Both call look soon after an address
// changed.
func (c *Controller) watchNodes() error {
	look := func() { c.poolQueue.AddAfter(poolItem{nodes: true}, nodesDelay) }
	nodes := c.coreInformers.Core().V1().Nodes()
	c.nodes.nodes = nodes.Lister()
	c.nodes.factory = informers.NewSharedInformerFactoryWithOptions(c.config.Core, 0,
		informers.WithNamespace(c.config.SpeakerNamespace), informers.WithTransform(trim),
		informers.WithTweakListOptions(func(o *metav1.ListOptions) {
			o.LabelSelector = election.LabelLease + "=" + election.KindHeartbeat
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
				look()
			}
		},
		gone: func(*corev1.Node) { look() },
	})
	if err != nil {
		return err
	}
	ofLeases, err := leases.AddEventHandler(handler[*coordinationv1.Lease]{
		changed: func(old, lease *coordinationv1.Lease) {
			if old == nil || !maps.Equal(old.Annotations, lease.Annotations) {
				look()
			}
		},
		gone: func(*coordinationv1.Lease) { look() },
	})
	if err != nil {
		return err
	}
	c.synced = append(c.synced, ofNodes.HasSynced, ofLeases.HasSynced)
	return c.watchPeers(look)
}

// watchPeers makes the informer of BGPPeers. The controller does not need it to be ready: a cluster may
// lack the definition of BGPPeers, or the right to read them, for a while after an upgrade.
func (c *Controller) watchPeers(look func()) error {
	peers := c.ourInformers.Fairlead().V1alpha1().BGPPeers()
	c.nodes.peers, c.nodes.peersRead = peers.Lister(), peers.Informer().HasSynced
	_, err := peers.Informer().AddEventHandler(handler[*v1alpha1.BGPPeer]{
		changed: func(old, peer *v1alpha1.BGPPeer) {
			if old == nil || !slices.Equal(old.Spec.Addresses, peer.Spec.Addresses) {
				c.poolQueue.Add(poolItem{nodes: true}) // a pool may come from the same file
			}
			if old == nil {
				c.queuePoolsOf(peer)
			}
		},
		gone: func(peer *v1alpha1.BGPPeer) {
			look()
			c.queuePoolsOf(peer)
		},
	})
	return err
}

// peersWait is how long the first allocation waits for the BGPPeers.
const peersWait = 3 * time.Second

// awaitPeers waits a moment until the BGPPeers are known.
func (n *nodeAddresses) awaitPeers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, peersWait)
	defer cancel()
	cache.WaitForCacheSync(ctx.Done(), n.peersRead)
}

// look returns the owner of each address. Unless recheck is 0, the caller looks again after that
// time.
func (n *nodeAddresses) look(
	nodes []*corev1.Node, peers []*v1alpha1.BGPPeer, now time.Time,
) (owners map[netip.Addr]nodeplan.Owner, recheck time.Duration) {
	slices.SortFunc(nodes, func(a, b *corev1.Node) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(peers, func(a, b *v1alpha1.BGPPeer) int { return strings.Compare(a.Name, b.Name) })
	n.gateways = map[netip.Addr]int{}
	machines := make([]nodeplan.NodeInfo, 0, len(nodes))
	var proxy proxySupport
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
		machines = append(machines, kube.NodeInfo(node, info.NodeInfo(true)))
	}
	n.proxy.Store(&proxy)
	n.networks.Store(new(networksOf(nodes, machines)))
	_, recheck = n.own.See(machines, peers, now)
	return n.own.All(), recheck
}

// vouch lists the owned addresses for which more than one speaker's report speaks: the addresses in
// Node objects and BGPPeers, those that a network around a node's address has for itself, and the
// gateways of two nodes or of the only node. The token of one speaker is enough to report any other
// address.
func (n *nodeAddresses) vouch(
	nodes []*corev1.Node, owners map[netip.Addr]nodeplan.Owner,
) map[netip.Addr]bool {
	byNode, vouched := map[string][]netip.Addr{}, map[netip.Addr]bool{}
	for _, node := range nodes {
		byNode[node.Name] = kube.NodeAddresses(node)
		for _, addr := range byNode[node.Name] {
			vouched[addr] = true
		}
	}
	for addr, owner := range owners {
		if owner.Peer != "" || owner.Gateway && n.gateways[addr] >= min(2, len(nodes)) ||
			owner.Network.IsValid() && slices.ContainsFunc(byNode[owner.Node], owner.Network.Contains) {
			vouched[addr] = true
		}
	}
	return vouched
}

// followNodes updates the allocator after addresses of nodes changed.
func (c *Controller) followNodes(ctx context.Context) error {
	nodes, err := c.nodes.nodes.List(labels.Everything())
	if err != nil {
		return fmt.Errorf("list Nodes from the cache: %w", err)
	}
	peers, err := c.nodes.peers.List(labels.Everything())
	if err != nil {
		return fmt.Errorf("list BGPPeers from the cache: %w", err)
	}
	networks, refusal := c.nodes.knownNetworks(), c.nodes.proxy.Load().refusal()
	owners, recheck := c.nodes.look(nodes, peers, c.config.Now())
	if recheck > 0 {
		c.poolQueue.AddAfter(poolItem{nodes: true}, recheck)
	}
	ranges := c.ranges.all()
	for _, node := range nodes { // look sorted them
		for _, network := range kube.PodNetworks(node) {
			ranges = append(ranges, ipam.ClusterRange{Network: network, Use: "pods"})
		}
	}
	changed, pooled := c.allocator.SetOwners(owners, c.nodes.vouch(nodes, owners))
	proxyChanged := refusal != c.nodes.proxy.Load().refusal()
	if c.allocator.SetRanges(ranges) || proxyChanged || !slices.Equal(networks, c.nodes.knownNetworks()) {
		c.rebuild(ctx)
	} else if pooled {
		c.readPools(ctx)
	}
	for _, addr := range changed {
		if vip, exists := c.vip(viprequest.VIPName(addr)); exists {
			c.enqueueTenantsOf(vip)
		}
		for _, key := range c.maps.withAddress(addr) {
			c.mapQueue.Add(key)
		}
	}
	return nil
}
