package healthcheck

import (
	"context"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

// targetState holds whether one target is up or down, and when its next check is due.
type targetState struct {
	target             model.Target
	verdict            Verdict
	hasResult          bool // at least one check has ended
	consecutiveResults int  // consecutive failures while up, or successes while down

	nextCheckAt time.Time          // time of the next check
	heapIndex   int                // position in the queue, or unqueued
	cancelCheck context.CancelFunc // cancels the running check
	removed     bool               // no longer in the set of checked targets
}

// maxReason is the maximum length of a reason in characters. Each target that is down stores one
// reason.
const maxReason = 200

// shortErrorText returns the text of an error as a short printable line.
func shortErrorText(err error) string {
	text := []rune(printable.Line(err.Error()))
	return string(text[:min(len(text), maxReason)])
}

// recordResult applies the result of a check and reports whether the verdict changed. The first result
// applies at once, as in HAProxy. Otherwise a restarted speaker would send connections to every
// dead backend until Fall checks had failed.
func (s *targetState) recordResult(err error) bool {
	failed := err != nil
	if failed && s.verdict.Down {
		s.verdict.Reason = shortErrorText(err)
	}
	if failed == s.verdict.Down {
		s.hasResult = true
		s.consecutiveResults = 0
		return false
	}

	s.consecutiveResults++
	needed := s.target.Check.Rise
	if failed {
		needed = s.target.Check.Fall
	}
	if s.hasResult && s.consecutiveResults < needed {
		return false
	}

	s.hasResult = true
	s.consecutiveResults = 0
	s.verdict = Verdict{Down: failed}
	if failed {
		s.verdict.Reason = shortErrorText(err)
	}
	return true
}

// unqueued is the index of a state that is not in the queue.
const unqueued = -1

// checkQueue is a heap (container/heap) of states, ordered by the time of their next check.
type checkQueue []*targetState

func (q checkQueue) Len() int           { return len(q) }
func (q checkQueue) Less(i, j int) bool { return q[i].nextCheckAt.Before(q[j].nextCheckAt) }
func (q checkQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].heapIndex, q[j].heapIndex = i, j
}

// Push implements heap.Interface.
func (q *checkQueue) Push(x any) {
	s := x.(*targetState)
	s.heapIndex = len(*q)
	*q = append(*q, s)
}

// Pop implements heap.Interface.
func (q *checkQueue) Pop() any {
	old := *q
	s := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	s.heapIndex = unqueued
	return s
}
