package election

import (
	"fmt"
	"slices"
	"sort"
	"time"
)

type event struct {
	at time.Duration
	do func()
	// quiet says that the event changes nothing that a check reads.
	quiet bool
}

func (s *sim) after(d time.Duration, do func()) { s.enqueue(event{at: s.now + d, do: do}) }

// quietlyAfter schedules an event after which the checks need not run. It is for keepalives and probes, which are most
// of the events and have no effect before the next decision.
func (s *sim) quietlyAfter(d time.Duration, do func()) {
	s.enqueue(event{at: s.now + d, do: do, quiet: true})
}

// enqueue adds an event to the queue. Events with the same time run in the order in which they were added.
func (s *sim) enqueue(e event) {
	i := sort.Search(len(s.queue), func(i int) bool { return s.queue[i].at <= e.at })
	s.queue = slices.Insert(s.queue, i, e)
}

// run advances the simulation to until, and returns the first error from check, if any.
func (s *sim) run(until time.Duration, check func() error) error {
	for len(s.queue) > 0 && s.now < until {
		last := len(s.queue) - 1
		next := s.queue[last]
		s.queue = s.queue[:last]
		s.now = next.at
		next.do()
		if next.quiet {
			continue
		}
		if err := check(); err != nil {
			return fmt.Errorf("at %v: %w", s.now, err)
		}
	}
	return nil
}

// retry polls waits every 100 ms, and calls do once it returns false.
func (s *sim) retry(waits func() bool, do func()) {
	var look func()
	look = func() {
		if waits() {
			s.quietlyAfter(100*time.Millisecond, look)
		} else {
			s.after(0, do)
		}
	}
	look()
}
