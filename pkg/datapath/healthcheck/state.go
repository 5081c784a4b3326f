package healthcheck

import (
	"context"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

// state holds whether one target is up or down, and when its next check is due.
type state struct {
	target  model.Target
	verdict Verdict
	checked bool // at least one check has ended
	streak  int  // consecutive failures while up, or successes while down

	due     time.Time          // time of the next check
	index   int                // position in the queue, or unqueued
	stop    context.CancelFunc // cancels the running check
	dropped bool               // no longer in the set of checked targets
}

// maxReason is the maximum length of a reason in characters. Each target that is down stores one
// reason.
const maxReason = 200

// reason returns the text of an error as a short printable line.
func reason(err error) string {
	text := []rune(printable.Line(err.Error()))
	return string(text[:min(len(text), maxReason)])
}

// record applies the result of a check and reports whether the verdict changed. The first result
// applies at once, as in HAProxy. Otherwise a restarted speaker would send connections to every
// dead backend until Fall checks had failed.
func (s *state) record(err error) bool {
	failed := err != nil
	if failed && s.verdict.Down {
		s.verdict.Reason = reason(err)
	}
	if failed == s.verdict.Down {
		s.checked = true
		s.streak = 0
		return false
	}
	s.streak++
	needed := s.target.Check.Rise
	if failed {
		needed = s.target.Check.Fall
	}
	if s.checked && s.streak < needed {
		return false
	}
	s.checked = true
	s.streak = 0
	s.verdict = Verdict{Down: failed}
	if failed {
		s.verdict.Reason = reason(err)
	}
	return true
}

// unqueued is the index of a state that is not in the queue.
const unqueued = -1

// queue is a heap (container/heap) of states, ordered by the time of their next check.
type queue []*state

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, j int) bool { return q[i].due.Before(q[j].due) }
func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

// Push implements heap.Interface.
func (q *queue) Push(x any) {
	s := x.(*state)
	s.index = len(*q)
	*q = append(*q, s)
}

// Pop implements heap.Interface.
func (q *queue) Pop() any {
	old := *q
	s := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	s.index = unqueued
	return s
}
