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
	first, last time.Time
	intervals   int
}

// Record notes whether the failure occurred in the interval that ends at now.
func (s *Streak) Record(failed bool, now time.Time) {
	if now.Sub(s.last) > forgetAfter {
		*s = Streak{}
	}
	if !failed {
		return
	}
	if s.intervals == 0 {
		s.first = now
	}
	s.last = now
	s.intervals++
}

// Lasts reports whether the failures have lasted long enough to be reported (minIntervals and minSpan).
func (s *Streak) Lasts() bool { return s.intervals >= minIntervals && s.last.Sub(s.first) >= minSpan }
