package speaker

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/health"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// Checker runs health checks of backends: see package health.
type Checker interface {
	Change(map[model.Target]bool)
	Down() map[model.Target]bool
	Verdict(model.Target) health.Verdict
	Run(context.Context)
}

// checks starts the health checks of all programmed backends, on the holder and on standbys, and
// reports the results. Only the reconcile goroutine uses checks.
type checks struct {
	checker  Checker
	recorder Recorder
	metrics  *Metrics

	parts       []*plan.Part         // parts of the last plan, whose backends are checked
	targets     map[model.Target]int // number of backends for each target
	down, short int                  // down counts backends, short counts frontends
	unreached   map[string]bool      // VIPs whose backends all fail their checks
	reported    []*plan.Part         // VIPs with checks at the last report, if announced here
}

func newChecks(config Config, checker Checker) *checks {
	return &checks{
		checker:  checker,
		recorder: config.Recorder,
		metrics:  config.Metrics,
		targets:  map[model.Target]int{}, unreached: map[string]bool{},
	}
}

// update starts and stops health checks according to the plan.
func (c *checks) update(result plan.Result) {
	changed := map[model.Target]bool{}
	for before, now := range plan.Changes(c.parts, result.Parts) {
		c.count(before, -1, changed)
		c.count(now, 1, changed)
	}
	c.parts = result.Parts
	for target := range changed {
		if changed[target] = c.targets[target] > 0; !changed[target] {
			delete(c.targets, target)
		}
	}
	if len(changed) > 0 {
		c.checker.Change(changed)
	}
	c.metrics.down.Set(float64(c.down))
	c.metrics.short.Set(float64(c.short))
}

// count adds or removes the checks of one VIP, and notes the targets in changed.
func (c *checks) count(part *plan.Part, by int, changed map[model.Target]bool) {
	if part == nil {
		return
	}
	for _, item := range part.Checked {
		c.targets[item.Target] += by
		changed[item.Target] = true
		if item.Down {
			c.down += by
		}
	}
	c.short += by * len(part.Shortfalls)
	isUp := func(b plan.CheckedBackend) bool { return !b.Down }
	if by > 0 && len(part.Checked) > 0 && !slices.ContainsFunc(part.Checked, isUp) {
		c.unreached[part.VIP] = true
	} else {
		delete(c.unreached, part.VIP)
	}
}

// report makes events about the VIPs that the node announces: a backend went down or came back, or
// a frontend lost or regained its quorum. A new holder reports all backends that are down, because
// the last holder may have failed before reporting.
func (c *checks) report(vips []*v1alpha1.VIP, bound []model.Binding, result plan.Result) {
	var announced []*plan.Part
	for _, part := range result.Parts {
		if len(part.Checked)+len(part.Shortfalls) > 0 && model.Binds(bound, part.State.Addr) {
			announced = append(announced, part)
		}
	}
	for before, now := range plan.Changes(c.reported, announced) {
		if now == nil {
			continue
		}
		if before == nil {
			before = &plan.Part{}
		}
		if i, found := slices.BinarySearchFunc(vips, now.VIP, byName); found {
			c.reportBackends(vips[i], before.Checked, now.Checked)
			c.reportQuorums(vips[i], before.Shortfalls, now.Shortfalls)
		}
	}
	c.reported = announced
}

func byName(vip *v1alpha1.VIP, name string) int { return cmp.Compare(vip.Name, name) }

// Backends describes the backends of a VIP from the view of this node: "ready/all", with the
// reason for the first backend that is down. The result is empty for an unknown VIP.
func (s *Speaker) Backends(vip string) string {
	parts := s.parts.Load()
	if parts == nil {
		return ""
	}
	i, known := slices.BinarySearchFunc(*parts, vip,
		func(p *plan.Part, name string) int { return cmp.Compare(p.VIP, name) })
	if !known {
		return ""
	}
	part := (*parts)[i]
	for _, item := range part.Checked {
		if item.Down {
			return fmt.Sprintf("%s: %s: %s", part.Backends, describeBackend(item),
				s.checks.checker.Verdict(item.Target).Reason)
		}
	}
	return part.Backends.String()
}

// reportBackends makes the events about the backends of one VIP.
func (c *checks) reportBackends(vip *v1alpha1.VIP, before, now []plan.CheckedBackend) {
	down := make(map[plan.CheckedBackend]bool, len(before))
	for _, item := range before {
		down[plan.CheckedBackend{Backend: item.Backend, Target: item.Target}] = item.Down
	}
	for _, item := range now {
		switch {
		case item.Down == down[plan.CheckedBackend{Backend: item.Backend, Target: item.Target}]:
		case item.Down:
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
	}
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
