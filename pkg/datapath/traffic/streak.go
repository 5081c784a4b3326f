package traffic

import "time"

const (
	// A streak is reported after minIntervals that span minSpan. That outlasts a failover and the start of most pods.
	minIntervals = 3
	minSpan      = 10 * time.Second
	// forgetAfter ends a streak whose clients have given up.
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

// Lasts reports whether the streak is worth a report.
func (s *Streak) Lasts() bool { return s.intervals >= minIntervals && s.last.Sub(s.first) >= minSpan }
