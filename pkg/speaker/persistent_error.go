package speaker

import (
	"context"
	"strings"
	"time"
)

const (
	// errorReportDelay is how long reconciles must keep failing before the error is reported to users, so that brief
	// errors cause no noise.
	errorReportDelay = 5 * time.Second
	// errorReportInterval is the minimum time between two updates of the reported reconcile error. It limits the writes
	// to the API server if the text of the error changes with each attempt.
	errorReportInterval = 30 * time.Second
)

// persistentReconcileError tracks the error of reconciles that keep failing, whatever the cause. The error is only
// shown to users. It never causes a VIP to move to another node.
type persistentReconcileError struct {
	// message is the text of the error. It is empty until the error has persisted for errorReportDelay.
	message string
	// nextMessageUpdateAt is the earliest time at which the message may change. It is zero after a successful
	// reconcile.
	nextMessageUpdateAt time.Time
	// anyReconcileSucceeded is true after the first successful reconcile. Until then an error is reported immediately,
	// so that a new installation that is broken never looks healthy.
	anyReconcileSucceeded bool
}

// recordReconcileResult updates the state with the result of a reconcile.
func (l *persistentReconcileError) recordReconcileResult(err error, now time.Time) {
	switch {
	case err == nil:
		*l = persistentReconcileError{anyReconcileSucceeded: true}
	case l.nextMessageUpdateAt.IsZero() && l.anyReconcileSucceeded:
		l.nextMessageUpdateAt = now.Add(errorReportDelay)
	case !now.Before(l.nextMessageUpdateAt):
		// Keep only the first error. errors.Join puts each error on its own line.
		first, _, _ := strings.Cut(err.Error(), "\n")
		l.message = strings.ToValidUTF8(first[:min(len(first), maxFailureCauseBytes)], "")
		l.nextMessageUpdateAt = now.Add(errorReportInterval)
	}
}

// reconcileAndReportPersistentError runs a reconcile. If reconciles keep failing, it publishes the error in the node's
// heartbeat Lease, and the next reconcile adds it to the status of the affected VIPs.
func (s *Speaker) reconcileAndReportPersistentError(ctx context.Context) error {
	err := s.reconcile(ctx)
	if !s.heartbeat.started {
		// The error cannot be published, because the heartbeat Lease is not written yet. The pod's readiness shows the
		// failure.
		return err
	}
	if err == nil && !s.electionRole.joined {
		return nil // the reconcile has not touched the kernel, so it does not count as a success
	}
	before := s.heartbeat.reconcileError.message
	unexplained := err
	if len(s.heartbeat.nodeInfoFromLastReconcile.FailedVIPs) > 0 {
		// The reconcile failed for specific VIPs, and the heartbeat Lease already lists them with their causes. Do not
		// also report the error as a problem of the whole node, because the other VIPs are not affected.
		unexplained = nil
	}
	s.heartbeat.reconcileError.recordReconcileResult(unexplained, time.Now())
	if s.heartbeat.reconcileError.message != before {
		s.sendNodeInfoToElector(s.heartbeat.lastNodeInfoSentToElector)
		s.vipStates.allRowsDirty = true
		s.Notify()
	}
	return err
}

// isOnlyReasonVIPIsUnbound reports whether the error is the only known reason why this node has not bound a VIP that it
// holds.
func (l *persistentReconcileError) isOnlyReasonVIPIsUnbound(r *vipStateRow) bool {
	waits := r.heldByThisNode && !r.mayBeLeavingThisNode && r.boundInterface == ""
	return waits && l.message != "" && !r.cannotServeReason.Found()
}
