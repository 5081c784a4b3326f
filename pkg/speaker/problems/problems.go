// Package problems collects the problems that a speaker's components report about their node. "kubectl fairlead status"
// and "why" read the list from the heartbeat Lease, and "fairlead-lb status" prints it. The list is only informational:
// it does not move VIPs or set conditions.
package problems

import (
	"maps"
	"slices"
	"sync"

	"github.com/fairlead/fairlead/pkg/model/reason"
)

// List holds the problems of a node, grouped by topic. It is safe for concurrent use.
type List struct {
	notify func()

	mu      sync.Mutex
	byTopic map[string][]reason.Problem
}

// NewList returns an empty list, which calls notify after each change. notify must not block.
func NewList(notify func()) *List {
	return &List{notify: notify, byTopic: map[string][]reason.Problem{}}
}

// Set replaces the problems of a topic. Each change causes a write of the heartbeat Lease, so callers must keep the
// order stable, and must not put counters or timestamps into the arguments.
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

// maxPublishedPerCode limits the problems with one reason code to about 2 kB of a heartbeat, so that a frequent problem
// does not crowd out the others.
const maxPublishedPerCode = 16

// Published returns the problems to list in the heartbeat, at most maxPublishedPerCode for each reason code.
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
