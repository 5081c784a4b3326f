package drain

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/plan"
)

// A pod can disappear from all EndpointSlices ("unlisted") for two reasons. If its labels were changed, it keeps
// running, and its connections should drain. If it was force-deleted, its connections would hang until the drain times
// out. To tell the two cases apart, the speaker opens TCP connections to unlisted pods while they drain.
const (
	// probePodsEvery is how often the speaker connects to each unlisted, draining pod. A longer interval leaves the
	// connections of a dead pod hanging for longer.
	probePodsEvery = 3 * time.Second
	// podProbeTimeout is how long a pod may take to accept or refuse the connection. If it is too short, a slow pod
	// counts as dead and loses its connections.
	podProbeTimeout = 2 * time.Second
	// failedProbesUntilDead is how many attempts in a row must fail before a pod counts as dead.
	failedProbesUntilDead = 2
	// maxConcurrentPodProbes is how many pods are probed at the same time.
	maxConcurrentPodProbes = 64
)

func connectToPod(ctx context.Context, pod model.Target) error {
	pod.Check.Type = model.CheckTCP
	pod.Check.Timeout = podProbeTimeout
	return healthcheck.Once(ctx, pod)
}

// recordProbe records the result of a probe, and reports whether the pod is gone. A node refuses connections forever, so a pod
// on the host network is gone once refusalLimit has passed.
func (b *backendState) recordProbe(err error) (gone bool) {
	b.presence.Record(err)
	return b.presence.Failures() >= failedProbesUntilDead || (b.refusalLimit > 0 && b.presence.HasRefusedFor(b.refusalLimit))
}

// RunPodProbes periodically checks whether the unlisted, draining pods are still alive, until the context is canceled.
func (d *Tracker) RunPodProbes(ctx context.Context) {
	for range tick.Every(ctx, probePodsEvery, nil) {
		d.probePods(ctx)
	}
}

// probePods connects once to each draining pod that is in no EndpointSlice, even if the pod has several ports.
func (d *Tracker) probePods(ctx context.Context) {
	ports := d.unlistedPods()
	for pods := range slices.Chunk(slices.Collect(maps.Keys(ports)), maxConcurrentPodProbes) {
		errs := make([]error, len(pods))
		var probes sync.WaitGroup
		for i, pod := range pods {
			probes.Go(func() { errs[i] = d.probe(ctx, ports[pod]) })
		}
		probes.Wait()

		if ctx.Err() != nil {
			return
		}

		answers := make(map[netip.Addr]error, len(pods))
		for i, pod := range pods {
			answers[pod] = errs[i]
		}
		if d.recordPodProbes(answers) {
			d.notify()
		}
	}
}

// unlistedPods returns one port to probe for each draining pod that is in no EndpointSlice.
func (d *Tracker) unlistedPods() map[netip.Addr]model.Target {
	d.mu.Lock()
	defer d.mu.Unlock()
	pods := map[netip.Addr]model.Target{}
	for key, backend := range d.draining {
		if backend.podPhase == plan.PodUnlisted && !backend.drained {
			pods[key.backend.Addr()] = model.Target{Addr: key.backend, Check: model.Check{ProxyProtocol: backend.proxyProtocol}}
		}
	}
	return pods
}

// recordPodProbes records which pods answered, ends the drains of dead pods, and reports whether it found one. It
// handles a whole batch of pods in one pass over the drains, because the planner waits for the lock: with thousands of
// drains, one pass per pod takes half a minute.
func (d *Tracker) recordPodProbes(answers map[netip.Addr]error) (dead bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, backend := range d.draining {
		err, probed := answers[key.backend.Addr()]
		if !probed || backend.podPhase != plan.PodUnlisted || backend.drained {
			continue
		}
		if backend.recordProbe(err) {
			backend.drained = true
			d.drainEnded = true
			dead = true
		}
	}
	return dead
}
