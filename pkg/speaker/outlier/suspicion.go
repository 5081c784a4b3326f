package outlier

import (
	"errors"
	"syscall"
	"time"
)

const (
	// toleranceHalfLife is the time after which a backend's tolerance of failures halves.
	toleranceHalfLife = 6 * time.Hour
	// answersPerFailure is how many answered connections make one failure in the same interval mere noise.
	answersPerFailure = 4
	// counterLag is how long the counters may still show the failures of a backend that has recovered.
	counterLag = 8 * time.Second
)

// suspicion decides when the failures of clients earn a probe, and keeps its result.
//
// MySQL blocks a host after 100 aborted handshakes, so a client that is refused all day must not cause probes all day. A
// pause between probes would hide a real fault for as long. Instead each needless probe doubles the number of connections
// that must fail in a row, which the clients of a broken backend soon reach.
type suspicion struct {
	// consecutiveFailures counts the failures since the last answer. A probe needs more than tolerance, and more than twice of excused,
	// which is the length of the same run at its last needless probe.
	consecutiveFailures, failuresAtFalseAlarm, toleratedFailures uint64
	toleranceChangedAt                                           time.Time
	// peakFailuresPerInterval is the most failures of the run in one interval.
	peakFailuresPerInterval uint64

	// probing lasts until a probe passes. raisedByClients says that clients have failed, and not only a sibling.
	probing, raisedByClients bool
	// probeError is the clearest one of the probes that have failed in a row, and failedAt the time of the first.
	probeError                      error
	failedAt, passedAt, recoveredAt time.Time
}

func (s *suspicion) isConfirmed() bool { return s.probeError != nil }

// mayBeOverload reports whether the failure of the probe looks like a full backlog, unlike a closed port or a lost route.
func (s *suspicion) mayBeOverload() bool {
	errno, _ := errors.AsType[syscall.Errno](s.probeError)
	switch errno {
	case syscall.ECONNREFUSED, syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.EACCES:
		return false
	default:
		return true
	}
}

// countConnections adds the connections of an interval.
func (s *suspicion) countConnections(failed, answered uint64, now time.Time) {
	if halvings := now.Sub(s.toleranceChangedAt) / toleranceHalfLife; halvings > 0 {
		s.toleratedFailures >>= halvings
		s.toleranceChangedAt = now
	}
	if answered > 0 {
		s.consecutiveFailures, s.failuresAtFalseAlarm = 0, 0
	}
	// The interval in which a backend breaks has both. So has each interval of one that refuses some clients.
	isUsual := answered > 0 && (s.toleratedFailures > 0 || answered > answersPerFailure*failed)
	if failed == 0 || isUsual {
		return
	}
	if s.consecutiveFailures == 0 {
		s.peakFailuresPerInterval = 0
	}
	surges := s.failuresAtFalseAlarm > 0 && failed > 2*s.peakFailuresPerInterval // the morning's clients have joined one that was refused all night
	s.consecutiveFailures += failed
	s.peakFailuresPerInterval = max(s.peakFailuresPerInterval, failed)
	if s.isConfirmed() || surges || s.consecutiveFailures > max(s.toleratedFailures, 2*s.failuresAtFalseAlarm) {
		s.probing, s.raisedByClients = true, true
	}
}

func (s *suspicion) recordProbeFailure(err error, now time.Time) {
	if !s.isConfirmed() {
		s.failedAt = now
	}
	// Probes of a host without power alternate between "no route" and a timeout, which must not end its ejection.
	if s.mayBeOverload() {
		s.probeError = err
	}
}

func (s *suspicion) recordProbeSuccess(now time.Time) {
	switch {
	case s.isConfirmed():
		s.consecutiveFailures, s.failuresAtFalseAlarm = 0, 0
		s.recoveredAt = now
	case s.raisedByClients && now.Sub(s.recoveredAt) > counterLag:
		s.recordFalseAlarm(now)
	}
	s.passedAt = now
	s.stopProbing()
}

// recordFalseAlarm notes that the failures of clients were not the backend's fault.
func (s *suspicion) recordFalseAlarm(now time.Time) {
	if s.failuresAtFalseAlarm == 0 {
		s.toleratedFailures = 2*s.toleratedFailures + 1
		s.toleranceChangedAt = now
	}
	s.failuresAtFalseAlarm = s.consecutiveFailures
}

// stopProbing ends the probes.
func (s *suspicion) stopProbing() {
	s.probing, s.raisedByClients = false, false
	s.probeError = nil
}
