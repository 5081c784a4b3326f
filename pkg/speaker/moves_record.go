package speaker

import (
	"math"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/handover"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// This file fills the column `move`, which the planner, the handovers, the tickles and the reboot blockers read. That takes
// three steps of a reconcile, because the plan needs the arrivals, may end a route, and only the kernel knows about a removal.

// successorKnownWithin is how long after the removal of a VIP its handover may still start. A node without a carrier removes
// the VIP before it transfers it.
const successorKnownWithin = 2 * time.Second

// move is the last arrival of a VIP on this node, and its last departure. It has both, because a VIP may leave while the
// connections that came with it still arrive.
type move struct {
	// holders are the old and the new holder in Layer 2 mode. They are empty if the election does not know them.
	holders election.Move

	// arrivedAt is when this node last began to get connections that another node handled before.
	arrivedAt time.Time
	// absence is that of the old holder. It matters only after a failover.
	absence handover.Absence

	// outgoing is set while this node still serves the VIP, and its clients move to another node.
	outgoing outgoingMove
	// link is the interface on which the VIP was bound. It is set from the start of a departure until the new holder is known,
	// or until successorKnownWithin after unboundAt.
	link      string
	unboundAt time.Time
	// lateRepliesUntil is until when this node delivers the replies for a VIP that has left without a handover.
	lateRepliesUntil time.Time
}

func (m *move) isArriving(now time.Time) bool {
	return !m.arrivedAt.IsZero() && now.Sub(m.arrivedAt) < plan.ArrivalPeriod
}

// recordMoves fills the column from the election and the routes, before the plan.
func (m *moves) recordMoves(p *pass) {
	var moving vipStateChanges
	for was, r := range m.table.oldAndNewRows() {
		c := vipStateChange{was, r}
		if was != noRow && (c.takesOver() || c.attractsRoutedFlows()) {
			r.move.arrivedAt = p.now
		}

		switch {
		case r.staysOnThisNode():
			r.move.link = ""
		case was.boundInterface != "":
			r.move.link = was.boundInterface
		case p.now.Sub(r.move.unboundAt) > successorKnownWithin, !was.heldByThisNode && was.move.holders.From == m.config.Node:
			r.move.link = ""
		}
		if c.takesOver() || c.settles() || r.isDeparting() {
			moving = append(moving, c)
		}
	}
	if len(moving) == 0 || m.config.LastMoves == nil {
		return
	}

	for i, holders := range m.config.LastMoves(model.Map(moving, func(c vipStateChange) string { return c.after.vip.Name })...) {
		c := moving[i]
		c.after.move.holders = holders
		if c.takesOver() || c.settles() {
			c.after.move.absence = m.absenceOf(p.status.Peers.Find(holders.From), p.now)
		}
	}
}

func (m *moves) absenceOf(old election.PeerStatus, now time.Time) handover.Absence {
	awayFor := old.AwayFor
	if !old.Heard {
		awayFor = math.MaxInt64
	}
	return handover.NewAbsence(old.Node, awayFor, m.config.FailoverTimeout, now)
}

// recordOutgoingMoves fills the part of the column that depends on the final routes, after the plan.
func (m *moves) recordOutgoingMoves() {
	now := time.Now()
	for was, r := range m.table.oldAndNewRows() {
		r.move.outgoing = detectOutgoingMove(was, r, now)
	}
}

// recordRemovals completes the column for the VIPs that the kernel has just lost.
func (m *moves) recordRemovals(p *pass) {
	for was, r := range m.table.oldAndNewRows() {
		c := vipStateChange{was, r}
		if c.unbinds() {
			r.move.unboundAt = p.now
		}
		if p.synced && c.leavesLateReplies() {
			r.move.lateRepliesUntil = p.now.Add(tickle.SlowReplies)
		}
	}
}

// staysOnThisNode reports whether this node holds the VIP, and the VIP is not leaving.
func (r *vipStateRow) staysOnThisNode() bool { return r.heldByThisNode && !r.mayBeLeavingThisNode }

// isDeparting reports whether the VIP is leaving this node in Layer 2 mode, or has just left it.
func (r *vipStateRow) isDeparting() bool { return !r.staysOnThisNode() && r.move.link != "" }

// takesOver reports whether this node has just become the holder. The backends are prepared at once.
func (c vipStateChange) takesOver() bool { return c.after.heldByThisNode && !c.before.heldByThisNode }

// settles reports whether this node has just become the only holder. A handover starts only then, and also if the VIP had not
// left entirely.
func (c vipStateChange) settles() bool {
	return c.after.staysOnThisNode() && !c.before.staysOnThisNode()
}

// attractsRoutedFlows reports whether routers may have begun to send this node the connections of other announcers.
func (c vipStateChange) attractsRoutedFlows() bool {
	return c.after.bgpRoute.Served && (!c.before.bgpRoute.Served || c.after.candidateNodes != c.before.candidateNodes)
}

func (c vipStateChange) unbinds() bool {
	return c.before.boundInterface != "" && c.after.boundInterface == ""
}

// leavesLateReplies reports whether the clients of a VIP have just moved to other nodes, although only this node can
// deliver the replies that they wait for. That is the case with BGP and with the service proxy.
func (c vipStateChange) leavesLateReplies() bool {
	return (c.losesRouters() || c.unbindsServiceProxy()) && !vipinfo.ConnectionsSurviveMove(c.after.vip)
}

func (c vipStateChange) losesRouters() bool {
	was, r := c.before, c.after
	if !was.kernelAcceptsBGPTraffic || (was.candidateNodes == r.candidateNodes && was.bgpRoute == r.bgpRoute) {
		return false
	}
	return !was.bgpRoute.IsOutranked(was.candidateNodes) && r.bgpRoute.IsOutranked(r.candidateNodes)
}

func (c vipStateChange) unbindsServiceProxy() bool {
	if !c.unbinds() {
		return false
	}
	state := c.before.planOrEmpty().State
	return state != nil && len(state.ServiceProxyFrontends) > 0
}
