package standalone

import (
	"cmp"
	"context"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/kube"
)

// Cluster presents the configuration file to the speaker as if it were a Kubernetes cluster, in which each host is a
// Node.
type Cluster struct {
	host string // name of this host

	mu    sync.Mutex
	vips  []*v1alpha1.VIP
	nodes []*corev1.Node
}

// NewCluster returns a Cluster without VIPs. host is the name of this host.
func NewCluster(host string) *Cluster {
	return &Cluster{host: host}
}

// Set replaces the VIPs and hosts, and reports whether anything changed. own are the addresses of this host. Unchanged
// objects keep their pointers, because the speaker detects changes by comparing pointers.
func (c *Cluster) Set(file *lbyaml.HostFile, own []netip.Addr) (changed bool) {
	nodes := nodesOf(file.Hosts, c.host, own)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !reflect.DeepEqual(c.nodes, nodes) {
		c.nodes, changed = nodes, true
	}
	vips := slices.Clone(file.VIPs)
	for i, vip := range vips {
		if last := find(c.vips, vip.Name); last != nil && reflect.DeepEqual(last.Spec, vip.Spec) {
			vips[i] = last
		}
	}
	if !slices.Equal(c.vips, vips) {
		c.vips, changed = vips, true
	}
	return changed
}

// nodesOf returns a Node for each entry of the file's hosts list, sorted by name. All entries that refer to this host,
// whose addresses are own, are merged into one Node. Another host becomes two Nodes if the file lists its IPv4 and IPv6
// addresses as separate entries.
func nodesOf(hosts []lbyaml.Host, self string, own []netip.Addr) []*corev1.Node {
	node := func(name string) *corev1.Node {
		ready := corev1.NodeCondition{Type: corev1.NodeReady, Status: corev1.ConditionTrue}
		return &corev1.Node{
			Name:   name,
			Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{ready}},
		}
	}

	this := node(self)
	nodes := []*corev1.Node{this}
	for _, host := range hosts {
		target := this
		if !IsHost(host, own) {
			target = node(host.Addresses[0].String())
			nodes = append(nodes, target)
		}
		for _, addr := range host.Addresses {
			target.Status.Addresses = append(target.Status.Addresses,
				corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: addr.String()})
		}
	}

	slices.SortFunc(nodes, func(a, b *corev1.Node) int { return cmp.Compare(a.Name, b.Name) })
	return nodes
}

// IsHost reports whether an entry in the file's hosts refers to the host that has the addresses own.
func IsHost(host lbyaml.Host, own []netip.Addr) bool {
	return slices.ContainsFunc(host.Addresses,
		func(addr netip.Addr) bool { return slices.Contains(own, addr) })
}

// Start returns immediately. There is no cache to fill, because Set provides the objects.
func (c *Cluster) Start(context.Context) error { return nil }

// Wait returns at once.
func (c *Cluster) Wait() {}

// WatchNodes does nothing and returns true. There is nothing to watch, because Set provides the Nodes.
func (c *Cluster) WatchNodes(context.Context, string) bool { return true }

// VIPs returns the VIPs of the file, sorted by name.
func (c *Cluster) VIPs() []*v1alpha1.VIP {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.vips
}

// VIP returns the VIP with a name, or nil.
func (c *Cluster) VIP(name string) *v1alpha1.VIP { return find(c.VIPs(), name) }

// find returns the VIP with a name, or nil. The VIPs are sorted by name.
func find(vips []*v1alpha1.VIP, name string) *v1alpha1.VIP {
	i, found := slices.BinarySearchFunc(vips, name,
		func(v *v1alpha1.VIP, name string) int { return cmp.Compare(v.Name, name) })
	if !found {
		return nil
	}
	return vips[i]
}

// Nodes returns the hosts of the file, sorted by name.
func (c *Cluster) Nodes() []*corev1.Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes
}

// EndpointSlices returns nothing: a file lists backends by address.
func (c *Cluster) EndpointSlices(types.NamespacedName) []*discoveryv1.EndpointSlice { return nil }

// WriteVIPStatus does nothing, because there is no API server to write to. The command "fairlead-lb status" gets its
// information directly from the running speaker.
func (c *Cluster) WriteVIPStatus(context.Context, *v1alpha1.VIP, kube.VIPReport) error { return nil }
