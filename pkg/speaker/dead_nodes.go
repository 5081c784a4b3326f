package speaker

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/speaker/deadnodes"
)

// This file connects the table of VIPs with package deadnodes.

// reportDeadNodes emits the events about backends on dead nodes. Several nodes announce a BGP VIP, but only one should
// emit its events. The parameter reportsDeadNodes is true on that node.
func reportDeadNodes(monitor *deadnodes.Monitor, changed rowChanges, rows []*vipRow, reportsDeadNodes bool) {
	backends := func(yield func(model.DeadBackend) bool) {
		for _, r := range rows {
			for _, backend := range r.deadBackendsToReport(reportsDeadNodes) {
				if !yield(backend) {
					return
				}
			}
		}
	}
	differs := func(was, now *vipRow) bool {
		return !slices.Equal(was.deadBackendsToReport(reportsDeadNodes), now.deadBackendsToReport(reportsDeadNodes))
	}
	monitor.Report(backends, changed.anyMatch(differs))
}

// deadBackendsToReport returns the VIP's backends on dead nodes, or nil if another node is responsible for reporting them.
func (r *vipRow) deadBackendsToReport(reportsDeadNodes bool) []model.DeadBackend {
	reportsForBGP := reportsDeadNodes && r.routedByBGP
	if r.emitsBackendEvents || r.writesStatus || reportsForBGP {
		return r.planOrEmpty().Dead
	}
	return nil
}

// findMoveTargetNodes finds the VIPs that this node holds but whose backends it cannot reach. It returns a map from VIP
// name to the node to which the VIP should move. The node is "" if none has been chosen yet, and the caller must then
// call again later. The parameter last is the result of the previous call.
func findMoveTargetNodes(monitor *deadnodes.Monitor, rows []*vipRow, last map[string]string) map[string]string {
	if len(monitor.ByHost()) == 0 {
		return nil
	}
	targets := map[string]string{}
	for _, r := range rows {
		if !r.held || r.candidacy == nil {
			continue
		}
		if node, askAgain := monitor.MoveTarget(r.planOrEmpty().Hosts, r.candidacy.Nodes, last[r.vip.Name]); askAgain {
			targets[r.vip.Name] = node
		}
	}
	return targets
}
