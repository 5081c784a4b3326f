package speaker

import (
	"context"
	"strings"
	"time"
)

const (
	// errorReportDelay is how long reconciles must fail before users hear of it.
	errorReportDelay = 5 * time.Second
	// errorReportInterval limits the writes for an error whose text changes with each attempt.
	errorReportInterval = 30 * time.Second
)

// persistentError is the error of reconciles that keep failing, whatever the cause. It only informs, and moves no VIP.
type persistentError struct {
	message    string    // empty until the error has lasted
	nextUpdate time.Time // when text takes the next error; zero after a success
	// hasSucceeded says that a reconcile has succeeded. Until then an error counts at once, or an installation would pass its check.
	hasSucceeded bool
}

// record takes the result of a reconcile.
func (l *persistentError) record(err error, now time.Time) {
	switch {
	case err == nil:
		*l = persistentError{hasSucceeded: true}
	case l.nextUpdate.IsZero() && l.hasSucceeded:
		l.nextUpdate = now.Add(errorReportDelay)
	case !now.Before(l.nextUpdate):
		first, _, _ := strings.Cut(err.Error(), "\n") // of joined errors
		l.message = strings.ToValidUTF8(first[:min(len(first), maxCauseBytes)], "")
		l.nextUpdate = now.Add(errorReportInterval)
	}
}

// reconcileAndReport reconciles, and passes a lasting error on to the heartbeat and to the next verdicts.
func (s *Speaker) reconcileAndReport(ctx context.Context) error {
	err := s.reconcile(ctx)
	if !s.heartbeat.started {
		return err // the pod is not ready
	}
	before := s.heartbeat.reconcileError.message
	unexplained := err
	if len(s.heartbeat.reconciledInfo.FailedVIPs) > 0 {
		unexplained = nil // the heartbeat has their causes, which must not be blamed on other VIPs
	}
	s.heartbeat.reconcileError.record(unexplained, time.Now())
	if s.heartbeat.reconcileError.message != before {
		s.setElectionInfo(s.heartbeat.lastSentInfo)
		s.table.allRowsDirty = true
		s.Notify()
	}
	return err
}

// explainsUnboundVIP reports whether the error is all that explains why this node has not bound a VIP that it holds.
func (l *persistentError) explainsUnboundVIP(r *vipRow) bool {
	waits := r.held && !r.leaving && r.boundInterface == ""
	return waits && l.message != "" && !r.cannotServeReason.Found()
}
