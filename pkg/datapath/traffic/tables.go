package traffic

import (
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"
)

// connectionBytes is the size of the kernel's struct ip_vs_conn in /proc/slabinfo, on 64-bit machines.
const connectionBytes = 320

// tablesCollector exports how full the connection tables of the kernel are.
type tablesCollector struct {
	kernel Kernel
	logger klog.Logger

	entriesDesc, limitDesc, insertFailuresDesc, connectionsDesc, memoryDesc *prometheus.Desc

	mu            sync.Mutex
	cachedMetrics []prometheus.Metric
	readAt        time.Time
}

// NewTablesCollector returns the metrics of the conntrack table and the IPVS connection table.
func NewTablesCollector(kernel Kernel, logger klog.Logger) prometheus.Collector {
	return &tablesCollector{
		kernel: kernel, logger: logger,
		entriesDesc: prometheus.NewDesc("fairlead_speaker_conntrack_entries", "Entries in this node's conntrack table.", nil, nil),
		limitDesc: prometheus.NewDesc("fairlead_speaker_conntrack_limit",
			"Maximum size of this node's conntrack table (nf_conntrack_max). When it is reached, new connections are "+
				"dropped.", nil, nil),
		insertFailuresDesc: prometheus.NewDesc("fairlead_speaker_conntrack_insert_failures_total",
			"New connections that conntrack dropped on this node, usually because SNAT found no free source port.", nil, nil),
		connectionsDesc: prometheus.NewDesc("fairlead_speaker_ipvs_connections",
			"Entries in this node's IPVS connection table, by state: active (open) or inactive (closed, or "+
				"UDP).", []string{"state"}, nil),
		memoryDesc: prometheus.NewDesc("fairlead_speaker_ipvs_memory_ratio",
			"Estimated fraction of this node's memory that the IPVS connection table uses. The table has no size limit.", nil, nil),
	}
}

// Describe implements prometheus.Collector.
func (t *tablesCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{t.entriesDesc, t.limitDesc, t.insertFailuresDesc, t.connectionsDesc, t.memoryDesc} {
		out <- desc
	}
}

// Collect implements prometheus.Collector. Scrapes at the same time share one reading.
func (t *tablesCollector) Collect(out chan<- prometheus.Metric) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.readAt) >= freshFor {
		t.cachedMetrics = nil
		if err := errors.Join(t.readConntrack(), t.readIPVS()); err != nil {
			t.logger.Error(err, "Cannot read the conntrack or IPVS connection table, so its metrics are missing")
		}
		t.readAt = time.Now()
	}
	for _, metric := range t.cachedMetrics {
		out <- metric
	}
}

func (t *tablesCollector) addGauge(desc *prometheus.Desc, value float64, labels ...string) {
	t.cachedMetrics = append(t.cachedMetrics, prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...))
}

func (t *tablesCollector) readConntrack() error {
	if entries, limit := t.kernel.ConntrackFill(); limit > 0 {
		t.addGauge(t.entriesDesc, float64(entries))
		t.addGauge(t.limitDesc, float64(limit))
	}
	failures, _, err := t.kernel.ConntrackLosses()
	if err != nil {
		return err
	}
	t.cachedMetrics = append(t.cachedMetrics, prometheus.MustNewConstMetric(t.insertFailuresDesc, prometheus.CounterValue, float64(failures)))
	return nil
}

func (t *tablesCollector) readIPVS() error {
	active, inactive, err := countConnections(t.kernel)
	if err != nil {
		return err
	}
	t.addGauge(t.connectionsDesc, float64(active), "active")
	t.addGauge(t.connectionsDesc, float64(inactive), "inactive")
	var machine unix.Sysinfo_t
	if err := unix.Sysinfo(&machine); err != nil {
		return err
	}
	memory := float64(machine.Totalram) * float64(machine.Unit)
	t.addGauge(t.memoryDesc, float64(active+inactive)*connectionBytes/memory)
	return nil
}

// countConnections sums over the backends of all virtual services that have had traffic.
func countConnections(kernel Kernel) (active, inactive uint64, err error) {
	counter, err := kernel.Open()
	if err != nil {
		return 0, 0, err
	}
	defer counter.Close()

	services, err := counter.Services()
	if err != nil {
		return 0, 0, err
	}

	for frontend, counted := range services {
		if counted.PacketsIn == 0 {
			continue
		}
		backends, err := counter.Backends(frontend)
		if err != nil {
			return 0, 0, err
		}
		for _, backend := range backends {
			active += backend.Active
			inactive += backend.Inactive
		}
	}
	return active, inactive, nil
}
