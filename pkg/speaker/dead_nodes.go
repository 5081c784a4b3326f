package speaker

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/speaker/deadnodes"
)

// The functions in this file react to nodes that this node cannot reach. They emit events about the backends on those
// nodes, and choose a new node for a VIP whose backends are unreachable from this node.

// reportBackendsOnDeadNodes emits the events about backends on dead nodes. Several nodes announce a BGP VIP, but only
// one of them should emit its events. `reportsForBGPVIPs` is true if this is that node.
func reportBackendsOnDeadNodes(monitor *deadnodes.Monitor, changed vipStateChanges, rows []*vipStateRow, reportsForBGPVIPs bool) {
	backends := func(yield func(model.DeadBackend) bool) {
		for _, r := range rows {
			for _, backend := range r.deadBackendsToReport(reportsForBGPVIPs) {
				if !yield(backend) {
					return
				}
			}
		}
	}
	differs := func(was, now *vipStateRow) bool {
		return !slices.Equal(was.deadBackendsToReport(reportsForBGPVIPs), now.deadBackendsToReport(reportsForBGPVIPs))
	}
	monitor.Report(backends, changed.anyMatch(differs))
}

// deadBackendsToReport returns the VIP's backends on dead nodes, or nil if another node is responsible for reporting
// them.
func (r *vipStateRow) deadBackendsToReport(reportsForBGPVIPs bool) []model.DeadBackend {
	reportsForBGP := reportsForBGPVIPs && r.kernelAcceptsBGPTraffic
	if r.thisNodeEmitsBackendEvents || r.thisNodeWritesStatus || reportsForBGP {
		return r.planOrEmpty().Dead
	}
	return nil
}

// findNodesToMoveVIPsTo finds the VIPs that this node holds but whose backends it cannot reach. It returns a map from
// VIP name to the node to which the VIP should move. The node is "" if none has been chosen yet, and the caller must
// then call again later. `previousTargets` is the result of the previous call.
func findNodesToMoveVIPsTo(
	monitor *deadnodes.Monitor, rows []*vipStateRow, previousTargets map[string]string,
) (targetNodeByVIP map[string]string) {
	if len(monitor.ByHost()) == 0 {
		return nil
	}
	targetNodeByVIP = map[string]string{}
	for _, r := range rows {
		if !r.heldByThisNode || r.candidateNodes == nil {
			continue
		}
		if node, askAgain := monitor.MoveTarget(r.planOrEmpty().Hosts, r.candidateNodes.Nodes, previousTargets[r.vip.Name]); askAgain {
			targetNodeByVIP[r.vip.Name] = node
		}
	}
	return targetNodeByVIP
}
