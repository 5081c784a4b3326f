package election

import (
	"context"

	"k8s.io/klog/v2"
)

// startLANProbes starts the ARP and NDP probes of a step.
func (e *Elector) startLANProbes(ctx context.Context, step Step) {
	for node, vips := range step.Search {
		e.work.Go(func() {
			answers := e.probeVIPs(ctx, vips)
			e.update(func(now Instant) { e.state.Searched(now, node, answers) })
		})
	}
	if len(step.Probe) > 0 {
		e.work.Go(func() {
			answers := e.probeVIPs(ctx, step.Probe)
			e.update(func(now Instant) { e.state.Probed(now, step.Probe, answers) })
		})
	}
	if len(step.Witness) > 0 {
		e.work.Go(func() {
			answered := e.probeWitness(ctx, step.Witness)
			e.update(func(Instant) { e.state.Witnessed(answered) })
		})
	}
}

// probeVIPs sends ARP or NDP probes for VIPs. If the node cannot probe, the result is as if an unknown host had
// answered.
func (e *Elector) probeVIPs(ctx context.Context, vips []string) Answers {
	if e.config.Search == nil {
		unknown := make(Answers, len(vips))
		for _, vip := range vips {
			unknown[vip] = ""
		}
		return unknown
	}
	limited, cancel := context.WithTimeout(ctx, e.config.Timing.TSelf)
	defer cancel()
	answers, err := e.config.Search(limited, vips)
	if err != nil {
		e.logProbeError(ctx, err, vips)
	}
	return answers
}

// probeWitness reports whether another host answers on the LAN of some VIPs.
func (e *Elector) probeWitness(ctx context.Context, vips []string) bool {
	if e.config.Witness == nil {
		return false
	}
	answered, err := e.config.Witness(ctx, vips)
	if err != nil {
		e.logProbeError(ctx, err, vips)
	}
	return answered
}

func (e *Elector) logProbeError(ctx context.Context, err error, vips []string) {
	if ctx.Err() == nil {
		klog.FromContext(ctx).Error(err, "Cannot ask on the LAN of VIPs whether a silent node is gone",
			"vips", len(vips), "first", vips[0])
	}
}
