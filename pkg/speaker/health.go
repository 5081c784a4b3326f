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
		Node: c.Node, Slices: s.cluster.EndpointSlices, Notify: s.Notify, Recorder: c.Recorder,
		Problems: s.nodeProblems, Metrics: c.Metrics.healthMonitorMetrics,
		Checker: healthcheck.New(healthcheck.Config{Notify: s.Notify, Observe: c.Metrics.recordHealthCheck, Probe: c.ProbeBackend}),
		Find: func(addr netip.Addr) health.VIP {
			return s.vipStates.findCommittedRow(viprequest.VIPName(addr)).toHealthMonitorVIP()
		},
	}
	if c.Counters != nil {
		config.Detector = outlier.New(outlier.Config{
			Traffic: traffic.NewWatcher(c.Counters, s.Ports), Notify: s.Notify, Off: c.NoOutlierDetection, Probe: c.ProbeBackend,
		})
	}
	return health.New(config)
}

func (r *vipStateRow) toHealthMonitorVIP() health.VIP {
	return health.VIP{
		Object: r.vip, Addr: r.addr, Plan: r.planOrEmpty(), WritesStatus: r.thisNodeWritesStatus, ReportsBackends: r.thisNodeEmitsBackendEvents,
	}
}

func (c vipStateChanges) toHealthMonitorChanges() []health.Change {
	return model.Map(c, func(c vipStateChange) health.Change {
		return health.Change{Was: c.before.toHealthMonitorVIP(), Now: c.after.toHealthMonitorVIP()}
	})
}

// Unanswered returns a description of the problem if the backends of a VIP do not answer client connections. Any
// goroutine may call it.
func (s *Speaker) Unanswered(vip string) reason.Finding {
	return s.vipStates.findCommittedRow(vip).backendOutage.Worst()
}

// reportUnansweredConnections emits an event when connections to a VIP start to fail. In a cluster, only the node that
// writes the VIP's status emits the event. With fairlead-lb (the load balancer that runs without Kubernetes) every host
// emits it, because each host has its own log.
func (r *vipStatusReporter) reportUnansweredConnections(c vipStateChange) {
	found := c.after.backendOutage.Worst()
	isNew := found.Found() && found.Reason != c.before.backendOutage.Worst().Reason
	if isNew && (c.after.thisNodeWritesStatus || r.config.AllowNodeAddresses) {
		r.config.Recorder.Event(c.after.vip, corev1.EventTypeWarning, found.Reason.Code, found.In(r.config.Wording).String())
	}
}
