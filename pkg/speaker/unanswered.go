package speaker

import (
	"context"
	"reflect"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

// Each node watches the connections whose answers pass it. With BGP or Transparent that may be any node, so heartbeats
// carry the findings to the node that writes the status. Neither the plan nor the election reads them.

// maxPublishedUnanswered limits election.Info.Unanswered to a few kB.
const maxPublishedUnanswered = 32

// watchAnswers looks for unanswered connections until the context ends.
func (s *Speaker) watchAnswers(ctx context.Context) {
	watcher := traffic.NewWatcher(s.config.Counters, s.Ports)
	clock := tick.From(ctx)
	failing := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-clock.Next(watcher.Interval()):
		}
		found, err := watcher.Look(time.Now())
		if err != nil && !failing {
			klog.FromContext(ctx).Error(err, "Cannot see whether connections are answered, will retry")
		}
		failing = err != nil
		if !reflect.DeepEqual(s.ownUnanswered(), found) {
			s.unanswered.Store(&found)
			s.config.Metrics.recordUnanswered(found)
			s.Notify()
		}
	}
}

func (s *Speaker) ownUnanswered() []model.Unanswered {
	if found := s.unanswered.Load(); found != nil {
		return *found
	}
	return nil
}

// publishedUnanswered returns election.Info.Unanswered.
func (s *Speaker) publishedUnanswered() (published []model.Unanswered) {
	for _, found := range s.ownUnanswered() {
		if len(published) < maxPublishedUnanswered && !s.table.find(viprequest.VIPName(found.VIP)).reports {
			published = append(published, found)
		}
	}
	return published
}

// unansweredPorts has the findings of each port by node.
type unansweredPorts map[model.Frontend]map[string]model.Unanswered

func (u unansweredPorts) add(node string, found model.Unanswered) {
	if u[found.Frontend()] == nil {
		u[found.Frontend()] = map[string]model.Unanswered{}
	}
	u[found.Frontend()][node] = found
}

// collectUnanswered joins the findings of this node with those in the heartbeats. The heartbeat of a resting speaker
// outlives its node, so it counts only while one of its backends gets connections.
func (s *Speaker) collectUnanswered(speakers election.PeerStatuses) unansweredPorts {
	ports := unansweredPorts{}
	for _, found := range s.ownUnanswered() {
		ports.add(s.config.Node, found)
	}
	for _, peer := range speakers {
		for _, found := range peer.Info().Unanswered {
			isCurrent := peer.Responds() || (peer.Info().Resting && s.usesBackendOf(found))
			if isCurrent && peer.Node != s.config.Node {
				ports.add(peer.Node, found)
			}
		}
	}
	return ports
}

func (s *Speaker) usesBackendOf(found model.Unanswered) bool {
	service, _ := s.drains.Planned().Find(found.VIP).VirtualService(found.Frontend())
	return slices.ContainsFunc(service.Backends, func(b model.Backend) bool {
		return b.Weight > 0 && slices.Contains(found.Backends, b.Addr.Addr())
	})
}

// fill fills the column unanswered.
func (u unansweredPorts) fill(t *table) {
	for _, r := range t.all() {
		var remarks reason.Remarks
		for i := 0; len(u) > 0 && i < len(r.vip.Spec.Frontends); i++ {
			frontend := &r.vip.Spec.Frontends[i]
			remarks = remarks.WithUnanswered(frontend, u[frontendAt(r.addr, frontend)])
		}
		if !slices.Equal(r.unansweredRemarks(), remarks) {
			r.unanswered = new(remarks)
		}
	}
}

func (r *row) unansweredRemarks() reason.Remarks {
	if r.unanswered == nil {
		return nil
	}
	return *r.unanswered
}

// Unanswered says which connections to a VIP get no answer. Any goroutine may call it.
func (s *Speaker) Unanswered(vip string) reason.Finding {
	return s.table.find(vip).unansweredRemarks().Unanswered()
}

// reportUnanswered makes an event when connections begin to fail. A host of fairlead-lb has only its own log.
func (r *reporter) reportUnanswered(c change) {
	found := c.now.unansweredRemarks().Unanswered()
	isNew := found.Found() && found.Reason != c.was.unansweredRemarks().Unanswered().Reason
	if isNew && (c.now.reports || r.config.TakesNodeAddresses) {
		r.config.Recorder.Event(c.now.vip, corev1.EventTypeWarning, found.Reason.Code, found.String())
	}
}

func (m *Metrics) recordUnanswered(all []model.Unanswered) {
	m.unanswered.Reset()
	for _, found := range all {
		connections := "some"
		if found.IsTotal() {
			connections = "all"
		}
		m.unanswered.WithLabelValues(found.VIP.String(), strconv.Itoa(int(found.Port)), string(found.Proto), connections).Set(1)
	}
}
