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
		Checker: healthcheck.New(healthcheck.Config{Notify: s.Notify, Observe: c.Metrics.recordHealthCheck, Probe: c.ProbeBackend}),
		Find: func(addr netip.Addr) health.VIP {
			return s.table.findPublishedRow(viprequest.VIPName(addr)).toHealthVIP()
		},
	}
	if c.Counters != nil {
		config.Detector = outlier.New(outlier.Config{
			Traffic: traffic.NewWatcher(c.Counters, s.Ports), Notify: s.Notify, Off: c.NoOutlierDetection, Probe: c.ProbeBackend,
		})
	}
	return health.New(config)
}

func (r *vipRow) toHealthVIP() health.VIP {
	return health.VIP{Object: r.vip, Addr: r.addr, Plan: r.planOrEmpty(), WritesStatus: r.writesStatus, ReportsBackends: r.emitsBackendEvents}
}

func (c rowChanges) toHealthChanges() []health.Change {
	return model.Map(c, func(c rowChange) health.Change {
		return health.Change{Was: c.before.toHealthVIP(), Now: c.after.toHealthVIP()}
	})
}

// Unanswered describes the connections to a VIP that get no answer from the backends. Any goroutine may call it.
func (s *Speaker) Unanswered(vip string) reason.Finding {
	return s.table.findPublishedRow(vip).connectionOutage.Worst()
}

// reportUnansweredConnections emits an event when connections to a VIP start to fail. In a cluster, only the node that
// writes the VIP's status emits the event. With fairlead-lb (the load balancer that runs without Kubernetes) every host
// emits it, because each host has its own log.
func (r *reporter) reportUnansweredConnections(c rowChange) {
	found := c.after.connectionOutage.Worst()
	isNew := found.Found() && found.Reason != c.before.connectionOutage.Worst().Reason
	if isNew && (c.after.writesStatus || r.config.AllowNodeAddresses) {
		r.config.Recorder.Event(c.after.vip, corev1.EventTypeWarning, found.Reason.Code, found.In(r.config.Wording).String())
	}
}
