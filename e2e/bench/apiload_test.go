package bench

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/election"
)

const (
	// settleTime passes between the moment when all VIPs are held and the first count.
	settleTime = 5 * time.Second
	// holdTimeout bounds the wait until all VIPs are held. If the API server cannot carry the
	// load, the benchmark reports the rest as not held.
	holdTimeout = 5 * time.Minute
)

// BenchmarkAPILoad counts the requests to the API server for the election of a holder for every
// VIP: at rest, and after the death of a candidate. It compares package election with the
// leaderelection of client-go, which has a Lease for every VIP. client-go runs with the timing of
// Fairlead, and with the default timing of Kubernetes components.
//
// All candidates are in this process, with their own connections. They learn of the death only by
// the Leases. The numbers of VIPs for client-go are what the API server can carry. The benchmark
// needs a lab where the API server and the processors have little other work (make bench-api).
func BenchmarkAPILoad(b *testing.B) {
	s, ctx := connect(b)
	nodes, err := s.Nodes(ctx)
	must(b, err)
	if len(nodes) != 1 {
		b.Skip("needs a lab with one node: run make bench-api")
	}
	config, err := s.Kubeconfig()
	must(b, err)
	timing := election.DefaultTiming()
	fairleadSizes := []size{{3, []int{10, 1000, 10_000}}, {20, []int{10, 1000, 10_000}}}
	clientGoSizes := []size{{3, []int{10, 100, 1000}}, {20, []int{10, 100}}}
	for _, method := range []struct {
		name  string
		start func(l *apiLoad)
		sizes []size
	}{
		{"fairlead", startElectors, fairleadSizes},
		{"client-go", startLeaders(timing.LeaseDuration, timing.RenewDeadline, timing.RenewEvery), clientGoSizes},
		{
			"client-go-default", startLeaders(15*time.Second, 10*time.Second, 2*time.Second),
			clientGoSizes,
		},
	} {
		for _, size := range method.sizes {
			for _, vips := range size.vips {
				b.Run(fmt.Sprintf("by=%s/speakers=%d/vips=%d", method.name, size.speakers, vips),
					func(b *testing.B) {
						for b.Loop() {
							l := &apiLoad{
								B: b, config: rest.CopyConfig(config), speakers: size.speakers,
								vips: vips,
							}
							l.config.Wrap(l.traffic.count)
							l.start(s, method.start)
							l.measure()
						}
						b.ReportMetric(0, "ns/op")
					})
			}
		}
	}
}

// size is a number of candidates, with the numbers of VIPs for the measurements.
type size struct {
	speakers int
	vips     []int
}

// candidate takes part in the election of holders, like the speaker of a node.
type candidate interface {
	// vipCount returns how many VIPs the candidate holds.
	vipCount() int
	// kill ends the candidate without a message to the other candidates.
	kill()
}

// apiLoad is the measurement of one election.
type apiLoad struct {
	*testing.B
	config         *rest.Config // counts the requests
	namespace      string       // of the Leases
	speakers, vips int
	candidates     []candidate
	traffic        traffic
	lost           atomic.Int64 // how often a living candidate lost a VIP
}

// start starts the candidates in a new namespace, which ends with the benchmark.
func (l *apiLoad) start(s *scenario.Scenario, start func(*apiLoad)) {
	ctx := context.Background()
	made, err := s.Core.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{
		GenerateName: "api-load-",
	}, metav1.CreateOptions{})
	must(l.B, err)
	l.namespace = made.Name
	l.Cleanup(func() {
		for _, c := range l.candidates {
			c.kill()
		}
		must(l.B, s.Core.CoordinationV1().Leases(l.namespace).DeleteCollection(ctx,
			metav1.DeleteOptions{}, metav1.ListOptions{}))
		must(l.B, s.Core.CoreV1().Namespaces().Delete(ctx, l.namespace, metav1.DeleteOptions{}))
	})
	start(l)
}

// totalHeld returns how many VIPs the candidates hold, without the candidate except.
func (l *apiLoad) totalHeld(except candidate) (count int) {
	for _, c := range l.candidates {
		if c != except {
			count += c.vipCount()
		}
	}
	return count
}

// waitUntilHeld waits until the candidates hold all VIPs, and returns the number of held VIPs. The
// candidate except does not count. With client-go the number may be too high: without a renewal, a
// candidate still leads until the deadline.
func (l *apiLoad) waitUntilHeld(except candidate) (held int) {
	ctx, cancel := context.WithTimeout(context.Background(), holdTimeout)
	defer cancel()
	err := scenario.Until(ctx, func() error {
		held = l.totalHeld(except)
		if held < l.vips {
			return fmt.Errorf("%d of %d VIPs are held", held, l.vips)
		}
		return nil
	})
	if err != nil {
		l.Log(err)
	}
	return held
}

// measure waits until all VIPs are held. Then it reports the requests at rest, and the requests
// during the replacement of a candidate.
func (l *apiLoad) measure() {
	held := l.waitUntilHeld(nil)
	l.ReportMetric(float64(max(l.vips-held, 0)), "not-held")
	l.ReportMetric(float64(l.traffic.now().writes)/float64(l.vips), "start-writes/VIP")

	time.Sleep(settleTime)
	before, busy, lost := l.traffic.now(), processorTime(l.B), l.lost.Load()
	started := time.Now()
	time.Sleep(election.DefaultTiming().IdleRenewEvery) // every candidate renews its Leases
	asked, took := l.traffic.now().since(before), time.Since(started).Seconds()
	l.ReportMetric(float64(asked.writes)/took, "rest-writes/s")
	l.ReportMetric(float64(asked.reads)/took, "rest-reads/s")
	l.ReportMetric(float64(asked.events)/took, "rest-events/s")
	l.ReportMetric(float64(asked.bytes)/took, "rest-watched-B/s")
	l.ReportMetric(float64(l.lost.Load()-lost), "rest-lost")
	l.ReportMetric(float64((processorTime(l.B)-busy).Milliseconds())/took/float64(l.speakers),
		"rest-cpu-ms/s/speaker")

	victim := slices.MaxFunc(l.candidates, func(a, b candidate) int {
		return a.vipCount() - b.vipCount()
	})
	l.ReportMetric(float64(victim.vipCount()), "failover-VIPs")
	before, started = l.traffic.now(), time.Now()
	victim.kill()
	held = l.waitUntilHeld(victim)
	took = time.Since(started).Seconds()
	asked = l.traffic.now().since(before)
	l.ReportMetric(float64(max(l.vips-held, 0)), "failover-not-held")
	l.ReportMetric(took, "failover-s")
	l.ReportMetric(float64(asked.writes), "failover-writes")
	l.ReportMetric(float64(asked.conflicts), "failover-conflicts")
	l.ReportMetric(float64(asked.reads), "failover-reads")
}

// processorTime returns the processor time of this process, and so of all candidates.
func processorTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// traffic counts the requests of the candidates, and the data that the API server sends.
type traffic struct {
	writes, conflicts, reads atomic.Int64 // requests; a conflict is a write that came too late
	events                   atomic.Int64 // objects from lists and watches
	bytes                    atomic.Int64 // from watches
}

// counts are the counters of a traffic at one moment, or their difference between two moments.
type counts struct{ writes, conflicts, reads, events, bytes int64 }

func (t *traffic) now() counts {
	return counts{
		t.writes.Load(), t.conflicts.Load(), t.reads.Load(), t.events.Load(), t.bytes.Load(),
	}
}

func (c counts) since(before counts) counts {
	return counts{
		c.writes - before.writes, c.conflicts - before.conflicts, c.reads - before.reads,
		c.events - before.events, c.bytes - before.bytes,
	}
}

// count wraps the transport of a client.
func (t *traffic) count(next http.RoundTripper) http.RoundTripper { return counted{next, t} }

type counted struct {
	http.RoundTripper
	*traffic
}

// RoundTrip counts a request. The start of a watch counts as a read.
func (c counted) RoundTrip(request *http.Request) (*http.Response, error) {
	write := request.Method != http.MethodGet
	if write {
		c.writes.Add(1)
	} else {
		c.reads.Add(1)
	}
	response, err := c.RoundTripper.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if write && response.StatusCode == http.StatusConflict {
		c.conflicts.Add(1)
	}
	if request.URL.Query().Has("watch") {
		response.Body = metered{response.Body, &c.bytes}
	}
	return response, nil
}

// metered counts the bytes that are read from a body.
type metered struct {
	io.ReadCloser
	bytes *atomic.Int64
}

func (m metered) Read(p []byte) (int, error) {
	n, err := m.ReadCloser.Read(p)
	m.bytes.Add(int64(n))
	return n, err
}
