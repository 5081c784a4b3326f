// Package bench measures Fairlead from the view of a client, partly beside other load balancers.
// The benchmarks run in a lab: see the targets in bench.mk.
package bench

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// Short names of the most frequent helpers.
var (
	connect     = scenario.Connect
	withTimeout = scenario.WithTimeout
	must        = scenario.Must
)

// reportDurations reports the median, the 99th percentile and the maximum of durations, in
// milliseconds.
func reportDurations(b *testing.B, all []time.Duration) {
	b.Helper()
	slices.Sort(all)
	at := func(q float64) float64 {
		return float64(all[min(len(all)-1, int(q*float64(len(all))))]) / float64(time.Millisecond)
	}
	b.ReportMetric(at(0.5), "p50-ms")
	b.ReportMetric(at(0.99), "p99-ms")
	b.ReportMetric(at(1), "max-ms")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkFirstAnswer measures the time from the creation of a dual-stack Service to its first
// answer at the client. The slower of the two addresses counts. The pod exists before the Service.
// There are 50 measurements. Each Service requests addresses that had no Service before, because
// nodes and client still remember the last holder of a freed address.
func BenchmarkFirstAnswer(b *testing.B) {
	s, ctx := connect(b)
	s.NamedPool(b, "first", nil, "10.87.9.0/24", "fd87::9:0/120")
	must(b, s.AddWebPods(ctx, "first", "n1"))
	defer func() { must(b, s.DeletePod(ctx, "first-1")) }()
	v4, v6 := netip.MustParseAddr("10.87.9.1"), netip.MustParseAddr("fd87::9:1")
	for b.Loop() {
		var took []time.Duration
		for range 50 {
			took = append(took, timeFirstAnswer(b, s, "first", v4, v6))
			must(b, s.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, "first", metav1.DeleteOptions{}))
			must(b, s.WaitUntilRemoved(withTimeout(ctx, b), v4, v6))
			v4, v6 = v4.Next(), v6.Next()
		}
		reportDurations(b, took)
	}
}

// timeFirstAnswer creates a Service for the pods "first", and returns the time until all its addresses answer.
func timeFirstAnswer(b *testing.B, s *scenario.Scenario, name string, addresses ...netip.Addr) time.Duration {
	b.Helper()
	ctx := withTimeout(context.Background(), b)
	probe, err := s.Probe(ctx, "client", cluster.ProbeOptions{Every: 50 * time.Millisecond},
		scenario.URLs(addresses)...)
	must(b, err)
	var requested []string
	for _, addr := range addresses {
		requested = append(requested, addr.String())
		event, err := probe.Next(ctx) // the first event of a URL: the URL does not answer yet
		must(b, err)
		if event.Up {
			b.Fatalf("%s answers before its Service exists", event.URL)
		}
	}
	service := scenario.Service("first", func(service *corev1.Service) {
		service.Name, service.Annotations = name, map[string]string{viprequest.AnnotationAddresses: strings.Join(requested, ",")}
	})
	started := time.Now()
	_, err = s.CreateService(ctx, service)
	must(b, err)
	answered := map[string]bool{}
	for len(answered) < len(addresses) {
		event, err := probe.Next(ctx)
		must(b, err)
		if event.Up {
			answered[event.URL] = true
		}
	}
	took := time.Since(started)
	_, err = probe.Stop()
	must(b, err)
	return took
}

// BenchmarkMemory reports the resident memory of idle speakers and controllers in MB. The largest
// process of each kind counts.
func BenchmarkMemory(b *testing.B) {
	s, ctx := connect(b)
	for b.Loop() {
		processes, err := s.Processes(ctx)
		must(b, err)
		greatest := map[string]float64{}
		for _, process := range processes {
			for _, kind := range []string{"fairlead-speaker", "fairlead-controller"} {
				if strings.HasPrefix(process.Name, kind) {
					greatest[kind] = max(greatest[kind], float64(process.RSS)/(1<<20))
				}
			}
		}
		for kind, size := range greatest {
			b.ReportMetric(size, kind+"-MB")
		}
	}
	b.ReportMetric(0, "ns/op")
}
