package bench

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

const (
	// linkMbit is what each node may send. It is so low that the links are the limit, and not the lab's processor.
	linkMbit = 20
	// With 24 connections a node gets none in one of 5,000 rounds.
	downloadConnections = 24
	downloadRounds      = 5
)

// downloadPool is the key of the only pool of BenchmarkDownloads.
const downloadPool = "downloads"

// BenchmarkDownloads measures downloads from pods on three nodes whose links are limited. With ServiceProxy, as with
// MetalLB, all answers leave by the link of the holder. With Transparent each leaves by the link of its own node.
func BenchmarkDownloads(b *testing.B) {
	s, _ := connect(b)
	nodes := []string{"n1", "n2", "n3"}
	isolated, err := scenario.Isolated(b.Context(), s, nodes[0])
	must(b, err)
	if isolated {
		b.Skip("an isolated datapath only masquerades")
	}
	c := &packetbed{testbed: &testbed{Scenario: s}, pools: map[string]string{}}
	c.pools[downloadPool] = s.TemporaryPool(b, scenario.OnNodes(nodes[0]), func(spec *v1alpha1.VIPPoolSpec) { spec.AllowServiceProxy = true })
	for _, node := range nodes {
		name := "download-" + node
		_, err := s.AddPod(b.Context(), cluster.Pod{
			Name: name, Node: node, Labels: map[string]string{"app": "download"},
			Listen: []string{fmt.Sprint("tcp:", portLines), fmt.Sprint("chargen:", portBulk)},
		})
		must(b, err)
		b.Cleanup(func() { must(b, s.DeletePod(context.Background(), name)) })
	}
	ours := c.downloadsBy(b, v1alpha1.ForwardTransparent, len(nodes))
	rival := c.downloadsBy(b, v1alpha1.ForwardServiceProxy, len(nodes))
	for _, node := range nodes {
		c.limitLink(b, node)
	}
	for b.Loop() {
		results := c.results(b, "client", "lab", "load", "--measure", "transfer", "--warm-up", "1s", "--for", "3s",
			"--rounds", strconv.Itoa(downloadRounds), "--connections", strconv.Itoa(downloadConnections),
			netip.AddrPortFrom(ours, portBulk).String(), netip.AddrPortFrom(rival, portBulk).String())
		var rates [2][]float64
		for _, round := range roundsOf(results, ours) {
			for i, result := range round {
				rates[i] = append(rates[i], result.PerSecond*8/1e6)
			}
		}
		b.ReportMetric(median(rates[0]), "Mbit/s")
		b.ReportMetric(median(rates[1]), "rival-Mbit/s")
		figures{"Mbit/s": rates[0]}.reportRatio(b, figures{"Mbit/s": rates[1]})
	}
}

// downloadsBy returns a VIP for the pods, as soon as all of them answer in the way of a forwarding.
func (c *packetbed) downloadsBy(b *testing.B, forwarding v1alpha1.Forwarding, pods int) netip.Addr {
	b.Helper()
	service := c.temporaryService(b, "download-"+strings.ToLower(string(forwarding)), func(service *corev1.Service) {
		scenario.IPv4Only(service)
		service.Spec.Selector = map[string]string{"app": "download"}
		service.Annotations = map[string]string{viprequest.AnnotationPool: c.pools[downloadPool], viprequest.AnnotationForwarding: string(forwarding)}
	})
	ctx := withTimeout(b.Context(), b)
	mode := corev1.LoadBalancerIPModeProxy
	if forwarding == v1alpha1.ForwardServiceProxy {
		mode = corev1.LoadBalancerIPModeVIP
	}
	vips, err := c.AddressesIn(ctx, mode, service.Name, 1)
	must(b, err)
	url, client := fmt.Sprint("tcp://", netip.AddrPortFrom(vips[0], portLines)), c.HostAddress(b, "client", true)
	answered := map[string]bool{}
	must(b, scenario.Until(ctx, func() error {
		answer, err := c.Output(ctx, "client", "sh", "-c", "echo | lab talk "+url)
		if err == nil && scenario.ContainsAddress(answer, client) == (forwarding == v1alpha1.ForwardTransparent) {
			pod, _, _ := strings.Cut(answer, " ")
			answered[pod] = true
		}
		if err == nil && len(answered) < pods {
			return fmt.Errorf("%s: only %v have answered by %s, and the last answer is %q", url, answered, forwarding, answer)
		}
		return err
	}))
	return vips[0]
}

// limitLink limits what a node sends, until the benchmark ends.
func (c *packetbed) limitLink(b *testing.B, node string) {
	b.Helper()
	_, err := c.Output(b.Context(), node, "tc", "qdisc", "add", "dev", "eth0", "root", "tbf",
		"rate", fmt.Sprint(linkMbit, "mbit"), "burst", "64kb", "latency", "50ms")
	must(b, err)
	b.Cleanup(func() {
		_, err := c.Output(context.Background(), node, "tc", "qdisc", "del", "dev", "eth0", "root")
		must(b, err)
	})
}
