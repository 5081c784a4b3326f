package speaker

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/speaker/health"
	"github.com/fairlead/fairlead/pkg/speaker/outlier"
)

func (s *Speaker) newHealthMonitor() *health.Monitor {
	c := s.config
	config := health.Config{
		Node: c.Node, Slices: s.cluster.EndpointSlices, Notify: s.Notify, Recorder: c.Recorder, Problems: s.problems, Metrics: c.Metrics.health,
		Checker: healthcheck.New(healthcheck.Config{Notify: s.Notify, Observe: c.Metrics.recordCheck, Probe: c.Probe}),
		Find:    func(addr netip.Addr) health.VIP { return s.table.find(viprequest.VIPName(addr)).forHealth() },
	}
	if c.Counters != nil {
		config.Detector = outlier.New(outlier.Config{
			Traffic: traffic.NewWatcher(c.Counters, s.Ports), Notify: s.Notify, Off: c.NoOutlierDetection, Probe: c.Probe,
		})
	}
	return health.New(config)
}

func (r *row) forHealth() health.VIP {
	return health.VIP{Object: r.vip, Addr: r.addr, Plan: r.planned(), WritesStatus: r.reports, ReportsBackends: r.reportsBackends}
}

func (c changes) forHealth() []health.Change {
	return model.Map(c, func(c change) health.Change { return health.Change{Was: c.was.forHealth(), Now: c.now.forHealth()} })
}

// Unanswered says which connections to a VIP get no answer. Any goroutine may call it.
func (s *Speaker) Unanswered(vip string) reason.Finding { return s.table.find(vip).outage.Worst() }

// reportUnanswered makes an event when connections begin to fail. A host of fairlead-lb has only its own log.
func (r *reporter) reportUnanswered(c change) {
	found := c.now.outage.Worst()
	isNew := found.Found() && found.Reason != c.was.outage.Worst().Reason
	if isNew && (c.now.reports || r.config.TakesNodeAddresses) {
		r.config.Recorder.Event(c.now.vip, corev1.EventTypeWarning, found.Reason.Code, found.In(r.config.Wording).String())
	}
}
