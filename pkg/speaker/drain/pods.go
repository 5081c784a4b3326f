package drain

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/plan"
)

// A relabelled pod lives on, although no EndpointSlice lists the pod any more. A pod that was
// deleted by force is not listed either, and its connections would hang until the drain's
// deadline. To tell the two apart, the speaker connects to unlisted pods while the pods drain.
const (
	// probePodsEvery is how often the speaker connects to unlisted pods that drain.
	probePodsEvery = 3 * time.Second
	// podProbeTimeout is how long a pod may take to answer.
	podProbeTimeout = 2 * time.Second
	// failedProbesUntilDead is how many attempts in a row must fail before a pod counts as dead.
	failedProbesUntilDead = 2
	// maxConcurrentPodProbes is how many pods are probed at the same time.
	maxConcurrentPodProbes = 64
)

// podAnswers reports whether a pod lives. A pod that refuses the connection also lives: many
// servers close their port before their established connections end.
func podAnswers(ctx context.Context, pod model.Target) bool {
	pod.Check.Type, pod.Check.Timeout = model.CheckTCP, podProbeTimeout
	err := healthcheck.Once(ctx, pod)
	return err == nil || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET)
}

// RunPodProbes regularly looks for dead pods among the unlisted pods that drain, until the context
// ends.
func (d *Tracker) RunPodProbes(ctx context.Context) {
	for range tick.Every(ctx, probePodsEvery, nil) {
		d.probePods(ctx)
	}
}

// probePods connects once to every unlisted pod that drains, whatever the number of its ports.
func (d *Tracker) probePods(ctx context.Context) {
	ports := d.unlistedPods()
	for pods := range slices.Chunk(slices.Collect(maps.Keys(ports)), maxConcurrentPodProbes) {
		alive := make([]bool, len(pods))
		var probes sync.WaitGroup
		for i, pod := range pods {
			probes.Go(func() { alive[i] = d.podAnswers(ctx, ports[pod]) })
		}
		probes.Wait()
		if ctx.Err() != nil {
			return
		}
		answers := make(map[netip.Addr]bool, len(pods))
		for i, pod := range pods {
			answers[pod] = alive[i]
		}
		if d.recordPodProbes(answers) {
			d.notify()
		}
	}
}

// unlistedPods returns one port of each unlisted pod that drains.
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

// recordPodProbes records which pods answered. dead says that one of them now counts as dead. The drain of
// a dead pod ends. recordPodProbes looks at all drains once for many pods, because the plan waits meanwhile:
// with thousands of drains, a look for each pod kept the speaker busy for half a minute.
func (d *Tracker) recordPodProbes(alive map[netip.Addr]bool) (dead bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, backend := range d.draining {
		answered, probed := alive[key.backend.Addr()]
		if !probed || backend.podPhase != plan.PodUnlisted || backend.drained {
			continue
		}
		if answered {
			backend.failedProbes = 0
			continue
		}
		backend.failedProbes++
		if backend.failedProbes >= failedProbesUntilDead {
			backend.drained = true
			d.drainEnded, dead = true, true
		}
	}
	return dead
}
