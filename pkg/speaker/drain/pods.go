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
//
// A pod that was evicted from a failed node stays listed as terminating, so it is probed too. But an ordinary
// terminating pod may not answer either, for example because of a NetworkPolicy. So these probes count only while the
// pod's node shows no sign of life.
const (
	// probePodsEvery is how often the speaker connects to each of these pods. A longer interval leaves the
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

// RunPodProbes periodically checks whether the draining pods are still alive, until the context is canceled.
func (d *Tracker) RunPodProbes(ctx context.Context) {
	for range tick.Every(ctx, probePodsEvery, nil) {
		d.probePods(ctx)
	}
}

// probePods connects once to each draining pod that may be gone, even if the pod has several ports.
func (d *Tracker) probePods(ctx context.Context) {
	var failedNodes map[string]bool
	if nodes := d.nodesToCheck(); len(nodes) > 0 {
		failedNodes = d.failedNodes(ctx, nodes)
	}

	ports := d.choosePodsToProbe(failedNodes)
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
		if d.recordPodProbes(answers, failedNodes) {
			d.notify()
		}
	}
}

// nodesToCheck returns the nodes of the draining pods that are terminating and no longer serving.
func (d *Tracker) nodesToCheck() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	nodes := map[string]bool{}
	for _, backend := range d.draining {
		if backend.nodeToCheck != "" && !backend.drained {
			nodes[backend.nodeToCheck] = true
		}
	}
	return slices.Collect(maps.Keys(nodes))
}

func (b *backendState) mayBeGone(failedNodes map[string]bool) bool {
	return !b.drained && (b.podPhase == plan.PodUnlisted || failedNodes[b.nodeToCheck])
}

// choosePodsToProbe returns one port to probe for each draining pod that may be gone. It forgets the earlier probes of
// all other pods.
func (d *Tracker) choosePodsToProbe(failedNodes map[string]bool) map[netip.Addr]model.Target {
	d.mu.Lock()
	defer d.mu.Unlock()
	pods := map[netip.Addr]model.Target{}
	for key, backend := range d.draining {
		if backend.mayBeGone(failedNodes) {
			pods[key.backend.Addr()] = model.Target{Addr: key.backend, Check: model.Check{ProxyProtocol: backend.proxyProtocol}}
		} else {
			backend.presence = healthcheck.Presence{}
		}
	}
	return pods
}

// recordPodProbes records which pods answered, ends the drains of dead pods, and reports whether it found one. It
// handles a whole batch of pods in one pass over the drains, because the planner waits for the lock: with thousands of
// drains, one pass per pod takes half a minute.
func (d *Tracker) recordPodProbes(answers map[netip.Addr]error, failedNodes map[string]bool) (dead bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, backend := range d.draining {
		err, probed := answers[key.backend.Addr()]
		if !probed || !backend.mayBeGone(failedNodes) {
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
