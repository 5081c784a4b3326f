package connectivity

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

// tunnels judges the tunnels to the backends by the trials that their nodes make all the time. Other reasons for
// another forwarding than in the settings are a warning.
func (j *judge) tunnels() (steps []Step) {
	var open, closed, untried []string
	var obstacle, remark string
	for _, b := range j.tried {
		info := j.Speakers[b.node]
		hasEnd := slices.ContainsFunc(info.TunnelEndpoints, func(end netip.Addr) bool { return end.Is4() == b.addr.Addr().Is4() })
		switch why := j.closure(info); {
		case why != "":
			closed, obstacle = append(closed, b.node), cmp.Or(obstacle, why)
		case b.tunnel && hasEnd && info.ProbesTunnels && !info.SkipsTunnelProbes:
			open = append(open, b.node)
		case b.tunnel:
			untried = append(untried, cmp.Or(b.node, b.addr.Addr().String()))
		}
	}
	distinct := func(nodes []string) string { return list(slices.Compact(slices.Sorted(slices.Values(nodes)))) }
	if len(closed) > 0 {
		seen, remedy, _ := strings.Cut(obstacle, ": ")
		return []Step{step(stepTunnel, Broken, "to %s: %s", distinct(closed), seen).
			because(reason.TunnelClosed.For(distinct(closed), cmp.Or(remedy, "see fairlead-speaker check")))}
	}
	if len(open) > 0 {
		steps = append(steps, step(stepTunnel, OK, "to %s: the last trials have passed", distinct(open)))
	}
	if len(untried) > 0 {
		steps = append(steps, step(stepTunnel, Untried, "to %s: no speaker makes trials there", distinct(untried)))
	}
	for _, node := range j.serving {
		remark = cmp.Or(remark, strings.Join(j.ports[node].Remarks, "; "))
	}
	if remark != "" {
		steps = append(steps, step(stepForwarding, Warning, "differs from the settings").because(reason.NotAsWished.For(remark)))
	}
	return steps
}

// closure says why a node takes no packets in tunnels although the frontend needs them, or returns "". A network
// plugin that rules out the forwarding is no fault of a tunnel.
func (j *judge) closure(info election.Info) string {
	f := j.frontend
	transparent := f.Forwarding == v1alpha1.ForwardTransparent &&
		(f.ExternalTrafficPolicy != corev1.ServiceExternalTrafficPolicyLocal || j.kind() != v1alpha1.BackendPods)
	switch {
	case !transparent && f.Forwarding != v1alpha1.ForwardTunnel, transparent && info.TunnelError == plan.ErrSkipsNetfilter.Error():
		return ""
	case transparent && info.TunnelError != "":
		return info.TunnelError
	}
	return info.TunnelFailures.Of(keyOf(j.addr, f))
}
