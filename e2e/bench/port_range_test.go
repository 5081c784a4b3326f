package bench

import (
	"context"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// rangeContender is a Service with two nodes of its own. Both contenders have port 80, and the same pod.
type rangeContender struct {
	name, addresses string
	nodes           []string
	change          func(*corev1.Service)
	vip             netip.Addr
}

// BenchmarkPortRange compares a range of 50,000 ports with one port. It needs a lab with five nodes.
func BenchmarkPortRange(b *testing.B) {
	s, ctx := connect(b)
	_, err := s.AddPod(ctx, cluster.Pod{
		Name: "ports", Namespace: scenario.Namespace, Node: "n5", Labels: map[string]string{"app": "ports"},
		Listen: []string{"http:8080", "tcp:10000"},
	})
	must(b, err)
	contenders := []*rangeContender{
		{name: "port", addresses: "10.87.31.1/32", nodes: []string{"n1", "n2"}, change: func(service *corev1.Service) {
			service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{Name: "more", Port: 10000})
		}},
		{name: "range", addresses: "10.87.31.2/32", nodes: []string{"n3", "n4"}, change: func(service *corev1.Service) {
			service.Annotations[viprequest.AnnotationPortRanges] = "10000-59999"
		}},
	}
	var targets []string
	for _, c := range contenders {
		c.create(b, s)
		targets = append(targets, netip.AddrPortFrom(c.vip, 10000).String())
	}
	rates := ratesOf(b, s, load.Connect, targets)
	for i, c := range contenders {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(median(rates[targets[i]]), "conn/s")
				b.ReportMetric(medianRatio(rates[targets[i]], rates[targets[0]]), "of-one-port")
				c.reportSizes(b, s)
				b.ReportMetric(c.timeTest(b), "test-s")
				b.ReportMetric(c.timeFailovers(b, s), "failover-ms")
			}
		})
	}
}

func (c *rangeContender) create(b *testing.B, s *scenario.Scenario) {
	b.Helper()
	s.NamedPool(b, c.name, func(pool *v1alpha1.VIPPool) { scenario.OnNodes(c.nodes...)(&pool.Spec) }, c.addresses)
	_, err := s.CreateService(b.Context(), scenario.Service(c.name, scenario.IPv4Only, func(service *corev1.Service) {
		service.Annotations = map[string]string{viprequest.AnnotationPool: c.name}
		service.Spec.Selector = map[string]string{"app": "ports"}
		service.Spec.Ports[0].Name = "http"
	}, c.change))
	must(b, err)
	c.vip = netip.MustParsePrefix(c.addresses).Addr()
	s.WaitForAnswer(b, "client", c.vip, 80)
}

// reportSizes reports the IPVS services, the lines of nftables, and the speaker's memory on the first node.
func (c *rangeContender) reportSizes(b *testing.B, s *scenario.Scenario) {
	b.Helper()
	for unit, command := range map[string]string{
		"ipvs-services": "ipvsadm -Sn | grep -c ^-A", "nft-lines": "nft list table inet fairlead | wc -l",
	} {
		out, err := s.Output(b.Context(), c.nodes[0], "sh", "-c", command)
		must(b, err)
		count, err := strconv.ParseFloat(strings.TrimSpace(out), 64)
		must(b, err)
		b.ReportMetric(count, unit)
	}
	processes, err := s.Processes(b.Context())
	must(b, err)
	for _, process := range processes {
		if process.Name == "fairlead-speaker-"+c.nodes[0] {
			b.ReportMetric(float64(process.RSS)/(1<<20), "speaker-MB")
		}
	}
}

func (c *rangeContender) timeTest(b *testing.B) (seconds float64) {
	b.Helper()
	started := time.Now()
	if out, err := exec.CommandContext(b.Context(), "../../bin/kubectl-fairlead", "test", c.name).CombinedOutput(); err != nil {
		b.Errorf("test: %v: %s", err, out)
	}
	return time.Since(started).Seconds()
}

// timeFailovers returns the median of the longest time without an answer after the holder has lost power.
func (c *rangeContender) timeFailovers(b *testing.B, s *scenario.Scenario) (milliseconds float64) {
	b.Helper()
	var gaps []float64
	for range failoverRuns(b) {
		ctx := withTimeout(b.Context(), b)
		holder, err := s.Holder(ctx, c.vip, "")
		must(b, err)
		seen := s.ProbeDuring(b, c.vip, func(ctx context.Context) error {
			must(b, s.Fault(ctx, cluster.PowerOff, holder))
			_, err := s.Holder(ctx, c.vip, holder)
			return err
		})
		gaps = append(gaps, seen.LongestGapMS)
		must(b, s.Fault(ctx, cluster.PowerOn, holder))
		must(b, scenario.Until(ctx, func() error { return s.CheckBooted(ctx, holder) }))
		time.Sleep(5 * time.Second) // the node becomes the successor
	}
	return median(gaps)
}
