package speaker

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const (
	// signsEvery is the time between two looks at the peers. A peer must be unheard at two looks: a
	// speaker that returns may renew its heartbeat a moment before it answers.
	signsEvery = 2 * time.Second
	// signsMargin is how long after an unanswered question a heartbeat proves that the peer lived. The
	// last heartbeat of a dead peer may arrive late.
	signsMargin = 3 * time.Second
	// unheardNames limits the names in a heartbeat.
	unheardNames = 3
)

// LivenessConfig configures Signs.
type LivenessConfig struct {
	// Port is the UDP port of the signs of life.
	Port int
	// Reach and Status are those of the neighbours and of the elector.
	Reach  func() map[string]election.PeerLiveness
	Status func() election.Status
	Clock  func() election.Instant
	// Notify is called after the result of Describe has changed.
	Notify func()
}

// LivenessReporter finds the peers that renew their heartbeats and answer no question: something closes the port of
// the signs of life. Nothing fails until a node dies, and then its VIPs move late.
type LivenessReporter struct {
	config   LivenessConfig
	suspects map[string]bool
	unheard  atomic.Pointer[[]string]
}

// NewLivenessReporter returns Signs that miss nobody yet, and registers their metric.
func NewLivenessReporter(config LivenessConfig, registry prometheus.Registerer) *LivenessReporter {
	s := &LivenessReporter{config: config}
	s.unheard.Store(new([]string))
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_speaker_unheard_peers",
		Help: "Speakers that renew their heartbeats and send this one no signs of life: UDP port 7475 is closed.",
	}, func() float64 { return float64(len(*s.unheard.Load())) }))
	return s
}

// Describe fills in the part of a heartbeat about signs of life.
func (s *LivenessReporter) Describe(info *election.Info) {
	unheard := *s.unheard.Load()
	info.LivenessPort = s.config.Port
	info.Unheard, info.UnheardCount = unheard[:min(len(unheard), unheardNames)], len(unheard)
}

// Run looks at the peers until the context ends.
func (s *LivenessReporter) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(signsEvery):
			s.look(klog.FromContext(ctx))
		}
	}
}

func (s *LivenessReporter) look(logger klog.Logger) {
	var status election.Status // read only if a peer is silent
	var unheard []string
	suspects := map[string]bool{}
	for node, reach := range s.config.Reach() {
		unanswered := s.config.Clock().Sub(reach.UnansweredAt)
		if reach.UnansweredAt == 0 || unanswered < signsMargin {
			continue
		}
		if status.Speakers == nil {
			status = s.config.Status()
		}
		info, alive := status.Speakers[node]
		silent, known := status.SilentFor[node]
		if !alive || info.Gossips || !known || silent > unanswered-signsMargin {
			continue
		}
		suspects[node] = true
		if s.suspects[node] {
			unheard = append(unheard, node)
		}
	}
	s.suspects = suspects
	slices.Sort(unheard)
	if before := *s.unheard.Swap(&unheard); slices.Equal(before, unheard) {
		return
	}
	if len(unheard) == 0 {
		logger.Info("All living peers send signs of life again")
	} else {
		logger.Info("Living peers send no signs of life", "count", len(unheard),
			"problem", reason.Unheard.For(unheard[0], s.config.Port).String())
	}
	s.config.Notify()
}
