package speaker

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/election/leasefmt"
	"github.com/fairlead/fairlead/pkg/plan/candidate"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
)

// rebootState tracks the VIPs whose clients a reboot of this node would disturb.
type rebootState struct {
	// blockers is nil until the speaker is synced.
	blockers *leasefmt.RebootBlockers
	// isCordoned is true if the node was cordoned or in maintenance when the blockers were counted.
	isCordoned bool
}

// countRebootBlockers counts the VIPs that depend on this node, for the heartbeat and the metric.
func (m *moves) countRebootBlockers(p *pass) {
	if !p.synced {
		return
	}

	nodes := m.view.nodes.all
	var blockers leasefmt.RebootBlockers
	keepsConnections := false
	for _, r := range m.table.oldAndNewRows() {
		p.requeueAfter(r.move.lateRepliesUntil.Sub(p.now))
		switch {
		case r.heldByThisNode, r.boundInterface != "":
			blockers.AddHeld(r.addr)
		case r.bgpRoute.IsAnnounced() && r.candidateNodes.IsPreferredAnnouncer(r.vip, m.config.Node, nodes):
			blockers.AddRouted(r.addr)
		case p.now.Before(r.move.lateRepliesUntil):
			blockers.Finishing++
			blockers.ExtendUntil(r.move.lateRepliesUntil)
		case p.result.State.Handovers.Keeps(r.addr):
			blockers.Finishing++
			keepsConnections = true
		}
	}
	if last := m.handovers.LastDeadline(); keepsConnections && last.IsZero() {
		blockers.Until = last
	} else if blockers.Finishing > 0 {
		blockers.ExtendUntil(last)
	}

	m.reboot.isCordoned = m.isCordoned()
	m.reboot.blockers = &blockers
	m.config.Metrics.rebootBlockers.WithLabelValues().Set(float64(blockers.Count()))
}

// isCordoned reports whether this node is cordoned or in maintenance.
func (m *moves) isCordoned() bool {
	i, found := nodeinfo.Find(m.view.nodes.all, m.config.Node)
	return found && m.view.nodes.all[i].CordonOrMaintenanceReason().Found()
}

// isExcluded reports whether this node has the label with which Kubernetes takes a node out of all load balancers.
func (m *moves) isExcluded() bool {
	node := m.view.peers.Node(m.config.Node)
	return node != nil && metav1.HasLabel(node.ObjectMeta, candidate.LabelExcludeFromLoadBalancers)
}

// published returns the blockers for the heartbeat. A node in service publishes them only while it reports handovers,
// because each VIP that comes or goes would otherwise cost a write.
func (s *rebootState) published(info *leasefmt.Info) *leasefmt.RebootBlockers {
	if s.isCordoned || len(info.Handovers.Keeping) > 0 {
		return s.blockers
	}
	return nil
}
