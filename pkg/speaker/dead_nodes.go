package speaker

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/speaker/deadnodes"
)

// This file passes the table to package deadnodes.

// reportDeadNodes makes the events about dead nodes. standsIn is peers.Table.ReportsDeadNodes.
func reportDeadNodes(watcher *deadnodes.Monitor, changed changes, rows []*row, standsIn bool) {
	backends := func(yield func(model.DeadBackend) bool) {
		for _, r := range rows {
			for _, backend := range r.deadBackends(standsIn) {
				if !yield(backend) {
					return
				}
			}
		}
	}
	differs := func(was, now *row) bool { return !slices.Equal(was.deadBackends(standsIn), now.deadBackends(standsIn)) }
	watcher.Report(backends, changed.touch(differs))
}

// deadBackends returns the VIP's backends on dead nodes, if this node reports the VIP.
func (r *row) deadBackends(firstLiving bool) []model.DeadBackend {
	standsIn := firstLiving && r.routed
	if r.reportsBackends || r.reports || standsIn {
		return r.planned().Dead
	}
	return nil
}

// findMoveTargets returns deadnodes.Monitor.MoveTarget for each held VIP that must ask again. last is the previous result.
func findMoveTargets(watcher *deadnodes.Monitor, rows []*row, last map[string]string) map[string]string {
	if len(watcher.ByHost()) == 0 {
		return nil
	}
	targets := map[string]string{}
	for _, r := range rows {
		if !r.held || r.candidacy == nil {
			continue
		}
		if node, askAgain := watcher.MoveTarget(r.planned().Hosts, r.candidacy.Nodes, last[r.vip.Name]); askAgain {
			targets[r.vip.Name] = node
		}
	}
	return targets
}
