package speaker

import (
	"context"
	"strings"
	"time"
)

const (
	// errorLastsAfter is how long reconciles must fail before users hear of it.
	errorLastsAfter = 5 * time.Second
	// errorReportEvery limits the writes for an error whose text changes with each attempt.
	errorReportEvery = 30 * time.Second
)

// lastingError is the error of reconciles that keep failing, whatever the cause. It only informs, and moves no VIP.
type lastingError struct {
	text string    // empty until the error has lasted
	due  time.Time // when text takes the next error; zero after a success
	// worked says that a reconcile has succeeded. Until then an error counts at once, or an installation would pass its check.
	worked bool
}

// record takes the result of a reconcile.
func (l *lastingError) record(err error, now time.Time) {
	switch {
	case err == nil:
		*l = lastingError{worked: true}
	case l.due.IsZero() && l.worked:
		l.due = now.Add(errorLastsAfter)
	case !now.Before(l.due):
		first, _, _ := strings.Cut(err.Error(), "\n") // of joined errors
		l.text = strings.ToValidUTF8(first[:min(len(first), causeBytes)], "")
		l.due = now.Add(errorReportEvery)
	}
}

// reconcileAndReport reconciles, and passes a lasting error on to the heartbeat and to the next verdicts.
func (s *Speaker) reconcileAndReport(ctx context.Context) error {
	err := s.reconcile(ctx)
	if !s.heartbeat.started {
		return err // the pod is not ready
	}
	before := s.heartbeat.reconcileError.text
	unexplained := err
	if len(s.heartbeat.lastReconciled.FailedVIPs) > 0 {
		unexplained = nil // the heartbeat has their causes, which must not be blamed on other VIPs
	}
	s.heartbeat.reconcileError.record(unexplained, time.Now())
	if s.heartbeat.reconcileError.text != before {
		s.offerInfo(s.heartbeat.lastOffered)
		s.table.redo = true
		s.Notify()
	}
	return err
}

// keepsUnbound reports whether the error is all that explains why this node has not bound a VIP that it holds.
func (l *lastingError) keepsUnbound(r *row) bool {
	waits := r.held && !r.leaving && r.bound == ""
	return waits && l.text != "" && !r.cannotServe.Found()
}
