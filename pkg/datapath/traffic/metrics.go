package traffic

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/klog/v2"
)

// collector exports the active rows of a Meter.
type collector struct {
	meter                   *Meter
	logger                  klog.Logger
	portDescs, backendDescs metricDescs
}

type metricDescs struct{ connections, packets, bytes *prometheus.Desc }

// NewCollector returns the metrics of a Meter. The labels are called service_namespace and service_name, because
// Prometheus sets the label namespace to the speaker's namespace.
func NewCollector(meter *Meter, logger klog.Logger) prometheus.Collector {
	return &collector{meter: meter, logger: logger, portDescs: metricDescs{
		prometheus.NewDesc("fairlead_service_connections_total",
			"New connections to a port of a VIP through this node.",
			[]string{"service_namespace", "service_name", "vip", "port", "protocol"}, nil),
		prometheus.NewDesc("fairlead_service_packets_total",
			"Packets for a port of a VIP, by direction: in (from clients) or out (to clients).",
			[]string{"service_namespace", "service_name", "vip", "port", "protocol", "direction"}, nil),
		prometheus.NewDesc("fairlead_service_bytes_total",
			"Bytes for a port of a VIP, including IP headers, by direction: in (from clients) or out (to clients).",
			[]string{"service_namespace", "service_name", "vip", "port", "protocol", "direction"}, nil),
	}, backendDescs: metricDescs{
		prometheus.NewDesc("fairlead_backend_connections_total",
			"New connections to a backend through this node. Only with --traffic-metrics=backends.",
			[]string{"service_namespace", "service_name", "vip", "port", "protocol", "backend"}, nil),
		prometheus.NewDesc("fairlead_backend_packets_total",
			"Packets to and from a backend, by direction. Only with --traffic-metrics=backends.",
			[]string{"service_namespace", "service_name", "vip", "port", "protocol", "backend", "direction"}, nil),
		prometheus.NewDesc("fairlead_backend_bytes_total",
			"Bytes to and from a backend, including IP headers, by direction. Only with --traffic-metrics=backends.",
			[]string{"service_namespace", "service_name", "vip", "port", "protocol", "backend", "direction"}, nil),
	}}
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []metricDescs{c.portDescs, c.backendDescs} {
		out <- d.connections
		out <- d.packets
		out <- d.bytes
	}
}

// Collect implements prometheus.Collector. It only logs a failure, so that the scrape still returns the other metrics.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	reading, err := c.meter.Read()
	if err != nil {
		c.logger.Error(err, "Cannot read the traffic counters, so their metrics are missing")
	}

	send := func(desc *prometheus.Desc, value uint64, labels ...string) {
		// The error is ignored. It occurs only for invalid UTF-8 in a label, which names decoded from JSON cannot
		// contain.
		if metric, err := prometheus.NewConstMetric(desc, prometheus.CounterValue, float64(value), labels...); err == nil {
			out <- metric
		}
	}

	for _, row := range reading.Rows {
		if !row.Active {
			continue
		}

		d := c.portDescs
		f := row.Frontend
		labels := []string{
			row.Service.Namespace, row.Service.Name, f.Addr.String(), strconv.Itoa(int(f.Port)), string(f.Proto),
		}
		if row.Backend.IsValid() {
			d = c.backendDescs
			labels = append(labels, row.Backend.String())
		}

		send(d.connections, row.Connections, labels...)
		labels = append(labels, "in")
		send(d.packets, row.PacketsIn, labels...)
		send(d.bytes, row.BytesIn, labels...)
		if !row.DSR {
			labels[len(labels)-1] = "out"
			send(d.packets, row.PacketsOut, labels...)
			send(d.bytes, row.BytesOut, labels...)
		}
	}
}
