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
	// countersSettle is how long the counters may still show the failures of a backend that has recovered.
	countersSettle = 8 * time.Second
)

// suspicion decides when the failures of clients earn a probe, and keeps its result.
//
// MySQL blocks a host after 100 aborted handshakes, so a client that is refused all day must not cause probes all day. A
// pause between probes would hide a real fault for as long. Instead each needless probe doubles the number of connections
// that must fail in a row, which the clients of a broken backend soon reach.
type suspicion struct {
	// run counts the failures since the last answer. A probe needs more than tolerance, and more than twice of excused,
	// which is the length of the same run at its last needless probe.
	run, excused, tolerance uint64
	toleranceSince          time.Time
	// peak is the most failures of the run in one interval.
	peak uint64

	// probing lasts until a probe passes. byClients says that clients have failed, and not only a sibling.
	probing, byClients bool
	// failure is the clearest one of the probes that have failed in a row, and failedAt the time of the first.
	failure                         error
	failedAt, passedAt, recoveredAt time.Time
}

func (s *suspicion) isConfirmed() bool { return s.failure != nil }

// mayBeOverload reports whether the failure of the probe looks like a full backlog, unlike a closed port or a lost route.
func (s *suspicion) mayBeOverload() bool {
	errno, _ := errors.AsType[syscall.Errno](s.failure)
	switch errno {
	case syscall.ECONNREFUSED, syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.EACCES:
		return false
	default:
		return true
	}
}

// count adds the connections of an interval.
func (s *suspicion) count(failed, answered uint64, now time.Time) {
	if halvings := now.Sub(s.toleranceSince) / toleranceHalfLife; halvings > 0 {
		s.tolerance >>= halvings
		s.toleranceSince = now
	}
	if answered > 0 {
		s.run, s.excused = 0, 0
	}
	// The interval in which a backend breaks has both. So has each interval of one that refuses some clients.
	isUsual := answered > 0 && (s.tolerance > 0 || answered > answersPerFailure*failed)
	if failed == 0 || isUsual {
		return
	}
	if s.run == 0 {
		s.peak = 0
	}
	surges := s.excused > 0 && failed > 2*s.peak // the morning's clients have joined one that was refused all night
	s.run += failed
	s.peak = max(s.peak, failed)
	if s.isConfirmed() || surges || s.run > max(s.tolerance, 2*s.excused) {
		s.probing, s.byClients = true, true
	}
}

func (s *suspicion) fail(err error, now time.Time) {
	if !s.isConfirmed() {
		s.failedAt = now
	}
	// Probes of a host without power alternate between "no route" and a timeout, which must not end its ejection.
	if s.mayBeOverload() {
		s.failure = err
	}
}

func (s *suspicion) pass(now time.Time) {
	switch {
	case s.isConfirmed():
		s.run, s.excused = 0, 0
		s.recoveredAt = now
	case s.byClients && now.Sub(s.recoveredAt) > countersSettle:
		s.excuse(now)
	}
	s.passedAt = now
	s.drop()
}

// excuse notes that the failures of clients were not the backend's fault.
func (s *suspicion) excuse(now time.Time) {
	if s.excused == 0 {
		s.tolerance = 2*s.tolerance + 1
		s.toleranceSince = now
	}
	s.excused = s.run
}

// drop ends the probes.
func (s *suspicion) drop() {
	s.probing, s.byClients = false, false
	s.failure = nil
}
