package speaker

import (
	"context"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// nodeWatchIdleTimeout is how long an inactive speaker (one that stays out of the election in a large cluster) keeps
// watching all Nodes after it last needed them. Each kubelet updates its Node once in this time
// (nodeStatusReportFrequency), so watching for longer would cost more than listing the Nodes again.
const nodeWatchIdleTimeout = 5 * time.Minute

// updateNodeWatch chooses which Nodes the speaker watches. Normally it watches all of them. A speaker that stays out of
// the election in a large cluster watches only its own Node, unless it needs the other Nodes.
//
// `readyToPlan` is false while the speaker must wait for the initial list of all Nodes. A speaker that holds a VIP
// never waits.
func (s *Speaker) updateNodeWatch(ctx context.Context, status election.Status) (readyToPlan bool) {
	needsNodes := func(vip *v1alpha1.VIP) bool {
		return plan.NeedsNodesWhileInactive(vip, s.config.Node, s.cluster.EndpointSlices)
	}
	isBackend := func() bool {
		return len(s.heartbeat.nodeInfoFromLastReconcile.TunnelEndpoints) > 0 ||
			slices.ContainsFunc(s.drains.Planned(), (*model.VIP).HasDSRBackends)
	}
	if status.Inactive && (isBackend() || slices.ContainsFunc(s.cluster.VIPs(), needsNodes)) {
		s.nodes.lastNeededOtherNodesAt = time.Now()
	}
	if status.Inactive && time.Since(s.nodes.lastNeededOtherNodesAt) >= nodeWatchIdleTimeout {
		s.cluster.WatchNodes(ctx, s.config.Node)
		return true
	}
	return s.cluster.WatchNodes(ctx, "") || len(status.VIPsToBind) > 0
}
