package kube

import (
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/util/workqueue"
)

// QueueMetrics exports metrics of work queues to Prometheus, with the label "queue". It implements
// workqueue.MetricsProvider.
type QueueMetrics struct {
	depth, unfinished, longest *prometheus.GaugeVec
	adds, retries              *prometheus.CounterVec
	latency, work              *prometheus.HistogramVec
}

var _ workqueue.MetricsProvider = (*QueueMetrics)(nil)

// queueBuckets returns buckets in seconds, from 10 µs (a reconcile without changes) to 10 s (a
// slow API server).
func queueBuckets() []float64 { return prometheus.ExponentialBuckets(1e-5, 10, 7) }

// NewQueueMetrics registers the metrics of the controller's queues.
func NewQueueMetrics(registry prometheus.Registerer) (*QueueMetrics, error) {
	label := []string{"queue"}
	m := &QueueMetrics{
		depth: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_controller_queue_depth",
			Help: "Number of items waiting in the queue.",
		}, label),
		unfinished: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_controller_queue_unfinished_work_seconds",
			Help: "Total seconds spent so far on work queue items that are still being processed.",
		}, label),
		longest: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_controller_queue_longest_running_processor_seconds",
			Help: "Seconds spent so far on the longest-running work queue item that is still being processed.",
		}, label),
		adds: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_controller_queue_adds_total",
			Help: "Items added to the queue.",
		}, label),
		retries: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_controller_queue_retries_total",
			Help: "Items added again after an error.",
		}, label),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "fairlead_controller_queue_wait_duration_seconds",
			Help:    "Seconds that an item waited in the work queue before it was processed.",
			Buckets: queueBuckets(),
		}, label),
		work: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "fairlead_controller_queue_work_duration_seconds",
			Help:    "Seconds that processing an item took.",
			Buckets: queueBuckets(),
		}, label),
	}

	for _, c := range []prometheus.Collector{
		m.depth, m.unfinished, m.longest, m.adds, m.retries, m.latency, m.work,
	} {
		if err := registry.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// NewDepthMetric implements workqueue.MetricsProvider.
func (m *QueueMetrics) NewDepthMetric(name string) workqueue.GaugeMetric {
	return m.depth.WithLabelValues(name)
}

// NewAddsMetric implements workqueue.MetricsProvider.
func (m *QueueMetrics) NewAddsMetric(name string) workqueue.CounterMetric {
	return m.adds.WithLabelValues(name)
}

// NewLatencyMetric implements workqueue.MetricsProvider.
func (m *QueueMetrics) NewLatencyMetric(name string) workqueue.HistogramMetric {
	return m.latency.WithLabelValues(name)
}

// NewWorkDurationMetric implements workqueue.MetricsProvider.
func (m *QueueMetrics) NewWorkDurationMetric(name string) workqueue.HistogramMetric {
	return m.work.WithLabelValues(name)
}

// NewUnfinishedWorkSecondsMetric implements workqueue.MetricsProvider.
func (m *QueueMetrics) NewUnfinishedWorkSecondsMetric(name string) workqueue.SettableGaugeMetric {
	return m.unfinished.WithLabelValues(name)
}

// NewLongestRunningProcessorSecondsMetric implements workqueue.MetricsProvider.
func (m *QueueMetrics) NewLongestRunningProcessorSecondsMetric(
	name string,
) workqueue.SettableGaugeMetric {
	return m.longest.WithLabelValues(name)
}

// NewRetriesMetric implements workqueue.MetricsProvider.
func (m *QueueMetrics) NewRetriesMetric(name string) workqueue.CounterMetric {
	return m.retries.WithLabelValues(name)
}
