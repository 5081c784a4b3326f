package speaker

import (
	"context"
	"strings"
	"time"
)

const (
	// errorReportDelay is how long reconciles must keep failing before the error is reported to users, so that brief errors
	// cause no noise.
	errorReportDelay = 5 * time.Second
	// errorReportInterval limits the writes to the API server for an error whose text changes with each attempt.
	errorReportInterval = 30 * time.Second
)

// persistentReconcileError tracks the error of reconciles that keep failing, whatever the cause. It is only reported to users, and never
// moves a VIP.
type persistentReconcileError struct {
	message    string    // empty until the error has persisted for errorReportDelay
	nextUpdate time.Time // when message is next updated; zero after a success
	// hasSucceeded is true after the first successful reconcile. Until then an error is reported immediately, so that the check
	// of a broken installation does not pass.
	hasSucceeded bool
}

// record updates the state with the result of a reconcile.
func (l *persistentReconcileError) record(err error, now time.Time) {
	switch {
	case err == nil:
		*l = persistentReconcileError{hasSucceeded: true}
	case l.nextUpdate.IsZero() && l.hasSucceeded:
		l.nextUpdate = now.Add(errorReportDelay)
	case !now.Before(l.nextUpdate):
		first, _, _ := strings.Cut(err.Error(), "\n") // only the first of several joined errors
		l.message = strings.ToValidUTF8(first[:min(len(first), maxFailureCauseBytes)], "")
		l.nextUpdate = now.Add(errorReportInterval)
	}
}

// reconcileAndReport runs a reconcile, and reports a persistent error in the heartbeat and in the next verdicts.
func (s *Speaker) reconcileAndReport(ctx context.Context) error {
	err := s.reconcile(ctx)
	if !s.heartbeat.started {
		return err // there is no heartbeat yet, but the pod's readiness shows the failure
	}
	before := s.heartbeat.reconcileError.message
	unexplained := err
	if len(s.heartbeat.reconciledInfo.FailedVIPs) > 0 {
		unexplained = nil // the heartbeat already explains these VIPs, and the others are not affected
	}
	s.heartbeat.reconcileError.record(unexplained, time.Now())
	if s.heartbeat.reconcileError.message != before {
		s.setElectionInfo(s.heartbeat.lastSentInfo)
		s.table.allRowsDirty = true
		s.Notify()
	}
	return err
}

// explainsUnboundVIP reports whether the error is the only known reason why this node has not bound a VIP that it holds.
func (l *persistentReconcileError) explainsUnboundVIP(r *vipRow) bool {
	waits := r.held && !r.leaving && r.boundInterface == ""
	return waits && l.message != "" && !r.cannotServeReason.Found()
}
