package speaker

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// Checker runs health checks of backends: see package healthcheck.
type Checker interface {
	Change(map[model.Target]bool)
	Down() map[model.Target]bool
	Judged() map[model.Target]bool
	Verdict(model.Target) healthcheck.Verdict
	Run(context.Context)
}

// checks starts the health checks of all programmed backends, on the holder and on standbys, and
// reports the results. Only the reconcile goroutine uses checks.
type checks struct {
	checker  Checker
	recorder Recorder
	targets  map[model.Target]int // number of backends for each target
	pods     *podChecks
	// These become the fields of plan.Snapshot with the same names.
	down, judged, excused map[model.Target]bool
}

func newChecks(config Config, checker Checker) *checks {
	return &checks{checker: checker, recorder: config.Recorder, targets: map[model.Target]int{}, pods: newPodChecks(config.Node)}
}

// update starts and stops health checks according to the changed plans.
func (c *checks) update(changed changes) {
	wanted := map[model.Target]bool{}
	count := func(vipPlan *plan.VIPPlan, by int) {
		for _, item := range vipPlan.Checked {
			c.targets[item.Target] += by
			c.pods.count(item, by)
			wanted[item.Target] = true
		}
	}
	for _, change := range changed {
		if change.was.vipPlan != change.now.vipPlan {
			count(change.was.planned(), -1)
			count(change.now.planned(), 1)
		}
	}
	for target := range wanted {
		wanted[target] = c.targets[target] > 0
		if !wanted[target] {
			delete(c.targets, target)
		}
	}
	if len(wanted) > 0 {
		c.checker.Change(wanted)
	}
}

// report makes events about the VIPs that the node announces: a backend went down or came back, or
// a frontend lost or regained its quorum. A new holder reports all backends that are down, because
// the last holder may have failed before reporting.
func (c *checks) report(changed changes) {
	for _, change := range changed {
		before, now := noPlan, change.now.planned()
		if change.was.reportsBackends {
			before = change.was.planned()
		}
		if change.now.reportsBackends && before != now && len(now.Checked)+len(now.Shortfalls) > 0 {
			c.reportBackends(change.now.vip, before.Checked, now.Checked)
			c.reportQuorums(change.now.vip, before.Shortfalls, now.Shortfalls)
		}
	}
}

// reportBackends makes the events about the backends of one VIP.
func (c *checks) reportBackends(vip *v1alpha1.VIP, before, now []plan.CheckedBackend) {
	was, is := downBackends(before), downBackends(now)
	for _, item := range now {
		key := plan.CheckedBackend{Backend: item.Backend, Target: item.Target}
		switch {
		case is[key] == was[key]:
		case is[key]:
			c.recorder.Event(
				vip,
				corev1.EventTypeWarning,
				v1alpha1.VIPReasonBackendDown,
				fmt.Sprintf(
					"%s: %s",
					describeBackend(item),
					cmp.Or(c.checker.Verdict(item.Target).Reason, "its health check failed"),
				),
			)
		default:
			c.recorder.Event(vip, corev1.EventTypeNormal, v1alpha1.VIPReasonBackendUp,
				fmt.Sprintf("%s answers its health check again", describeBackend(item)))
		}
		was[key] = is[key]
	}
}

// downBackends returns the backends that are down for any frontend. A failed check may be excused for some.
func downBackends(checked []plan.CheckedBackend) map[plan.CheckedBackend]bool {
	down := map[plan.CheckedBackend]bool{}
	for _, item := range checked {
		if item.Down {
			down[plan.CheckedBackend{Backend: item.Backend, Target: item.Target}] = true
		}
	}
	return down
}

// reportQuorums makes the events about the lost and regained quorums of one VIP.
func (c *checks) reportQuorums(vip *v1alpha1.VIP, before, now []plan.Shortfall) {
	had, has := fallbacks(before), fallbacks(now)
	for _, item := range now {
		if had[item.Frontend] != item.Fallback {
			c.recorder.Event(
				vip,
				corev1.EventTypeWarning,
				v1alpha1.VIPReasonQuorumLost,
				fmt.Sprintf(
					"port %d/%s: %d of %d backends are up, and %d must be: connections go %s",
					item.Frontend.Port,
					item.Frontend.Proto,
					item.Count.Ready,
					item.Count.All,
					item.Quorum,
					item.Fallback,
				),
			)
		}
	}
	for _, frontend := range vip.Spec.Frontends {
		if key := frontendOf(vip, frontend); had[key] != "" && has[key] == "" {
			c.recorder.Event(
				vip,
				corev1.EventTypeNormal,
				v1alpha1.VIPReasonQuorumBack,
				fmt.Sprintf(
					"port %d/%s: enough backends are up again",
					frontend.Port,
					frontend.Protocol,
				),
			)
		}
	}
}

func fallbacks(all []plan.Shortfall) map[model.Frontend]plan.Fallback {
	out := make(map[model.Frontend]plan.Fallback, len(all))
	for _, item := range all {
		out[item.Frontend] = item.Fallback
	}
	return out
}

// frontendOf converts a frontend of a planned VIP.
func frontendOf(vip *v1alpha1.VIP, frontend v1alpha1.Frontend) model.Frontend {
	addr, _ := netip.ParseAddr(vip.Spec.Address) // the plan contains only valid addresses
	return model.Frontend{
		Addr:  addr,
		Port:  uint16(frontend.Port),
		Proto: model.Protocol(frontend.Protocol),
	}
}

// describeBackend names a backend, and the port of its health check if that port differs.
func describeBackend(item plan.CheckedBackend) string {
	if item.Backend == item.Target.Addr {
		return item.Backend.String()
	}
	return fmt.Sprintf("%s (checked at port %d)", item.Backend, item.Target.Addr.Port())
}
