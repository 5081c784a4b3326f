package bench

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// testbed contains the servers of BenchmarkDatapath and the balancers in front of them.
type testbed struct {
	*scenario.Scenario
	nodes    []string // of the backends
	backends []addressPair
	paths    [bothFamilies][]path
	others   []string // cluster IPs of the other Services
}

// ipFamily is an index of addressPair.
type ipFamily int

const (
	ipv4 ipFamily = iota
	ipv6
	bothFamilies
)

func (f ipFamily) String() string { return [...]string{"IPv4", "IPv6"}[f] }

// addressPair is an IPv4 and an IPv6 address.
type addressPair [bothFamilies]netip.Addr

func parseAddresses(v4, v6 string) addressPair {
	return addressPair{netip.MustParseAddr(v4), netip.MustParseAddr(v6)}
}

// Addresses that kube-proxy and keepalived balance.
var (
	addressIPTables = parseAddresses("10.87.230.1", "fd87::230:1")
	addressNFTables = parseAddresses("10.87.230.3", "fd87::230:3")
	keepalived      = []struct { // method is a word of ipvsadm
		kind, method, path string
		addr               addressPair
	}{
		{"NAT", "Masq", masquerade, parseAddresses("10.87.240.1", "fd87::240:1")},
		{"DR", "Route", "direct", parseAddresses("10.87.240.2", "fd87::240:2")},
		{"TUN", "Tunnel", "tunnel", parseAddresses("10.87.240.3", "fd87::240:3")},
	}
)

const (
	pathDirect     = "straight"
	pathIPTables   = "kube-proxy-iptables"
	pathNFTables   = "kube-proxy-nftables"
	pathKeepalived = "keepalived-"
	pathVIP        = "vip-"
	masquerade     = "masquerade"
)

func newTestbed(b *testing.B, s *scenario.Scenario) *testbed {
	b.Helper()
	c := &testbed{Scenario: s, nodes: []string{nodeBackend1, nodeBackend2}}
	for _, node := range c.nodes {
		s.Serve(b, node, fmt.Sprintf("tcp:%d", portLines), fmt.Sprintf("udp:%d", portLines),
			fmt.Sprintf("chargen:%d", portBulk))
		c.backends = append(c.backends, c.addressesOf(b, node))
	}
	for _, node := range []string{nodeIPTables, nodeNFTables, nodeKeepalived} {
		c.removeFairlead(b, node)
	}
	c.add(pathDirect, c.backends[0])
	c.balanceByKubeProxy(b)
	c.balanceByKeepalived(b)
	c.balanceByVIPs(b)
	targets := []string{"lab", "probe", "--until-answer", "--for", "60s"}
	for _, path := range slices.Concat(c.paths[:]...) {
		for _, protocol := range []string{"tcp", "udp"} {
			targets = append(targets,
				fmt.Sprintf("%s://%s", protocol, netip.AddrPortFrom(path.addr, portLines)))
		}
	}
	_, err := s.Output(b.Context(), "client", targets...)
	must(b, err)
	return c
}

// add adds a path for each family that has an address.
func (c *testbed) add(name string, to addressPair, rivals ...string) {
	for family, addr := range to {
		if addr.IsValid() {
			c.paths[family] = append(c.paths[family], path{name: name, addr: addr, rivals: rivals})
		}
	}
}

func (c *testbed) addressesOf(b *testing.B, host string) addressPair {
	b.Helper()
	return addressPair{c.HostAddress(b, host, true), c.HostAddress(b, host, false)}
}

// removeFairlead removes Fairlead from a node where the benchmark measures another balancer.
func (c *testbed) removeFairlead(b *testing.B, node string) {
	b.Helper()
	ctx := withTimeout(b.Context(), b)
	must(b, c.SetMaintenance(ctx, node, true))
	must(b, c.Fault(ctx, cluster.StopSpeaker, node))
	_, err := c.Output(ctx, node, "sh", "-c",
		"ipvsadm -C && nft add table inet fairlead && nft delete table inet fairlead")
	must(b, err)
	b.Cleanup(func() {
		must(b, c.Fault(context.Background(), cluster.StartSpeaker, node))
		must(b, c.SetMaintenance(context.Background(), node, false))
	})
}

// addService creates a Service for the servers. The servers are on the network of the nodes, and a
// VIP may be on the same nodes. So the Service has no selector, and the benchmark writes the
// endpoints. change modifies the Service before its creation, and may add a selector.
func (c *testbed) addService(
	ctx context.Context, name string, change func(*corev1.Service),
) (*corev1.Service, error) {
	var ports []corev1.ServicePort
	for label, port := range map[string]int32{
		"lines": portLines, "bulk": portBulk, "nobody": portClosed,
	} {
		ports = append(ports, corev1.ServicePort{
			Name: label, Protocol: corev1.ProtocolTCP, Port: port,
			TargetPort: intstr.FromInt32(port),
		})
	}
	service, err := c.CreateService(ctx, scenario.Service(name, func(service *corev1.Service) {
		service.Spec.Selector, service.Spec.Ports = nil, ports
		change(service)
	}))
	if err != nil || service.Spec.Selector != nil {
		return service, err
	}
	for _, family := range service.Spec.IPFamilies {
		if err := c.addEndpoints(ctx, service, family); err != nil {
			return nil, err
		}
	}
	return service, nil
}

// addEndpoints creates the endpoints of one family.
func (c *testbed) addEndpoints(
	ctx context.Context, service *corev1.Service, of corev1.IPFamily,
) error {
	slice := &discoveryv1.EndpointSlice{
		Name: service.Name + "-" + strings.ToLower(string(of)), Namespace: service.Namespace,
		Labels: map[string]string{
			discoveryv1.LabelServiceName: service.Name, discoveryv1.LabelManagedBy: "bench",
		},
		AddressType: discoveryv1.AddressType(of),
	}
	for _, port := range service.Spec.Ports {
		slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{
			Name: &port.Name, Port: &port.Port, Protocol: &port.Protocol,
		})
	}
	for i, node := range c.nodes {
		addr := c.backends[i][ipv4]
		if of == corev1.IPv6Protocol {
			addr = c.backends[i][ipv6]
		}
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
			Addresses: []string{addr.String()}, NodeName: &node,
		})
	}
	_, err := c.Core.DiscoveryV1().EndpointSlices(service.Namespace).Create(ctx, slice,
		metav1.CreateOptions{})
	return err
}

// temporaryService creates a Service that takes datagrams, too. The Service ends with the
// benchmark.
func (c *testbed) temporaryService(
	b *testing.B, name string, change func(*corev1.Service),
) *corev1.Service {
	b.Helper()
	service, err := c.addService(b.Context(), name, func(service *corev1.Service) {
		service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{
			Name: "datagrams", Protocol: corev1.ProtocolUDP, Port: portLines,
			TargetPort: intstr.FromInt32(portLines),
		})
		change(service)
	})
	must(b, err)
	b.Cleanup(func() {
		must(b, c.Core.CoreV1().Services(scenario.Namespace).Delete(context.Background(), name,
			metav1.DeleteOptions{}))
	})
	return service
}

// balanceByKubeProxy creates a Service with a status that gives the addresses to kube-proxy. In
// place of an announcement, a route of the client leads each address to a node.
func (c *testbed) balanceByKubeProxy(b *testing.B) {
	b.Helper()
	ctx := withTimeout(b.Context(), b)
	service := c.temporaryService(b, "bench-kube-proxy", func(service *corev1.Service) {
		class := "example.com/none"
		service.Spec.LoadBalancerClass = &class
	})
	mode := corev1.LoadBalancerIPModeVIP
	for _, balancer := range []struct {
		name, node string
		to         addressPair
	}{
		{pathIPTables, nodeIPTables, addressIPTables},
		{pathNFTables, nodeNFTables, addressNFTables},
	} {
		node := c.addressesOf(b, balancer.node)
		for family, addr := range balancer.to {
			service.Status.LoadBalancer.Ingress = append(service.Status.LoadBalancer.Ingress,
				corev1.LoadBalancerIngress{IP: addr.String(), IPMode: &mode})
			_, err := c.Output(ctx, "client", "ip", "route", "replace", addr.String(), "via",
				node[family].String())
			must(b, err)
		}
		c.add(balancer.name, balancer.to)
	}
	_, err := c.Core.CoreV1().Services(scenario.Namespace).UpdateStatus(ctx, service,
		metav1.UpdateOptions{})
	must(b, err)
}

// balanceByVIPs creates a Service for each kind of forwarding, and another Service whose VIP is
// beside kube-proxy in mode iptables. An isolated datapath only masquerades.
func (c *testbed) balanceByVIPs(b *testing.B) {
	b.Helper()
	speakers, err := c.Core.AppsV1().DaemonSets(scenario.SystemNamespace).Get(b.Context(),
		"fairlead-speaker", metav1.GetOptions{})
	must(b, err)
	isolated := strings.Contains(fmt.Sprint(speakers.Spec.Template.Spec.Containers[0].Args),
		"--placement=isolated")
	for _, balancer := range keepalived {
		if !isolated || balancer.path == masquerade {
			c.balanceByVIP(b, nodeVIP, balancer.path, balancer.path, []string{
				pathDirect, pathKeepalived + balancer.path, pathNFTables, pathIPTables,
			})
		}
	}
	c.balanceByVIP(b, nodeVIPIPTables, "masquerade-beside-iptables", masquerade,
		[]string{pathIPTables})
}

func (c *testbed) balanceByVIP(b *testing.B, node, name, forwarding string, rivals []string) {
	b.Helper()
	pool := c.TemporaryPool(b, scenario.OnNodes(node))
	service := c.temporaryService(b, "bench-"+name, func(service *corev1.Service) {
		service.Annotations = map[string]string{
			viprequest.AnnotationPool: pool, viprequest.AnnotationForwarding: forwarding,
		}
	})
	ctx := withTimeout(b.Context(), b)
	vips, err := c.Addresses(ctx, service.Name, int(bothFamilies))
	must(b, err)
	var to addressPair
	for _, vip := range vips {
		if holder, err := c.Holder(ctx, vip, ""); err != nil || holder != node {
			b.Fatalf("VIP %s is held by %s, want %s: %v", vip, holder, node, err)
		}
		if vip.Is4() {
			to[ipv4] = vip
		} else {
			to[ipv6] = vip
		}
	}
	c.add(pathVIP+name, to, rivals...)
}

// fillTimeout bounds how long all instances of kube-proxy need for 1,000 Services. They share the
// only processor of the lab.
const fillTimeout = 10 * time.Minute

// fill creates other Services for the same servers until there are enough. It waits until every
// kube-proxy has programmed the last Service.
func (c *testbed) fill(b *testing.B, others int) {
	b.Helper()
	clusterIPs := make([]string, others)
	group, ctx := errgroup.WithContext(b.Context())
	group.SetLimit(16)
	for i := len(c.others); i < others; i++ {
		group.Go(func() error {
			service, err := c.addService(ctx, fmt.Sprintf("other-%d", i),
				func(service *corev1.Service) {
					scenario.IPv4Only(service)
					service.Spec.Type = corev1.ServiceTypeClusterIP
				})
			if err == nil {
				clusterIPs[i] = service.Spec.ClusterIP
			}
			return err
		})
	}
	must(b, group.Wait())
	c.others = append(c.others, clusterIPs[len(c.others):]...)
	programmed, cancel := context.WithTimeoutCause(b.Context(), fillTimeout,
		fmt.Errorf("waited %v", fillTimeout))
	defer cancel()
	nodes, err := c.Nodes(b.Context())
	must(b, err)
	for _, node := range nodes {
		command := []string{"nft", "list", "map", "ip", "kube-proxy", "service-ips"}
		if node == nodeIPTables || node == nodeVIPIPTables {
			command = []string{"iptables-save", "-t", "nat"}
		}
		must(b, scenario.Until(programmed, func() error {
			rules, err := c.Output(programmed, node, command...)
			if err != nil {
				return err
			}
			for _, addr := range c.others {
				if !strings.Contains(rules, addr) {
					time.Sleep(time.Second) // a list takes processor time from kube-proxy
					return errors.New("kube-proxy of node " + node + " has not programmed " + addr)
				}
			}
			return nil
		}))
	}
}
