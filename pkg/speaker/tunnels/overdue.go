package tunnels

import (
	"maps"
	"slices"
	"time"
)

// opensWithin is how long clients wait for another node to open its tunnel, before they get SNAT. If it is too short, the pods
// of a busy node see nodes instead of clients. If it is too long, a node that never opens its tunnel causes an outage.
const opensWithin = 3 * time.Second

// Wait measures how long the plan has been waiting for the tunnels of other nodes. The zero value waits for none.
type Wait struct {
	// Overdue is the value of plan.NodeSettings.OverdueTunnels.
	Overdue     []string
	sinceByNode map[string]time.Time
}

// Update takes plan.Result.AwaitedTunnels. It returns the time after which the node must be planned again, or 0.
func (w *Wait) Update(awaited []string, now time.Time) (again time.Duration) {
	before := *w
	*w = Wait{sinceByNode: map[string]time.Time{}}
	for _, node := range awaited {
		w.sinceByNode[node] = now
		if since, known := before.sinceByNode[node]; known {
			w.sinceByNode[node] = since
		}
	}
	for _, node := range slices.Sorted(maps.Keys(w.sinceByNode)) {
		if left := opensWithin - now.Sub(w.sinceByNode[node]); left <= 0 {
			w.Overdue = append(w.Overdue, node)
		} else if again == 0 || left < again {
			again = left
		}
	}
	if !slices.Equal(w.Overdue, before.Overdue) {
		return time.Millisecond
	}
	return again
}
