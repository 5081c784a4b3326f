package traffic

import "time"

const (
	// Failures are reported only if they occur in at least minIntervals measuring intervals, and the first and the last
	// of these are at least minSpan apart. minSpan is longer than a failover and than the start of most pods, which
	// would otherwise cause false reports.
	minIntervals = 3
	minSpan      = 10 * time.Second
	// forgetAfter is the time without failures after which a Streak starts over, for example because the clients have
	// given up.
	forgetAfter = 30 * time.Second
)

// Streak tracks in how many measuring intervals, and for how long, a failure has kept occurring.
type Streak struct {
	firstFailure, lastFailure time.Time
	failedIntervals           int
}

// Record notes whether the failure occurred in the interval that ends at now.
func (s *Streak) Record(failed bool, now time.Time) {
	if now.Sub(s.lastFailure) > forgetAfter {
		*s = Streak{}
	}
	if !failed {
		return
	}
	if s.failedIntervals == 0 {
		s.firstFailure = now
	}
	s.lastFailure = now
	s.failedIntervals++
}

// Lasts reports whether the failures have lasted long enough to be reported (minIntervals and minSpan).
func (s *Streak) Lasts() bool {
	return s.failedIntervals >= minIntervals && s.lastFailure.Sub(s.firstFailure) >= minSpan
}
