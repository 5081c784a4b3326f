package election

import (
	"context"

	"k8s.io/klog/v2"
)

// askLAN starts the questions of a step to the hosts of the LAN.
func (e *Elector) askLAN(ctx context.Context, step Step) {
	for node, vips := range step.Search {
		e.work.Go(func() {
			answers := e.search(ctx, vips)
			e.update(func(now Instant) { e.state.Searched(now, node, answers) })
		})
	}
	if len(step.Probe) > 0 {
		e.work.Go(func() {
			answers := e.search(ctx, step.Probe)
			e.update(func(now Instant) { e.state.Probed(now, step.Probe, answers) })
		})
	}
	if len(step.Witness) > 0 {
		e.work.Go(func() {
			answered := e.askWitness(ctx, step.Witness)
			e.update(func(Instant) { e.state.Witnessed(answered) })
		})
	}
}

// search asks on the LAN for VIPs. If the node cannot ask, an unknown host is taken to answer.
func (e *Elector) search(ctx context.Context, vips []string) Answers {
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
		e.cannotAsk(ctx, err, vips)
	}
	return answers
}

// askWitness reports whether another host answers on the LAN of some VIPs.
func (e *Elector) askWitness(ctx context.Context, vips []string) bool {
	if e.config.Witness == nil {
		return false
	}
	answered, err := e.config.Witness(ctx, vips)
	if err != nil {
		e.cannotAsk(ctx, err, vips)
	}
	return answered
}

func (e *Elector) cannotAsk(ctx context.Context, err error, vips []string) {
	if ctx.Err() == nil {
		klog.FromContext(ctx).Error(err, "Cannot ask on the LAN of VIPs whether a silent node is gone",
			"vips", len(vips), "first", vips[0])
	}
}
