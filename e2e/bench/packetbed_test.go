package bench

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// The nodes of BenchmarkPackets. All have kube-proxy in mode nftables, and a pod.
const (
	nodeFar     = "n1" // has the backends, and is a standby
	nodePlain   = "n2" // has no Fairlead, and balances by kube-proxy
	nodeHolder  = "n3" // holds all VIPs
	nodeIdle    = "n4" // has a speaker, and nothing to do with VIPs
	nodeThird   = "n5" // is a standby, because three speakers never rest
	packetNodes = 5

	transparent = "transparent"
)

// The backends are the pods of the nodes, and one node itself.
const farPod, plainPod, holderPod, idlePod, standbyPod = "pod-n1", "pod-n2", "pod-n3", "pod-n4", "pod-n5"
const farHost = nodeFar

// portsIdle take the idle connections. A node can masquerade some 64,000 connections to one port.
var portsIdle = []uint16{83, 84, 85}

// packetbed contains the backends of BenchmarkPackets, and makes ways to them.
type packetbed struct {
	*testbed
	families   []ipFamily             // that are measured
	pools      map[string]string      // by holder
	ends       map[string]addressPair // by pod
	namespaces map[string]string      // by host
	made       int                    // Services for kube-proxy
	// The last addresses that kube-proxy and the client got.
	balanced, sources addressPair
}

// newPacketbed makes the nodes of BenchmarkPackets.
func newPacketbed(b *testing.B, s *scenario.Scenario) *packetbed {
	b.Helper()
	c := packetbedWithPods(b, s, nodeFar, nodePlain, nodeHolder, nodeIdle, nodeThird)
	c.removeFairlead(b, nodePlain)
	c.pools[nodeHolder] = s.TemporaryPool(b, scenario.OnNodes(nodeHolder, nodeFar, nodeThird), func(spec *v1alpha1.VIPPoolSpec) {
		spec.PreferredNodes = []v1alpha1.PreferredNodes{{Weight: 100, NodeSelector: *scenario.NodesNamed(nodeHolder)}}
	})
	return c
}

// packetbedWithPods gives some nodes a pod each, which the client reaches through its node.
func packetbedWithPods(b *testing.B, s *scenario.Scenario, nodes ...string) *packetbed {
	b.Helper()
	c := &packetbed{
		testbed: &testbed{Scenario: s}, ends: map[string]addressPair{}, namespaces: map[string]string{},
		families: []ipFamily{ipv4, ipv6}, pools: map[string]string{},
		balanced: parseAddresses("10.87.230.0", "fd87::230:0"), sources: parseAddresses("10.87.2.0", "fd87::2:0"),
	}
	listen := fmt.Sprintf("tcp:%d", portLines)
	s.Serve(b, farHost, listen)
	c.nodes, c.backends = []string{farHost}, []addressPair{c.addressesOf(b, farHost)}
	for _, node := range nodes {
		name := podOf(node)
		_, err := s.AddPod(b.Context(), cluster.Pod{
			Name: name, Node: node, Listen: []string{listen}, Labels: map[string]string{"app": name},
		})
		must(b, err)
		b.Cleanup(func() { must(b, s.DeletePod(context.Background(), name)) })
		c.ends[name] = c.addressesOf(b, name)
		c.route(b, c.ends[name], node)
	}
	return c
}

func podOf(node string) string { return "pod-" + node }

// route lets the client reach addresses through a node.
func (c *packetbed) route(b *testing.B, to addressPair, node string) {
	b.Helper()
	for family, via := range c.addressesOf(b, node) {
		_, err := c.Output(b.Context(), "client", "ip", "route", "replace", to[family].String(), "via", via.String())
		must(b, err)
	}
}

// newSources gives the client an address for each target, and returns the first. Deprecated addresses are
// not chosen for other connections.
func (c *packetbed) newSources(b *testing.B, targets []netip.AddrPort) netip.Addr {
	b.Helper()
	last, options := &c.sources[ipv6], "/64 dev eth0 nodad preferred_lft 0"
	if targets[0].Addr().Is4() {
		last, options = &c.sources[ipv4], "/16 dev eth0"
	}
	first := last.Next()
	var commands []string
	for range targets {
		*last = last.Next()
		commands = append(commands, "ip addr add "+last.String()+options)
	}
	_, err := c.Output(b.Context(), "client", "sh", "-ec", strings.Join(commands, "\n"))
	must(b, err)
	return first
}

// serviceFor creates a Service with one backend.
func (c *packetbed) serviceFor(b *testing.B, name, backend string, change func(*corev1.Service)) *corev1.Service {
	b.Helper()
	return c.temporaryService(b, name+"-"+backend, func(service *corev1.Service) {
		if backend != farHost {
			service.Spec.Selector = map[string]string{"app": backend}
		}
		service.Spec.AllocateLoadBalancerNodePorts = new(bool)
		for _, port := range portsIdle {
			service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{
				Name: fmt.Sprint("idle-", port), Protocol: corev1.ProtocolUDP, Port: int32(port),
			})
		}
		change(service)
	})
}

// byKubeProxy returns addresses that kube-proxy of the node without Fairlead balances.
func (c *packetbed) byKubeProxy(b *testing.B, backend string) addressPair {
	b.Helper()
	c.made++
	service := c.serviceFor(b, fmt.Sprint("kube-proxy-", c.made), backend, func(service *corev1.Service) {
		service.Spec.LoadBalancerClass = new("example.com/none")
	})
	for family, last := range c.balanced {
		c.balanced[family] = last.Next()
		service.Status.LoadBalancer.Ingress = append(service.Status.LoadBalancer.Ingress,
			corev1.LoadBalancerIngress{IP: last.Next().String(), IPMode: new(corev1.LoadBalancerIPModeVIP)})
	}
	_, err := c.Core.CoreV1().Services(scenario.Namespace).UpdateStatus(b.Context(), service, metav1.UpdateOptions{})
	must(b, err)
	c.route(b, c.balanced, nodePlain)
	c.awaitAnswers(b, c.balanced, false)
	return c.balanced
}

// byVIP returns VIPs of the holder.
func (c *packetbed) byVIP(b *testing.B, forwarding, backend string) addressPair {
	b.Helper()
	return c.byVIPOf(b, nodeHolder, forwarding, backend)
}

// byVIPOf returns VIPs of a node that has a pool.
func (c *packetbed) byVIPOf(b *testing.B, node, forwarding, backend string) (to addressPair) {
	b.Helper()
	service := c.serviceFor(b, node+"-"+forwarding, backend, func(service *corev1.Service) {
		service.Annotations = map[string]string{viprequest.AnnotationPool: c.pools[node], viprequest.AnnotationForwarding: forwarding}
	})
	vips, err := c.Addresses(withTimeout(b.Context(), b), service.Name, int(bothFamilies))
	must(b, err)
	to = addressPair(vips)
	if to[ipv4].Is6() {
		to[ipv4], to[ipv6] = to[ipv6], to[ipv4]
	}
	for _, vip := range vips {
		if holder, err := c.Holder(withTimeout(b.Context(), b), vip, ""); err != nil || holder != node {
			b.Fatalf("VIP %s is held by %s, want %s: %v", vip, holder, node, err)
		}
	}
	c.awaitAnswers(b, to, forwarding != masquerade)
	return to
}

// awaitUntracked waits until the connections to VIPs skip conntrack on the holder.
func (c *packetbed) awaitUntracked(b *testing.B, to addressPair) {
	b.Helper()
	ctx := withTimeout(b.Context(), b)
	for family, set := range []string{"untracked4", "untracked6"} {
		must(b, scenario.Until(ctx, func() error {
			_, err := c.Output(ctx, nodeHolder, "sh", "-c", fmt.Sprintf(
				"nft get element inet fairlead %s { %s . 6 . %d } || { sleep 2; false; }", set, to[family], portClosed))
			return err
		}))
	}
}

// awaitRest waits until the speaker that is no candidate has removed its rules.
func (c *packetbed) awaitRest(b *testing.B) {
	b.Helper()
	ctx := withTimeout(b.Context(), b)
	must(b, scenario.Until(ctx, func() error {
		rules, err := c.Output(ctx, nodeIdle, "sh", "-c", "sleep 1; nft list table inet fairlead")
		if strings.Contains(rules, "hook") {
			return fmt.Errorf("node %s still has chains with hooks", nodeIdle)
		}
		return err
	}))
}

// awaitAnswers waits until a backend answers. A backend that shall see the client must name it: Fairlead
// masquerades until the other way works.
func (c *packetbed) awaitAnswers(b *testing.B, to addressPair, seesClient bool) {
	b.Helper()
	ctx := withTimeout(b.Context(), b)
	for family, client := range c.addressesOf(b, "client") {
		url := fmt.Sprintf("tcp://%s", netip.AddrPortFrom(to[family], portLines))
		must(b, scenario.Until(ctx, func() error {
			answer, err := c.Output(ctx, "client", "sh", "-c", "echo | lab talk "+url)
			if err == nil && seesClient && !strings.Contains(answer, client.String()) {
				return fmt.Errorf("%s answers %q, want the client %s", url, answer, client)
			}
			return err
		}))
	}
}
