package standalone

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

// checkFileEvery is how often a Reloader reads the file. Polling also notices files that an editor or a
// mounted ConfigMap replaces.
const checkFileEvery = time.Second

// settleTime is how long a changed file must stay the same before a Reloader uses it. The first half of a file that is being
// written can be valid, and would remove the VIPs of the second half.
const settleTime = 250 * time.Millisecond

// Reloader applies changes of the configuration file to a running fairlead-lb. It accepts or rejects a file as a whole.
// After a rejection, the last accepted file stays in use, but with the source ranges of the rejected one.
type Reloader struct {
	apply     func(context.Context, *Content) error
	read      func(path string) ([]byte, error)
	requests  chan chan<- error
	stopped   chan struct{}
	rejection atomic.Value // holds the result of the last reload, as a verdict

	// Only Run uses these fields.
	running *Content
	// hasRejectedRanges is true if running has source ranges from a rejected file.
	hasRejectedRanges bool
	// seen is the file's content at the last reload, or the text of the read error. It is used to detect changes.
	seen []byte
	// refused holds the most recently read file if it was valid, but the method checkReplaces rejected it. The file is
	// checked again at each poll, because it may become acceptable without changing, for example when a missing script
	// is installed.
	refused *Content
}

type verdict struct{ err error }

// NewReloader returns a Reloader for the file that is in use. apply gets each new valid file. If apply returns an
// error, it must not have applied any part of the file.
func NewReloader(running *Content, apply func(context.Context, *Content) error) *Reloader {
	return &Reloader{
		apply: apply, read: load, requests: make(chan chan<- error), stopped: make(chan struct{}),
		running: running, seen: running.raw,
	}
}

// Run reloads the file when it changes, at each signal, and for each call of Reload, until the context ends.
func (r *Reloader) Run(ctx context.Context, signals <-chan os.Signal) {
	defer close(r.stopped)
	clock := tick.From(ctx)
	for {
		select {
		case <-ctx.Done():
			return
		case <-clock.Next(checkFileEvery):
			if r.hasChanged() {
				_ = r.reload(ctx) // the log and Err report the error
			}
		case <-signals:
			klog.FromContext(ctx).Info("Reloading the configuration file after SIGHUP", "file", r.running.Path)
			_ = r.reload(ctx)
		case reply := <-r.requests:
			reply <- r.reload(ctx)
		}
	}
}

// Reload makes Run read the file now, and returns the reason if the file is rejected.
func (r *Reloader) Reload(ctx context.Context) error {
	reply := make(chan error, 1)
	select {
	case r.requests <- reply:
		return <-reply
	case <-r.stopped:
		return errors.New("fairlead-lb is stopping")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Err returns the reason why the last reload was rejected, or nil if it was accepted.
func (r *Reloader) Err() error {
	last, _ := r.rejection.Load().(verdict) // nothing is stored before the first reload
	return last.err
}

func (r *Reloader) hasChanged() bool {
	return !bytes.Equal(textOrError(r.read(r.running.Path)), r.seen) || (r.refused != nil && r.refused.checkReplaces(r.running) == nil)
}

// reload reads and applies the file, and records the result.
func (r *Reloader) reload(ctx context.Context) error {
	raw, err := r.readSettled(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	r.seen, r.refused = textOrError(raw, err), nil
	if err == nil {
		err = r.accept(ctx, raw)
		if err != nil {
			err = errors.Join(err, r.applySourceRanges(ctx, raw))
		}
	}
	r.rejection.Store(verdict{err})

	logger := klog.FromContext(ctx).WithValues("file", r.running.Path)
	if err != nil {
		logger.Error(err, "Cannot reload the configuration file, keeping the last valid configuration")
		return err
	}
	logger.Info("Reloaded the configuration file", "vips", len(r.running.VIPs))
	for _, note := range r.running.Notes {
		logger.Info(note)
	}
	return nil
}

// accept replaces the running configuration, or returns the reason why it cannot.
func (r *Reloader) accept(ctx context.Context, raw []byte) error {
	content, err := parse(r.running.Path, raw)
	if err != nil {
		return err
	}
	if err := content.checkReplaces(r.running); err != nil {
		r.refused = content
		return err
	}
	if err := r.apply(ctx, content); err != nil {
		return err
	}
	r.running, r.hasRejectedRanges = content, false
	return nil
}

// applySourceRanges applies the source ranges of a rejected file. It returns what to add to the reason for the rejection.
func (r *Reloader) applySourceRanges(ctx context.Context, rejected []byte) error {
	if file := r.running.WithSourceRangesOf(rejected); file != nil {
		content := *r.running
		content.HostFile = file
		if err := r.apply(ctx, &content); err != nil {
			return fmt.Errorf("cannot apply the file's sourceRanges either: %w", err)
		}
		r.running, r.hasRejectedRanges = &content, true
	}
	if r.hasRejectedRanges {
		return errors.New("the changes of sourceRanges were applied anyway. An invalid CIDR allows no client")
	}
	return nil
}

// textOrError returns the file's content, or the text of the error if the file could not be read. The Reloader compares
// this result between polls, so a file that stays unreadable counts as one change and not as a change at every poll. A
// file may be unreadable while an editor replaces it.
func textOrError(raw []byte, err error) []byte {
	if err != nil {
		return []byte(err.Error())
	}
	return raw
}

// readSettled reads the file until two reads in a row are equal.
func (r *Reloader) readSettled(ctx context.Context) ([]byte, error) {
	previous, _ := r.read(r.running.Path) // only the error of the last read matters
	for {
		if !model.Sleep(ctx, settleTime) {
			return nil, ctx.Err()
		}
		raw, err := r.read(r.running.Path)
		if bytes.Equal(raw, previous) {
			return raw, err
		}
		previous = raw
	}
}

// checkReplaces returns an error if the valid new file c must not replace the running file last. The new file may leave
// out this host, which then hands its VIPs to the other hosts. But it must list this host or at least one host of the
// running file, because a typo in "hosts" would otherwise leave the VIPs without a holder. The new file is also
// rejected if it adds a command that cannot run.
func (c *Content) checkReplaces(last *Content) error {
	known, _ := localAddresses() // on an error, rely on the hosts of the previous file alone
	for _, host := range last.Hosts {
		known = append(known, host.Addresses...)
	}
	if !c.ListsHost(known) {
		return fmt.Errorf("%s: the field \"hosts\" contains neither this host nor any host of the running configuration. Correct the addresses",
			filepath.Base(c.Path))
	}
	return c.checkCommandsBeyond(last.HostFile)
}
