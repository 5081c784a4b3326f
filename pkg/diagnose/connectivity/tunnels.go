package connectivity

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// tunnelSteps judges the tunnels to the backends by the tunnel probes that their nodes make all the time. Other reasons for
// another forwarding than in the settings are a warning.
func (j *judge) tunnelSteps() (steps []Step) {
	var open, closed, untried []string
	var failure, remark string
	for _, b := range j.backends {
		info := j.Speakers[b.node]
		hasEndpoint := slices.ContainsFunc(info.TunnelEndpoints, func(end netip.Addr) bool { return end.Is4() == b.addr.Addr().Is4() })
		switch why := j.tunnelFailure(info); {
		case why != "":
			closed = append(closed, b.node)
			failure = cmp.Or(failure, why)
		case b.tunnel && hasEndpoint && info.ProbesTunnels && !info.SkipsTunnelProbes:
			open = append(open, b.node)
		case b.tunnel:
			untried = append(untried, cmp.Or(b.node, b.addr.Addr().String()))
		}
	}
	distinct := func(nodes []string) string { return listNames(model.Distinct(nodes)) }
	if len(closed) > 0 {
		seen, remedy, _ := strings.Cut(failure, ": ")
		return []Step{newStep(stepTunnel, Broken, "to %s: %s", distinct(closed), seen).
			because(reason.TunnelClosed.For(distinct(closed), cmp.Or(remedy, "see fairlead-speaker check")))}
	}
	if len(open) > 0 {
		steps = append(steps, newStep(stepTunnel, OK, "to %s: the last tunnel probes have passed", distinct(open)))
	}
	if len(untried) > 0 {
		steps = append(steps, newStep(stepTunnel, Untried, "to %s: no speaker makes tunnel probes there", distinct(untried)))
	}
	for _, node := range j.serving {
		remark = cmp.Or(remark, strings.Join(j.ports[node].Remarks, "; "))
	}
	if remark != "" {
		steps = append(steps, newStep(stepForwarding, Warning, "differs from the settings").because(reason.NotAsWished.For(remark)))
	}
	return steps
}

// tunnelFailure says why a node takes no packets in tunnels although the frontend needs them, or returns "". A network
// plugin that rules out the forwarding is no fault of a tunnel.
func (j *judge) tunnelFailure(info election.Info) string {
	f := j.frontend
	transparent := f.Forwarding == v1alpha1.ForwardTransparent &&
		(f.ExternalTrafficPolicy != corev1.ServiceExternalTrafficPolicyLocal || j.backendKind() != v1alpha1.BackendPods)
	switch {
	case !transparent && f.Forwarding != v1alpha1.ForwardTunnel, transparent && strings.HasPrefix(info.TunnelError, reason.SkipsNetfilter.Sentence):
		return ""
	case transparent && info.TunnelError != "":
		return info.TunnelError
	}
	return info.TunnelFailures.Of(keyOf(j.addr, f))
}
