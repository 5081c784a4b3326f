package leaseless

import "github.com/prometheus/client_golang/prometheus"

// Metrics contains the metrics of an Elector.
type Metrics struct {
	hosts *prometheus.GaugeVec
	files prometheus.Gauge
}

// Values of the label "state" of the metric fairlead_lb_hosts.
const (
	labelHeard  = "heard"
	labelDeaf   = "deaf"
	labelSilent = "silent"
)

// NewMetrics registers the metrics.
func NewMetrics(registry prometheus.Registerer) *Metrics {
	m := &Metrics{
		hosts: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_lb_hosts",
			Help: "Number of other hosts in the configuration file by state: heard (heartbeats arrive in both directions), deaf (the " +
				"other host does not receive this host's heartbeats) or silent (no heartbeats arrive). " +
				"A host that no Layer 2 VIP lists counts only after its first heartbeat.",
		}, []string{"state"}),
		files: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_lb_other_files",
			Help: "Number of other hosts whose configuration file differs from this host's.",
		}),
	}
	registry.MustRegister(m.hosts, m.files)
	return m
}

// count sets the gauges.
func (m *Metrics) count(peers []Peer) {
	counts := map[string]float64{labelHeard: 0, labelDeaf: 0, labelSilent: 0}
	files := 0.0
	for _, p := range peers {
		switch {
		case p.SilentFor >= peerTimeout:
			counts[labelSilent]++
		case p.Deaf:
			counts[labelDeaf]++
		default:
			counts[labelHeard]++
		}
		if p.Host != "" && !p.SameFile {
			files++
		}
	}

	for state, count := range counts {
		m.hosts.WithLabelValues(state).Set(count)
	}
	m.files.Set(files)
}
