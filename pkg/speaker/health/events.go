package health

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// MakeEvents emits an event when a backend goes down or recovers, and when a frontend loses or regains its quorum of
// healthy backends. It does so only for the VIPs whose backends this node reports on behalf of all nodes. A new holder
// reports all backends that are down, because the previous holder may have failed before it could report them.
func (m *Monitor) MakeEvents(changed []Change) {
	for _, c := range changed {
		before, now := c.Was.Plan, c.Now.Plan
		if !c.Was.ReportsBackends {
			before = &plan.VIPPlan{}
		}
		if !c.Now.ReportsBackends || before == now {
			continue
		}
		m.reportEjections(c.Now, before.Unhealthy)
		if len(now.Checked)+len(now.Shortfalls) > 0 {
			m.reportCheckChanges(c.Now.Object, before.Checked, now.Checked)
			m.reportQuorumChanges(c.Now, before.Shortfalls)
		}
	}
}

func (m *Monitor) reportEjections(vip VIP, before []plan.UnhealthyBackend) {
	for _, out := range vip.Plan.Unhealthy {
		if out.Ejected && !slices.Contains(before, out) {
			message := fmt.Sprintf("backend %s does not accept connections, so it gets no new ones until it passes a probe", out.Backend)
			m.config.Recorder.Event(vip.Object, corev1.EventTypeWarning, v1alpha1.VIPReasonBackendDown, message)
		}
	}
	for _, out := range before {
		if out.Ejected && vip.sendsTo(out.Frontend, out.Backend.Addr()) {
			message := fmt.Sprintf("backend %s has recovered and gets new connections again", out.Backend)
			m.config.Recorder.Event(vip.Object, corev1.EventTypeNormal, v1alpha1.VIPReasonBackendUp, message)
		}
	}
}

func (m *Monitor) reportCheckChanges(vip *v1alpha1.VIP, before, now []plan.CheckedBackend) {
	was, is := downBackends(before), downBackends(now)
	for _, item := range now {
		key := plan.CheckedBackend{Backend: item.Backend, Target: item.Target}
		switch {
		case is[key] == was[key]:
		case is[key]:
			message := DescribeBackend(item) + ": " + cmp.Or(m.Failure(item.Target), "its health check failed")
			m.config.Recorder.Event(vip, corev1.EventTypeWarning, v1alpha1.VIPReasonBackendDown, message)
		default:
			message := DescribeBackend(item) + " passes its health check again"
			m.config.Recorder.Event(vip, corev1.EventTypeNormal, v1alpha1.VIPReasonBackendUp, message)
		}
		was[key] = is[key]
	}
}

// downBackends returns the backends that are down for at least one frontend. A pod that fails this node's check can be
// down for one frontend and up for another: a frontend that uses tunnels keeps the pod as long as it passes the check
// on the pod's own node.
func downBackends(checked []plan.CheckedBackend) map[plan.CheckedBackend]bool {
	down := map[plan.CheckedBackend]bool{}
	for _, item := range checked {
		if item.Down {
			down[plan.CheckedBackend{Backend: item.Backend, Target: item.Target}] = true
		}
	}
	return down
}

func (m *Monitor) reportQuorumChanges(vip VIP, before []plan.QuorumShortfall) {
	had, has := fallbacksByFrontend(before), fallbacksByFrontend(vip.Plan.Shortfalls)
	for _, item := range vip.Plan.Shortfalls {
		if had[item.Frontend] != item.Fallback {
			message := fmt.Sprintf("on port %d/%s, only %d of %d backends are healthy, and the quorum is %d. New connections %s",
				item.Frontend.Port, item.Frontend.Proto, item.Count.Ready, item.Count.All, item.Quorum, item.Fallback)
			m.config.Recorder.Event(vip.Object, corev1.EventTypeWarning, v1alpha1.VIPReasonQuorumLost, message)
		}
	}
	for key := range vip.frontends() {
		if had[key] != "" && has[key] == "" {
			message := fmt.Sprintf("port %d/%s has enough healthy backends again", key.Port, key.Proto)
			m.config.Recorder.Event(vip.Object, corev1.EventTypeNormal, v1alpha1.VIPReasonQuorumBack, message)
		}
	}
}

func fallbacksByFrontend(all []plan.QuorumShortfall) map[model.Frontend]plan.Fallback {
	out := make(map[model.Frontend]plan.Fallback, len(all))
	for _, item := range all {
		out[item.Frontend] = item.Fallback
	}
	return out
}

// DescribeBackend returns a backend's address for messages, with the health check port if that is a different one.
func DescribeBackend(item plan.CheckedBackend) string {
	if item.Backend == item.Target.Addr {
		return item.Backend.String()
	}
	return fmt.Sprintf("%s (checked at port %d)", item.Backend, item.Target.Addr.Port())
}
