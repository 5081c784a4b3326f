package ipvs_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/model"
)

// BenchmarkKernelScrape measures a scrape of a node that holds 10,000 frontends, and how long a write to IPVS
// takes while scrapes follow each other without a pause.
func BenchmarkKernelScrape(b *testing.B) {
	netnstest.Enter(b)
	namespace := fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid())
	k, err := ipvs.New(ipvs.Config{Namespace: namespace})
	if err != nil {
		b.Fatal(err)
	}
	defer k.Close()
	var ports []traffic.Port
	var changes []ipvs.Change
	for i := range 10000 {
		f := model.Frontend{Addr: netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), Port: 80, Proto: model.TCP}
		ports = append(ports, traffic.Port{VirtualServices: []model.VirtualService{{Frontend: f}}, Held: true})
		changes = append(changes, ipvs.Change{Op: ipvs.AddService, Frontend: f, Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "rr"}}})
	}
	if _, err := k.Apply(changes); err != nil {
		b.Fatal(err)
	}
	scrape := func(b *testing.B) { // use a new Meter each time, so that no cached read is reused
		registry := prometheus.NewRegistry()
		registry.MustRegister(traffic.NewCollector(traffic.New(traffic.Config{
			Open:  func() (traffic.Counter, error) { return ipvs.OpenCounter(namespace) },
			Ports: func() []traffic.Port { return ports },
		}), klog.Background()))
		if families, err := registry.Gather(); err != nil || len(families) != 3 {
			b.Errorf("%d metrics, error %v", len(families), err)
		}
	}
	b.Run("scrape", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			scrape(b)
		}
	})
	for _, scrapers := range []int{0, 1} {
		b.Run(fmt.Sprintf("write/scrapers=%d", scrapers), func(b *testing.B) {
			ctx, stop := context.WithCancel(b.Context())
			var work sync.WaitGroup
			defer func() { stop(); work.Wait() }()
			for range scrapers {
				work.Go(func() {
					for ctx.Err() == nil {
						scrape(b)
					}
				})
			}
			measureWrites(b, k, changes[:1])
		})
	}
}

// measureWrites reports the median and the longest time of a write.
func measureWrites(b *testing.B, k *ipvs.Kernel, changes []ipvs.Change) {
	var took []time.Duration
	for b.Loop() {
		started := time.Now()
		if _, err := k.Apply(changes); err != nil {
			b.Fatal(err)
		}
		took = append(took, time.Since(started))
		time.Sleep(10 * time.Millisecond)
	}
	slices.Sort(took)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took[len(took)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(took[len(took)-1].Seconds()*1000, "longest-ms")
}
