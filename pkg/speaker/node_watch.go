package speaker

import (
	"context"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/plan"
)

// nodeWatchIdleTimeout is how long a resting speaker watches all Nodes after it last needed them. Each kubelet writes its Node
// once in that time (nodeStatusReportFrequency), so a new list would cost as much.
const nodeWatchIdleTimeout = 5 * time.Minute

// updateNodeWatch watches only the speaker's own Node while it rests and needs no others. It reports whether the Nodes are
// recent enough for a plan. A held VIP does not wait for them.
func (s *Speaker) updateNodeWatch(ctx context.Context, status election.Status) (ready bool) {
	needsNodes := func(vip *v1alpha1.VIP) bool {
		return plan.NeedsNodesWhileResting(vip, s.config.Node, s.cluster.EndpointSlices)
	}
	if status.Resting && (len(s.heartbeat.reconciledInfo.TunnelEndpoints) > 0 || slices.ContainsFunc(s.cluster.VIPs(), needsNodes)) {
		s.nodes.allNodesNeededAt = time.Now()
	}
	if status.Resting && time.Since(s.nodes.allNodesNeededAt) >= nodeWatchIdleTimeout {
		s.cluster.WatchNodes(ctx, s.config.Node)
		return true
	}
	return s.cluster.WatchNodes(ctx, "") || len(status.Hold) > 0
}
