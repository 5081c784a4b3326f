// Package problems collects what the parts of a speaker report about their node. The heartbeat carries the list to
// kubectl fairlead status and why, and fairlead-lb status prints it. It only informs: it moves no VIP, and sets no condition.
package problems

import (
	"maps"
	"slices"
	"sync"

	"github.com/fairlead/fairlead/pkg/model/reason"
)

// List has the problems of a node by topic. Any goroutine may use it.
type List struct {
	notify func()

	mu      sync.Mutex
	byTopic map[string][]reason.Problem
}

// NewList returns an empty list, which calls notify after each change. notify must not block.
func NewList(notify func()) *List {
	return &List{notify: notify, byTopic: map[string][]reason.Problem{}}
}

// Set replaces the problems of a topic. Each change costs a write of the heartbeat, so their order must be stable,
// and arguments must not count or tell the time.
func (l *List) Set(topic string, problems ...reason.Problem) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.Equal(l.byTopic[topic], problems) {
		return
	}
	l.byTopic[topic] = slices.Clone(problems)
	if len(problems) == 0 {
		delete(l.byTopic, topic)
	}
	l.notify()
}

// Clear removes the problems of a topic.
func (l *List) Clear(topic string) { l.Set(topic) }

// All returns the problems, sorted by topic.
func (l *List) All() (all []reason.Problem) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, topic := range slices.Sorted(maps.Keys(l.byTopic)) {
		all = append(all, l.byTopic[topic]...)
	}
	return all
}

// maxPublishedPerCode limits a heartbeat to some 2 kB for each code, so that a frequent problem hides no other.
const maxPublishedPerCode = 16

// Published returns the problems for the heartbeat.
func (l *List) Published() (published []reason.Problem) {
	counts := map[string]int{}
	for _, problem := range l.All() {
		code := problem.Code()
		counts[code]++
		switch {
		case counts[code] <= maxPublishedPerCode:
			published = append(published, problem)
		case counts[code] == maxPublishedPerCode+1:
			published = append(published, reason.Problem{Finding: reason.Unlisted.For(code, maxPublishedPerCode)})
		}
	}
	return published
}
