package traffic

import "time"

const (
	// A streak is reported after minIntervals that span minSpan. That outlasts a failover and the start of most pods.
	minIntervals = 3
	minSpan      = 10 * time.Second
	// forgetAfter ends a streak whose clients have given up.
	forgetAfter = 30 * time.Second
)

// streak is a series of intervals with unanswered connections, and without an answered one.
type streak struct {
	first, last time.Time
	intervals   int
}

func (s *streak) record(found evidence, now time.Time) {
	if found == answered || now.Sub(s.last) > forgetAfter {
		*s = streak{}
	}
	if found != unanswered {
		return
	}
	if !s.began() {
		s.first = now
	}
	s.last = now
	s.intervals++
}

func (s *streak) began() bool { return s.intervals > 0 }

func (s *streak) lasts() bool { return s.intervals >= minIntervals && s.last.Sub(s.first) >= minSpan }
