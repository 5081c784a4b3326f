package election

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// Config configures an Elector.
type Config struct {
	// Node is the name of the node.
	Node string
	// Namespace of the Leases.
	Namespace string
	// Client needs a connection of its own, so that no other request delays a renewal.
	Client kubernetes.Interface
	Timing Timing
	// Clock is BootTime outside tests.
	Clock func() Instant
	// Policy is Hold if empty.
	Policy Policy
	// Liveness sends liveness probes to the peers. If it is nil, only heartbeats show who lives.
	Liveness Liveness
	// Search sends ARP or NDP probes for VIPs, and returns who answers, also beside an error. May be nil.
	Search func(ctx context.Context, vips []string) (Answers, error)
	// Witness reports whether any other host answers on an interface, or on the Uplink. It gets the addresses of the
	// living peers, which may be such hosts. May be nil.
	Witness func(ctx context.Context, link string, peers []netip.Addr) (bool, error)
	// Notify is called, from any goroutine, when Status has changed. Must not block.
	Notify func()
	// Transform trims Leases before they are kept. May be nil.
	Transform cache.TransformFunc
	// Metrics may be nil.
	Metrics *Metrics
	// MayRest lets the speaker rest while it is not on the Roster.
	MayRest bool
}

// Elector takes part in the election for one node. It feeds a State from a watch of Leases, and
// sends the requests of the State.
type Elector struct {
	config Config
	leases coordinationclient.LeaseInterface
	decide chan struct{} // has an element when State.Next may return something new
	work   sync.WaitGroup
	// failures limits log lines. A renewal fails every second while the API server is away.
	failures rate.Sometimes

	mu           sync.Mutex
	state        *State
	leasesSynced bool // the watch has shown all Leases
	skipsChanged bool // since the last call of Liveness.Skip
	abortRenewal context.CancelFunc
}

// maxPause bounds the pause after a decision. The pause is as long as the decision took. A
// decision with 10,000 VIPs takes a tenth of maxPause.
const maxPause = 100 * time.Millisecond

// failureLogEvery limits how often the log says that a Lease cannot be written.
const failureLogEvery = 10 * time.Second

// New makes an Elector.
func New(config Config) *Elector {
	e := &Elector{
		config:   config,
		leases:   config.Client.CoordinationV1().Leases(config.Namespace),
		decide:   make(chan struct{}, 1),
		failures: rate.Sometimes{Interval: failureLogEvery},
		state:    NewState(config.Node, config.Timing, config.Policy, time.Now, klog.Background()),
	}
	if config.MayRest {
		e.state.AllowRest()
	}
	return e
}

// Run takes part in the election, or rests, until the context ends. The node then keeps its holder
// Leases: see Resign.
func (e *Elector) Run(ctx context.Context) error {
	defer e.work.Wait()
	e.mu.Lock()
	e.state.logger = klog.FromContext(ctx)
	e.mu.Unlock()
	if e.config.MayRest {
		roster, err := e.watchRoster(ctx)
		if err != nil {
			return err
		}
		defer roster.stop()
	}
	for ctx.Err() == nil {
		if e.rests() {
			e.decideWhile(ctx, true)
			continue
		}
		if err := e.takePart(ctx); err != nil {
			return err
		}
	}
	return nil
}

// takePart watches the Leases and decides, until the speaker rests or the context ends.
func (e *Elector) takePart(ctx context.Context) error {
	watch, err := e.watch(ctx, metav1.ListOptions{LabelSelector: LabelLease},
		leaseHandlers{changed: e.state.LeaseChanged, restored: e.state.LeaseRestored, deleted: e.state.LeaseDeleted})
	if err != nil {
		return err
	}
	defer watch.stop()
	if watch.await(ctx) {
		e.update(func(Instant) {
			e.leasesSynced = true
			e.state.signals.StatusChanged = true
		})
		e.decideWhile(ctx, false)
	}
	return nil
}

func (e *Elector) rests() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.state.Rests()
}

// decideWhile makes decisions as long as the speaker rests, or as long as it does not.
func (e *Elector) decideWhile(ctx context.Context, rests bool) {
	e.config.Metrics.setResting(rests)
	for ctx.Err() == nil && e.rests() == rests {
		started := time.Now()
		pause := e.step(ctx)
		// The watch needs the lock of step for each Lease. The pause gives the watch as much time
		// as the decision took. Otherwise each of thousands of Leases would cause a decision.
		took := time.Since(started)
		notBefore := started.Add(took + min(took, maxPause))
		sleep(ctx, e.decide, max(pause-took, time.Millisecond))
		time.Sleep(time.Until(notBefore))
	}
}

// sleep returns after a time, a signal or the end of the context.
func sleep(ctx context.Context, signal <-chan struct{}, limit time.Duration) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-signal:
	case <-timer.C:
	}
}

// update changes the state under the lock, and then carries out the signals of the change.
func (e *Elector) update(change func(now Instant)) {
	e.mu.Lock()
	change(e.config.Clock())
	signals := e.state.TakeSignals()
	e.leasesSynced = e.leasesSynced && !e.state.Rests()
	e.skipsChanged = e.skipsChanged || signals.RestingChanged
	e.mu.Unlock()
	if signals.StatusChanged {
		e.config.Notify()
	}
	if signals.Revoked {
		e.config.Metrics.countRevocation()
	}
	e.config.Metrics.countPeerStates(signals.PeerStates, signals.PeerStateChanges)
	if signals.Decide {
		model.Wake(e.decide)
	}
}

// step makes a decision, starts its requests, and returns the time until the next decision. An
// event may make Run decide earlier.
func (e *Elector) step(ctx context.Context) (pause time.Duration) {
	var step Step
	var skipped func(node string) bool
	liveness := e.peerLiveness()
	e.update(func(now Instant) {
		e.state.SetLiveness(liveness)
		step = e.state.Next(now)
		pause = step.Wake.Sub(now)
		e.config.Metrics.setProvisionalVIPs(len(e.state.status.Provisional))
		if step.AbortRenewal && e.abortRenewal != nil {
			e.abortRenewal()
		}
		if e.skipsChanged || e.state.signals.RestingChanged {
			skipped = e.state.Skipped()
			e.skipsChanged = false
			e.state.signals.RestingChanged = false
		}
	})
	if e.config.Liveness != nil {
		if skipped != nil {
			e.config.Liveness.Skip(skipped)
		}
		e.config.Liveness.Watch(step.WatchPeers)
		if step.ProbePeers {
			e.config.Liveness.ProbeAll(step.LacksAPI, step.Missed)
		}
	}
	e.startLANProbes(ctx, step)
	for _, request := range step.Requests {
		e.start(ctx, request)
	}
	return pause
}

// peerLiveness returns the current liveness of the peers. Call it without the lock, because replies to the peers'
// probes need the lock.
func (e *Elector) peerLiveness() map[string]PeerLiveness {
	if e.config.Liveness == nil {
		return nil
	}
	return e.config.Liveness.PeerLiveness()
}

// start sends a request and its follow-up requests in a goroutine.
func (e *Elector) start(ctx context.Context, request *Request) {
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	if request.key == keyRenew {
		e.abortRenewal = cancel
	}
	e.work.Go(func() {
		defer cancel()
		err := e.sendWithFollowUps(limited, request)
		e.config.Metrics.countWrite(request.key, err)
		if err == nil || ctx.Err() != nil {
			return
		}
		logger := klog.FromContext(ctx)
		if errors.Is(err, ErrConflict) {
			logger.V(2).Info("Another speaker updated the Lease first", "lease", request.key)
			return
		}
		e.failures.Do(func() { logger.Error(err, "Cannot write Lease, will retry", "lease", request.key) })
	})
}

// sendWithFollowUps sends a request and then its follow-up requests.
func (e *Elector) sendWithFollowUps(ctx context.Context, request *Request) error {
	for {
		lease, err := e.send(ctx, request)
		var next *Request
		e.update(func(now Instant) { next, err = e.state.Answered(now, request, lease, err) })
		if next == nil {
			return err
		}
		request = next
	}
}

// awaitEvery is how often a request with the verb Await checks the state.
const awaitEvery = 2 * time.Millisecond

// send sends one request to the API server.
func (e *Elector) send(ctx context.Context, request *Request) (*coordinationv1.Lease, error) {
	var lease *coordinationv1.Lease
	var err error
	asked := request.Lease
	switch request.Verb {
	case Get:
		lease, err = e.leases.Get(ctx, asked.Name, metav1.GetOptions{})
	case Write:
		if asked.ResourceVersion == "" {
			lease, err = e.leases.Create(ctx, asked, metav1.CreateOptions{})
		} else {
			lease, err = e.leases.Update(ctx, asked, metav1.UpdateOptions{})
		}
		if apierrors.IsNotFound(err) || apierrors.IsAlreadyExists(err) {
			return nil, ErrConflict
		}
	case Delete:
		err = e.leases.Delete(ctx, asked.Name, metav1.DeleteOptions{
			Preconditions: &metav1.Preconditions{
				UID: &asked.UID, ResourceVersion: &asked.ResourceVersion,
			},
		})
	case Await:
		known := func(context.Context) (bool, error) {
			e.mu.Lock()
			defer e.mu.Unlock()
			return e.state.Knows(asked), nil
		}
		err = wait.PollUntilContextCancel(ctx, awaitEvery, true, known)
	}
	switch {
	case apierrors.IsConflict(err):
		return nil, ErrConflict
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, err
	case lease != nil:
		lease.ManagedFields = nil // the state keeps each Lease, and never reads these
	}
	return lease, nil
}
