// Package healthcheck runs active health checks of backends: TCP, UDP, HTTP, HTTPS and gRPC. It does not serve the
// healthCheckNodePort of a Service: package healthserver does.
//
// The package owns the goroutines that run the checks and the connections that the checks open, in
// the network namespace of the process. The package changes no other state.
// The caller reads each Verdict, and decides what to do with the backend.
//
// The package does not promise that a verdict is newer than the Interval and Timeout of its check. If more checks are
// due than Config.MaxChecks allows, some checks start late, first those of subnets that do not answer. Config.Observe
// receives the delay.
package healthcheck

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// startWithin is the time over which the first checks of new targets are spread. If it is too short, many checks
	// start at once. If it is too long, a dead backend gets connections meanwhile, because a new target counts as up
	// until its first check.
	startWithin = time.Second
	// startGap is the delay between the first checks of new targets that have the same IP address. Without it, a tenant
	// could make every node open thousands of connections to one pod at once, again and again.
	startGap = 50 * time.Millisecond
	// jitter is the fraction by which the interval varies randomly, so that the checks of many
	// targets and many nodes do not synchronise.
	jitter = 0.1
	// logInterval is the minimum time between two log entries about checks that this node cannot
	// run.
	logInterval = time.Minute
)

// Config configures a Checker.
type Config struct {
	// Notify is called after a verdict has changed. Notify must not block.
	Notify func()
	// Observe is called after every check, from several goroutines. It receives the delay with
	// which the check started, and a nil error if the check succeeded. The error wraps ErrNotMade
	// if this node could not run the check. Optional.
	Observe func(target model.Target, late time.Duration, err error)
	// MaxChecks limits the number of concurrent checks. 0 derives the limit from the file
	// descriptors of the process, see maxChecks.
	MaxChecks int
	// Probe, if set, is called instead of connecting to the target. Only tests set it.
	Probe func(context.Context, model.Target) error
}

// Verdict says whether a target counts as up or down after its health checks so far.
type Verdict struct {
	// Down is false for a target that has not been checked yet, or is not in the set of checked
	// targets.
	Down bool
	// Reason is the error of the last failed check while the target is down, for example "TCP
	// connect: connection refused".
	Reason string
}

// Checker runs periodic health checks of targets. Its methods Change, Down and Verdict may be called at any time. Run
// may be called only once.
type Checker struct {
	config Config
	probe  func(context.Context, model.Target) error
	wake   chan struct{}

	mu                sync.Mutex
	states            map[model.Target]*targetState // all checked targets
	downTargets       targetSet                     // the targets that are down
	targetsWithResult targetSet                     // the targets with MustPass that have a result
	queue             checkQueue                    // targets that wait for their next check
	limiter           checkLimiter

	lastLogged time.Time // last log entry about checks that this node cannot run
}

// New returns a Checker without targets.
func New(config Config) *Checker {
	if config.Probe == nil {
		config.Probe = new(prober).probe
	}
	return &Checker{
		config: config, probe: config.Probe, wake: make(chan struct{}, 1),
		states: map[model.Target]*targetState{},
		limiter: checkLimiter{limit: cmp.Or(config.MaxChecks, maxChecks()),
			subnets: map[netip.Prefix]*subnetChecks{}},
	}
}

// Change starts to check the targets whose value is true and stops to check the targets whose value
// is false. Other targets, and the verdicts of targets that are already checked, do not change.
func (c *Checker) Change(targets map[model.Target]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	added := false
	atAddress := map[netip.Addr]time.Duration{}
	for target, wanted := range targets {
		existing := c.states[target]
		switch {
		case wanted && existing == nil:
			wait := rand.N(max(min(startWithin, target.Check.Interval), 1))
			// With MustPass the backend gets no connections until its first result, so check it immediately.
			if target.Check.MustPass {
				wait = 0
			}

			state := &targetState{target: target, heapIndex: unqueued,
				nextCheckAt: time.Now().Add(wait + atAddress[target.Addr.Addr()])}
			atAddress[target.Addr.Addr()] += startGap
			c.states[target] = state
			heap.Push(&c.queue, state)
			added = true
		case !wanted && existing != nil:
			c.stopChecking(existing)
			delete(c.states, target)
			c.downTargets.set(target, false)
			c.targetsWithResult.set(target, false)
		}
	}

	if added {
		model.Wake(c.wake)
	}
}

// stopChecking removes a target from the queue and cancels its running check.
func (c *Checker) stopChecking(state *targetState) {
	state.removed = true
	if state.heapIndex != unqueued {
		heap.Remove(&c.queue, state.heapIndex)
	}
	if state.cancelCheck != nil {
		state.cancelCheck()
	}
}

// Down returns the targets that are down. The caller must not change the map. The Checker does not
// change it either.
func (c *Checker) Down() map[model.Target]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.downTargets.snapshot()
}

// HasResult returns the targets with model.Check.MustPass whose first check has finished. The caller must not change
// the map.
func (c *Checker) HasResult() map[model.Target]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.targetsWithResult.snapshot()
}

// Verdict returns whether a target is down, and why.
func (c *Checker) Verdict(target model.Target) Verdict {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state := c.states[target]; state != nil {
		return state.verdict
	}
	return Verdict{}
}

// Run checks the targets until the context ends, and returns after all running checks have ended.
func (c *Checker) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.NewTimer(0)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-timer.C:
		}

		c.mu.Lock()
		for state := c.nextDueTarget(); state != nil; state = c.nextDueTarget() {
			checking, stop := context.WithTimeout(ctx, state.target.Check.Timeout)
			state.cancelCheck = stop
			late := time.Since(state.nextCheckAt)
			work.Go(func() { c.runCheck(checking, state, late) })
		}
		if len(c.queue) > 0 {
			timer.Reset(time.Until(c.queue[0].nextCheckAt))
		}
		c.mu.Unlock()
	}
}

// nextDueTarget returns a target whose check may start now, or nil. If a check is due but the concurrency limit (see checkLimiter)
// does not allow it, the target waits in the queue of its subnet.
func (c *Checker) nextDueTarget() *targetState {
	if state := c.limiter.acquireForWaiting(); state != nil {
		return state
	}
	now := time.Now()
	for len(c.queue) > 0 && !c.queue[0].nextCheckAt.After(now) {
		state := heap.Pop(&c.queue).(*targetState)
		if c.limiter.acquire(state) {
			return state
		}
	}
	return nil
}

// runCheck runs one health check, releases its concurrency slot, and queues the target for its next check.
func (c *Checker) runCheck(ctx context.Context, state *targetState, late time.Duration) {
	started := time.Now()
	err := c.probe(ctx, state.target)
	// A canceled check says nothing about the backend, so its result is ignored.
	canceled := errors.Is(context.Cause(ctx), context.Canceled)
	if !canceled && c.config.Observe != nil {
		c.config.Observe(state.target, late, err)
	}

	c.mu.Lock()
	state.cancelCheck()
	state.cancelCheck = nil
	wake := c.limiter.release(state)
	changed := false
	if !canceled && !state.removed {
		if errors.Is(err, ErrNotMade) {
			c.logCannotCheck(ctx, err)
		} else {
			isAwaited := state.target.Check.MustPass && !state.hasResult
			changed = state.recordResult(err)
			if isAwaited {
				c.targetsWithResult.set(state.target, true)
				changed = true
			}
			c.downTargets.set(state.target, state.verdict.Down)
		}

		state.nextCheckAt = started.Add(withJitter(state.target.Check.Interval))
		retry := state.target.Check.Retry
		if retry > 0 && state.consecutiveResults > 0 {
			state.nextCheckAt = time.Now().Add(withJitter(retry))
		}
		heap.Push(&c.queue, state)
		wake = wake || state.heapIndex == 0
	}
	c.mu.Unlock()

	if wake {
		model.Wake(c.wake)
	}
	if changed {
		c.config.Notify()
	}
}

// logCannotCheck logs that this node cannot run checks, at most once per logInterval. The limit is needed because such a
// problem affects all checks at the same time. The targets keep their verdicts meanwhile.
func (c *Checker) logCannotCheck(ctx context.Context, err error) {
	if now := time.Now(); now.Sub(c.lastLogged) >= logInterval {
		c.lastLogged = now
		klog.FromContext(ctx).Error(err,
			"Cannot run health checks. Backends keep their last known state")
	}
}

// withJitter returns the interval with random jitter.
func withJitter(interval time.Duration) time.Duration {
	return time.Duration(float64(interval) * (1 - jitter + 2*jitter*rand.Float64()))
}
