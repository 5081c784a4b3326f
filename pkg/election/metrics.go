package election

import (
	"errors"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics contains the metrics of an Elector. A nil *Metrics counts nothing.
type Metrics struct {
	writes      *prometheus.CounterVec
	revocations prometheus.Counter
	peers       *prometheus.GaugeVec
	verdicts    *prometheus.CounterVec
	doubts      prometheus.Counter
	resting     prometheus.Gauge
	provisional prometheus.Gauge
}

// NewMetrics registers the metrics.
func NewMetrics(registry prometheus.Registerer) *Metrics {
	m := &Metrics{
		writes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_speaker_lease_writes_total",
			Help: "Writes of Leases by result (ok, lost, error) and kind: renew, " +
				"heartbeat (revokes a peer), holder, record (the holder after a revocation), roster.",
		}, []string{"kind", "result"}),
		revocations: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "fairlead_speaker_revoked_total",
			Help: "Times that this speaker's heartbeat was revoked by another or deleted.",
		}),
		peers: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_speaker_gossip_peers",
			Help: "Speakers on other nodes by state: alive, refused (only the speaker has " +
				"exited) or silent.",
		}, []string{"state"}),
		verdicts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_speaker_gossip_verdicts_total",
			Help: "Peers that were declared dead, by reason: refused or silent.",
		}, []string{"reason"}),
		doubts: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "fairlead_speaker_gossip_doubts_total",
			Help: "False suspicions: a peer answered late. The network loses or delays packets, or " +
				"a node lacks CPU time.",
		}),
		resting: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_speaker_resting",
			Help: "1 while the speaker takes no part in the election, because enough other nodes can hold the VIPs.",
		}),
		provisional: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_speaker_provisional_vips",
			Help: "VIPs that this node took over because nobody answered for them, and that no Lease has confirmed yet.",
		}),
	}
	for _, state := range []PeerState{Alive, Refused, Silent} {
		m.peers.WithLabelValues(string(state))
	}
	for _, state := range []PeerState{Refused, Silent} {
		m.verdicts.WithLabelValues(string(state))
	}
	registry.MustRegister(m.writes, m.revocations, m.peers, m.verdicts, m.doubts, m.resting, m.provisional)
	return m
}

func (m *Metrics) countWrite(key string, err error) {
	if m == nil {
		return
	}
	kind, result := key, "ok"
	switch {
	case isHolderLease(key):
		kind = KindHolder
	case strings.HasPrefix(key, heartbeatPrefix):
		kind = KindHeartbeat
	}
	switch {
	case errors.Is(err, ErrConflict):
		result = "lost"
	case err != nil:
		result = "error"
	}
	m.writes.WithLabelValues(kind, result).Inc()
}

func (m *Metrics) countRevocation() {
	if m != nil {
		m.revocations.Inc()
	}
}

func (m *Metrics) setProvisionalVIPs(vips int) {
	if m != nil {
		m.provisional.Set(float64(vips))
	}
}

// countPeerStates counts the peers by their liveness state. Each of changes is the old and the new state of a peer.
func (m *Metrics) countPeerStates(states map[string]PeerState, changes [][2]PeerState) {
	if m == nil || states == nil {
		return
	}
	counts := map[PeerState]int{Alive: 0, Refused: 0, Silent: 0}
	for _, state := range states {
		if state == Suspected {
			state = Alive
		}
		counts[state]++
	}
	for state, count := range counts {
		m.peers.WithLabelValues(string(state)).Set(float64(count))
	}
	for _, change := range changes {
		switch before, after := change[0], change[1]; {
		case before == Suspected && after == Alive:
			m.doubts.Inc()
		case !before.isSilent() && after.isSilent():
			m.verdicts.WithLabelValues(string(after)).Inc()
		}
	}
}

// setResting records whether the speaker rests.
func (m *Metrics) setResting(rests bool) {
	switch {
	case m == nil:
	case rests:
		m.resting.Set(1)
	default:
		m.resting.Set(0)
	}
}
