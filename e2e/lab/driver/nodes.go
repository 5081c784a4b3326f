package driver

import (
	"context"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// createNode creates a Node object with the condition Ready, like a kubelet.
func (d *Driver) createNode(ctx context.Context, i int) error {
	f := d.config.Families
	name := topology.Node(i)
	object := &corev1.Node{
		Name:   name,
		Labels: map[string]string{corev1.LabelHostname: name, corev1.LabelOSStable: "linux"},
		// A kubelet sets this annotation, and flannel panics on a Node without any.
		Annotations: map[string]string{"volumes.kubernetes.io/controller-managed-attach-detach": "true"},
	}
	if i <= d.config.ControlPlanes {
		object.Labels["node-role.kubernetes.io/control-plane"] = ""
	}
	for _, cidr := range f.PodCIDRs(i) {
		object.Spec.PodCIDRs = append(object.Spec.PodCIDRs, cidr.String())
	}
	object.Spec.PodCIDR = object.Spec.PodCIDRs[0]
	created, err := d.kube.CoreV1().Nodes().Create(ctx, object, metav1.CreateOptions{})
	if err != nil {
		return fmt.Errorf("create Node: %w", err)
	}
	created.Status = corev1.NodeStatus{
		Conditions: nodeConditions(),
		Addresses:  []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: name}},
		Capacity: corev1.ResourceList{corev1.ResourcePods: *resource.NewQuantity(topology.MaxPods,
			resource.DecimalSI)},
		NodeInfo: corev1.NodeSystemInfo{
			KubeletVersion: "lab", OSImage: "network namespace", OperatingSystem: "linux",
		},
	}
	created.Status.Allocatable = created.Status.Capacity
	for _, address := range topology.Addresses(f.NodeAddresses(i)) {
		created.Status.Addresses = append(created.Status.Addresses,
			corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: address.String()})
	}
	if _, err := d.kube.CoreV1().Nodes().UpdateStatus(ctx, created, metav1.UpdateOptions{}); err !=
		nil {
		return fmt.Errorf("update Node status: %w", err)
	}
	return nil
}

// nodeConditions returns the conditions of a living node.
func nodeConditions() []corev1.NodeCondition {
	now := metav1.Now()
	return []corev1.NodeCondition{{
		Type: corev1.NodeReady, Status: corev1.ConditionTrue, Reason: "Lab",
		Message:           "a network namespace of the lab",
		LastHeartbeatTime: now, LastTransitionTime: now,
	}}
}

// nodeNumbers returns the numbers of the cluster's nodes.
func (d *Driver) nodeNumbers() []int {
	numbers := make([]int, d.config.Nodes)
	for k := range numbers {
		numbers[k] = d.x.nodes + k + 1
	}
	return numbers
}

// addNodes creates the hosts of all nodes.
func (d *Driver) addNodes(ctx context.Context) error {
	for _, i := range d.nodeNumbers() {
		n := &node{name: topology.Node(i), index: i, cuts: map[cluster.FaultKind]bool{}}
		if err := d.addNode(ctx, n); err != nil {
			return err
		}
		d.mu.Lock()
		d.nodes = append(d.nodes, n)
		d.mu.Unlock()
	}
	return nil
}

// addNode creates the host of a node and starts its firewall.
func (d *Driver) addNode(ctx context.Context, n *node) error {
	add := d.addRoutingHost
	if d.config.hasPlugin() {
		add = d.addBareHost
	}
	if err := add(ctx, n.index); err != nil {
		return err
	}
	return d.startFirewall(ctx, n)
}

// addBareHost creates the host of node i for a real plugin.
func (d *Driver) addBareHost(ctx context.Context, i int) error {
	if err := d.addRemote(ctx, d.config.Families.BareNodeHost(i)); err != nil {
		return err
	}
	if d.config.hasCilium() {
		if err := d.do(ctx, topology.Node(i), nil, d.ciliumScript(), "boot", d.ciliumGroup(topology.Node(i))); err != nil {
			return err
		}
	}
	if d.config.hasCalico() {
		if err := d.doAsCalico(ctx, i, d.calicoScript(), "boot", d.config.Calico); err != nil {
			return err
		}
	}
	return d.useRealFrames(ctx, topology.Node(i))
}

// addRoutingHost creates the host of node i and configures it like a network plugin: pods reach
// addresses outside the cluster with the node's address.
func (d *Driver) addRoutingHost(ctx context.Context, i int) error {
	f := d.config.Families
	onLAN := d.nodeNumbers()
	if d.config.DataNetwork {
		onLAN = nil
	}
	if err := d.addRemote(ctx, f.NodeHost(i, onLAN)); err != nil {
		return err
	}
	var rules strings.Builder
	for k, pods := range f.PodCIDRs(i) {
		family := "ip6"
		if pods.Addr().Is4() {
			family = "ip"
		}
		fmt.Fprintf(&rules, "\t\t%s saddr %s %s daddr != %s masquerade\n",
			family, pods, family, f.ClusterCIDRs()[k])
	}
	script := "table inet lab-network {\n\tchain postrouting {\n\t\ttype nat hook postrouting " +
		"priority srcnat;\n" +
		rules.String() + "\t}\n}\n"
	err := d.do(ctx, topology.Node(i), strings.NewReader(script), "nft", "-f", "-")
	return err
}
