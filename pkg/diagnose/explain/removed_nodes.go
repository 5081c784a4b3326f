package explain

import (
	"maps"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
)

// renewsWithin is the greatest age of a running speaker's heartbeat: 10 s between two renewals, and some slack.
const renewsWithin = 14 * time.Second

// withoutRemovedNodes returns the heartbeats without those that removed nodes have left behind. A node without a Node object
// counts while its speaker runs, and while the Lease of a VIP names it.
func withoutRemovedNodes(facts Facts) map[string]election.Heartbeat {
	if facts.Nodes == nil {
		return facts.Heartbeats // the Nodes could not be read
	}
	counts := map[string]bool{}
	for _, node := range facts.Nodes {
		counts[node.Name] = true
	}
	for _, lease := range facts.HolderLeases {
		counts[lease.Holder.Node] = true
	}
	heartbeats := maps.Clone(facts.Heartbeats)
	maps.DeleteFunc(heartbeats, func(node string, heartbeat election.Heartbeat) bool {
		runs := heartbeat.Identity.Epoch != "" && facts.Now.Sub(heartbeat.Renewed) < renewsWithin
		return !counts[node] && !runs
	})
	return heartbeats
}
