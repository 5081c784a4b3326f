package traffic

import "time"

const (
	// Failures are reported only after they occur in minIntervals intervals that span at least minSpan. That is longer
	// than a failover and the start of most pods, which would otherwise cause false reports.
	minIntervals = 3
	minSpan      = 10 * time.Second
	// forgetAfter is the time without failures after which a Streak starts over, for example because the clients have
	// given up.
	forgetAfter = 30 * time.Second
)

// Streak is a series of intervals with failures.
type Streak struct {
	first, last time.Time
	intervals   int
}

// Record adds an interval.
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
