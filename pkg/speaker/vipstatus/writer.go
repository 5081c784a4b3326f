// Package vipstatus writes the status of VIPs in the background, so that the datapath never waits for the API server.
// The speaker decides what a status says.
package vipstatus

import (
	"context"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// statusWriters is how many statuses are written at the same time. After the first
	// statusBurst, at most statusRate statuses are written each second. Statuses inform people.
	// While a node takes over hundreds of VIPs, the API server and the processors have more urgent
	// work, such as the heartbeats.
	statusWriters = 8
	statusRate    = 50
	statusBurst   = 50
	// maxElectorWait is how long statuses wait while the elector is busy, and electorPollInterval is how often
	// the Writer checks the elector. While a node takes over hundreds of VIPs, the node has more
	// urgent requests than statuses, and the watchers have more urgent events.
	maxElectorWait      = 5 * time.Second
	electorPollInterval = 20 * time.Millisecond
	// failureLogEvery limits how often the log says that statuses cannot be written.
	failureLogEvery = time.Minute
	// retryAfter is the wait before failed writes are tried again.
	retryAfter = time.Second
)

// Cluster has the VIP objects: see speaker.Cluster.
type Cluster interface {
	VIP(name string) *v1alpha1.VIP
	WriteVIPStatus(ctx context.Context, vip *v1alpha1.VIP, report kube.VIPReport) error
}

// Config configures a Writer.
type Config struct {
	Cluster Cluster
	// Report returns the latest status of a VIP. It is empty if another node writes it.
	Report func(vip string) kube.VIPReport
	// Busy reports whether the elector has urgent work.
	Busy     func() bool
	Recorder interface {
		Event(object runtime.Object, kind, reason, message string)
	}
}

// Writer is a queue of VIPs whose status is out of date.
type Writer struct {
	config      Config
	rateLimiter kube.Pace
	wakeUp      chan struct{}

	failureLoggedAt time.Time // when the log last said that statuses cannot be written; used by Run

	mu      sync.Mutex
	pending map[string]bool // VIPs whose status to write
}

// NewWriter returns a Writer with an empty queue.
func NewWriter(config Config) *Writer {
	return &Writer{
		config: config, wakeUp: make(chan struct{}, 1), rateLimiter: kube.NewPace(statusRate, statusBurst), pending: map[string]bool{},
	}
}

// Queue asks for a write of a VIP's status. It does not block, and any goroutine may call it.
func (w *Writer) Queue(vip string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending[vip] = true
	model.Wake(w.wakeUp)
}

// Run writes statuses until the context ends.
func (w *Writer) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wakeUp:
		}
		w.waitWhileElectorIsBusy(ctx)
		if !w.writeAll(ctx) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(retryAfter):
				model.Wake(w.wakeUp)
			}
		}
	}
}

// waitWhileElectorIsBusy waits while the elector is busy.
func (w *Writer) waitWhileElectorIsBusy(ctx context.Context) {
	for until := time.Now().Add(maxElectorWait); w.config.Busy() && time.Now().Before(until) &&
		ctx.Err() == nil; {
		time.Sleep(electorPollInterval)
	}
}

// writeAll writes all pending statuses and reports whether it succeeded.
func (w *Writer) writeAll(ctx context.Context) bool {
	w.mu.Lock()
	pending := w.pending
	w.pending = map[string]bool{}
	w.mu.Unlock()
	var work sync.WaitGroup
	var failure error // any one of the failures; guarded by mu
	slots := make(chan struct{}, statusWriters)
	for name := range pending {
		if w.rateLimiter.Wait(ctx) != nil {
			break // the context ended
		}
		slots <- struct{}{}
		work.Go(func() {
			defer func() { <-slots }()
			if err := w.write(ctx, name); err != nil && ctx.Err() == nil {
				w.mu.Lock()
				w.pending[name] = true
				failure = err
				w.mu.Unlock()
			}
		})
	}
	work.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logFailure(ctx, failure)
	return len(w.pending) == 0
}

// logFailure logs that statuses cannot be written, at most once in failureLogEvery.
func (w *Writer) logFailure(ctx context.Context, failure error) {
	if failure == nil {
		w.failureLoggedAt = time.Time{}
		return
	}
	if time.Since(w.failureLoggedAt) >= failureLogEvery {
		w.failureLoggedAt = time.Now()
		klog.FromContext(ctx).Error(failure, "Cannot write the status of VIPs, will retry", "vips",
			len(w.pending))
	}
}

// write writes the status of a VIP. It also makes an event if the holder has changed.
func (w *Writer) write(ctx context.Context, name string) error {
	report := w.config.Report(name)
	if report.Reason == "" {
		return nil // another node reports the VIP now
	}
	vip := w.config.Cluster.VIP(name)
	if vip == nil {
		return nil // the VIP was deleted
	}
	if err := w.config.Cluster.WriteVIPStatus(ctx, vip, report); err != nil {
		return err
	}
	// The first holder of a new VIP is in the status and in an event of the Service, so a third write would add nothing.
	isNew := meta.FindStatusCondition(vip.Status.Conditions, v1alpha1.VIPHeld) == nil
	if !isNew && report.Node != "" && vip.Status.Node != report.Node {
		w.config.Recorder.Event(vip, corev1.EventTypeNormal, report.Reason, report.Message)
	}
	return nil
}
