package controller

import (
	"errors"
	"math/big"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/kube"
)

type metrics struct {
	// allocationAttempts counts the attempts to allocate an address, by result and IP family.
	allocationAttempts *prometheus.CounterVec
	// reconcileDuration measures how long one reconcile takes, by work queue.
	reconcileDuration *prometheus.HistogramVec
	isLeader          prometheus.Gauge
	workQueueMetrics  *kube.QueueMetrics
}

// newMetrics creates and registers the metrics. The buckets of the reconcile duration range from 100 µs (a reconcile
// with nothing to do) to 13 s.
func newMetrics(
	registry prometheus.Registerer, a *ipam.Allocator, countConfigMapProblems func() float64,
) (*metrics, error) {
	m := &metrics{
		allocationAttempts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_controller_allocations_total",
			Help: "Address allocation attempts by IP family and result: allocated, exhausted, limited (by maxAddressesPerNamespace), " +
				"no_pool, not_in_pool, taken, owned (the address belongs to a node or subnet) or invalid.",
		}, []string{"result", "family"}),
		reconcileDuration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "fairlead_controller_reconcile_duration_seconds",
			Help:    "Time in seconds to reconcile one object, including requests to the API server.",
			Buckets: prometheus.ExponentialBuckets(1e-4, 2, 18),
		}, []string{"queue"}),
		isLeader: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_controller_leader",
			Help: "1 while this replica is the leader.",
		}),
	}
	waiting := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_controller_waiting_services",
		Help: "Number of Services and address reservations (VIP objects) that are waiting for an IP address.",
	}, func() float64 { return float64(a.WaitingCount()) })
	configMapProblems := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_controller_configmap_problems",
		Help: "Number of entries in VIP ConfigMaps that the controller cannot apply.",
	}, countConfigMapProblems)
	var errs []error
	for _, c := range []prometheus.Collector{
		m.allocationAttempts, m.reconcileDuration, m.isLeader, waiting, configMapProblems, newPoolUsageCollector(a),
	} {
		errs = append(errs, registry.Register(c))
	}
	queues, err := kube.NewQueueMetrics(registry)
	m.workQueueMetrics = queues
	return m, errors.Join(append(errs, err)...)
}

// poolUsageCollector exports the address counts of the pools at every scrape. Replicas that are not the leader export
// no counts.
type poolUsageCollector struct {
	allocator *ipam.Allocator
	desc      *prometheus.Desc
}

func newPoolUsageCollector(a *ipam.Allocator) *poolUsageCollector {
	return &poolUsageCollector{allocator: a, desc: prometheus.NewDesc("fairlead_pool_addresses",
		"Number of addresses in a VIPPool, by state: capacity, allocated or available.",
		[]string{"pool", "family", "state"}, nil)}
}

// Describe implements prometheus.Collector.
func (c *poolUsageCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

// Collect implements prometheus.Collector. Prometheus stores values as float64, so address counts above 2^53 are
// rounded.
func (c *poolUsageCollector) Collect(ch chan<- prometheus.Metric) {
	for name, families := range c.allocator.Usage() {
		for family, u := range families {
			for state, n := range map[string]*big.Int{
				"capacity": u.Capacity, "allocated": u.Allocated, "available": u.Available,
			} {
				value, _ := new(big.Float).SetInt(n).Float64()
				ch <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, value, name,
					string(family), state)
			}
		}
	}
}
