package speaker

import (
	"context"
	"reflect"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const (
	// statusWriters is how many statuses are written at the same time. After the first
	// statusBurst, at most statusRate statuses are written each second. Statuses inform people.
	// While a node takes over hundreds of VIPs, the API server and the processors have more urgent
	// work, such as the heartbeats.
	statusWriters = 8
	statusRate    = 50
	statusBurst   = 50
	// maxYield is how long statuses wait while the elector is busy, and yieldStep is how often
	// the reporter checks the elector. While a node takes over hundreds of VIPs, the node has more
	// urgent requests than statuses, and the watchers have more urgent events.
	maxYield  = 5 * time.Second
	yieldStep = 20 * time.Millisecond
	// failureLogEvery limits how often the log says that statuses cannot be written.
	failureLogEvery = time.Minute
)

// reporter writes the status of VIPs in the background, so that the datapath never waits for the
// API server.
type reporter struct {
	config Config
	find   func(vip string) *row
	pace   kube.Pace
	wakeUp chan struct{}

	failureLogged time.Time // when the log last said that statuses cannot be written; used by run

	mu      sync.Mutex
	pending map[string]bool // VIPs whose status to write
}

func newReporter(config Config, find func(string) *row) *reporter {
	return &reporter{
		config: config, find: find, wakeUp: make(chan struct{}, 1), pace: kube.NewPace(statusRate, statusBurst),
		pending: map[string]bool{},
	}
}

// report makes the events of the changed rows, and queues their statuses.
func (r *reporter) report(changed changes) {
	node := r.config.Node
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range changed {
		was, now := c.was, c.now
		if text := now.warning(); text != "" && text != was.warning() {
			r.config.Recorder.Event(now.vip, corev1.EventTypeWarning, v1alpha1.VIPReasonFailed, "node "+node+": "+text)
		}
		r.reportUnanswered(c)
		if !now.reports {
			continue
		}
		status := now.status(node)
		if !now.admitted() && (!was.reports || was.verdict != now.verdict) {
			r.config.Recorder.Event(now.vip, corev1.EventTypeWarning, status.Reason, status.Message)
		}
		restored := was.vip != nil && kube.WentBack(was.vip, now.vip)
		if restored || !reflect.DeepEqual(status, was.status(node)) || !statusMatches(now.vip, status) {
			r.pending[now.vip.Name] = true
			wake(r.wakeUp)
		}
	}
}

// recheck queues the status of a VIP that this node announces, if it names another node. In a split brain the node that
// yields may have written last. Any goroutine may call recheck.
func (r *reporter) recheck(name string) {
	if row := r.find(name); row.bound == "" || !row.reports {
		return
	}
	if vip := r.config.Cluster.VIP(name); vip != nil && vip.Status.Node != "" && vip.Status.Node != r.config.Node {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.pending[name] = true
		wake(r.wakeUp)
	}
}

// statusMatches reports whether the watched status already has the report's holder, backends, and
// Services without a backend.
func statusMatches(vip *v1alpha1.VIP, report kube.VIPReport) bool {
	sameBackends := vip.Status.Backends == report.Backends && vip.Status.Unserved == report.Unserved
	return vip.Status.Node == report.Node && sameBackends && reason.RemarksOf(vip).String() == report.Remarks.String()
}

// run writes statuses until the context ends.
func (r *reporter) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wakeUp:
		}
		r.yield(ctx)
		if !r.writeAll(ctx) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(retryAfter):
				wake(r.wakeUp)
			}
		}
	}
}

// yield waits while the elector is busy.
func (r *reporter) yield(ctx context.Context) {
	for until := time.Now().Add(maxYield); r.config.Elector.Busy() && time.Now().Before(until) &&
		ctx.Err() == nil; {
		time.Sleep(yieldStep)
	}
}

// writeAll writes all pending statuses and reports whether it succeeded.
func (r *reporter) writeAll(ctx context.Context) bool {
	r.mu.Lock()
	pending := r.pending
	r.pending = map[string]bool{}
	r.mu.Unlock()
	var work sync.WaitGroup
	var failure error // any one of the failures; guarded by mu
	slots := make(chan struct{}, statusWriters)
	for name := range pending {
		if r.pace.Wait(ctx) != nil {
			break // the context ended
		}
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			if err := r.write(ctx, name); err != nil && ctx.Err() == nil {
				r.mu.Lock()
				r.pending[name] = true
				failure = err
				r.mu.Unlock()
			}
		})
	}
	work.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logFailure(ctx, failure)
	return len(r.pending) == 0
}

// logFailure logs that statuses cannot be written, at most once in failureLogEvery.
func (r *reporter) logFailure(ctx context.Context, failure error) {
	if failure == nil {
		r.failureLogged = time.Time{}
		return
	}
	if time.Since(r.failureLogged) >= failureLogEvery {
		r.failureLogged = time.Now()
		klog.FromContext(ctx).Error(failure, "Cannot write the status of VIPs, will retry", "vips",
			len(r.pending))
	}
}

// write writes the status of a VIP. It also makes an event if the VIP has a new holder.
func (r *reporter) write(ctx context.Context, name string) error {
	report := r.find(name).status(r.config.Node)
	if report.Reason == "" {
		return nil // another node reports the VIP now
	}
	vip := r.config.Cluster.VIP(name)
	if vip == nil {
		return nil // the VIP was deleted
	}
	if err := r.config.Cluster.WriteVIPStatus(ctx, vip, report); err != nil {
		return err
	}
	if report.Node != "" && vip.Status.Node != report.Node {
		r.config.Recorder.Event(vip, corev1.EventTypeNormal, report.Reason, report.Message)
	}
	return nil
}
