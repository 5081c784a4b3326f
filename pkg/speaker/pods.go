package speaker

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
	"github.com/fairlead/fairlead/pkg/plan"
)

// A relabelled pod lives on, although no EndpointSlice lists the pod any more. A pod that was
// deleted by force is not listed either, and its connections would hang until the drain's
// deadline. To tell the two apart, the speaker connects to unlisted pods while the pods drain.
const (
	// askPodsEvery is how often the speaker connects to unlisted pods that drain.
	askPodsEvery = 3 * time.Second
	// podTimeout is how long a pod may take to answer.
	podTimeout = 2 * time.Second
	// unansweredWhenDead is how many attempts in a row must fail before a pod counts as dead.
	unansweredWhenDead = 2
	// podsAtOnce is how many pods are asked at the same time.
	podsAtOnce = 64
)

// podAnswers reports whether a pod lives. A pod that refuses the connection also lives: many
// servers close their port before their established connections end.
func podAnswers(ctx context.Context, pod model.Target) bool {
	pod.Check.Type, pod.Check.Timeout = model.CheckTCP, podTimeout
	err := healthcheck.Once(ctx, pod)
	return err == nil || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET)
}

// watchPods regularly looks for dead pods among the unlisted pods that drain, until the context
// ends.
func (d *drains) watchPods(ctx context.Context) {
	ticker := time.NewTicker(askPodsEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			d.askPods(ctx)
		}
	}
}

// askPods connects once to every unlisted pod that drains, whatever the number of its ports.
func (d *drains) askPods(ctx context.Context) {
	ports := d.unlistedPods()
	for pods := range slices.Chunk(slices.Collect(maps.Keys(ports)), podsAtOnce) {
		alive := make([]bool, len(pods))
		var asking sync.WaitGroup
		for i, pod := range pods {
			asking.Go(func() { alive[i] = d.podAnswers(ctx, ports[pod]) })
		}
		asking.Wait()
		if ctx.Err() != nil {
			return
		}
		answers := make(map[netip.Addr]bool, len(pods))
		for i, pod := range pods {
			answers[pod] = alive[i]
		}
		if d.notePods(answers) {
			d.notify()
		}
	}
}

// unlistedPods returns one port of each unlisted pod that drains.
func (d *drains) unlistedPods() map[netip.Addr]model.Target {
	d.mu.Lock()
	defer d.mu.Unlock()
	pods := map[netip.Addr]model.Target{}
	for key, drain := range d.draining {
		if drain.pod == plan.PodUnlisted && !drain.empty {
			pods[key.backend.Addr()] = model.Target{Addr: key.backend, Check: model.Check{ProxyProtocol: drain.header}}
		}
	}
	return pods
}

// notePods records which pods answered. dead says that one of them now counts as dead. The drain of
// a dead pod ends. notePods looks at all drains once for many pods, because the plan waits meanwhile:
// with thousands of drains, a look for each pod kept the speaker busy for half a minute.
func (d *drains) notePods(alive map[netip.Addr]bool) (dead bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, drain := range d.draining {
		answered, asked := alive[key.backend.Addr()]
		if !asked || drain.pod != plan.PodUnlisted || drain.empty {
			continue
		}
		if answered {
			drain.unanswered = 0
			continue
		}
		drain.unanswered++
		if drain.unanswered >= unansweredWhenDead {
			drain.empty, d.ended, dead = true, true, true
		}
	}
	return dead
}
