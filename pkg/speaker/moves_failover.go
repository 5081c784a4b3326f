package speaker

import (
	"cmp"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/handover"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// maxBackendsToAwait limits the backends of all VIPs whose connections wait for a failed holder. Each is added to a second IPVS
// service. With more, those writes would keep new connections from the healthy backends for too long.
const maxBackendsToAwait = 1000

// recoversWithin is how long a failed holder may still count as dead after its speaker is heard.
const recoversWithin = 1500 * time.Millisecond

// failover is the takeover of a VIP from a failed node that may have backends. pkg/plan/failed_holder.go has the effects.
type failover struct {
	handover.Absence
	// overdueAt is when that node's backends count as lost. isAway is true until its speaker is heard again.
	overdueAt time.Time
	isAway    bool
	// endsAt is when the failover stops affecting the plan.
	endsAt time.Time
	// waits is false if the VIP exceeds maxBackendsToAwait, or if this speaker has inherited the failover.
	waits bool
	// isExpected is true on a standby that has found the holder dead. Only Node and endsAt are set then.
	isExpected bool
}

func newFailover(a handover.Absence, now time.Time) failover {
	return failover{Absence: a, overdueAt: cmp.Or(a.ReturnBy, now.Add(recoversWithin)), isAway: a.IsSilent(), endsAt: now.Add(plan.ArrivalPeriod)}
}

// backendBudget counts backends up to maxBackendsToAwait.
type backendBudget struct{ used int }

// admit adds the backends of a VIP if they fit.
func (b *backendBudget) admit(r *vipStateRow) bool {
	used := b.used + r.planOrEmpty().Backends.All
	if used > maxBackendsToAwait {
		return false
	}
	b.used = used
	return true
}

// followArrivals tells the planner which VIPs have recently arrived, and from which failed holders. It fills the column `failover`.
func (m *moves) followArrivals(p *pass) {
	m.arrivedVIPs, m.failedHolders = map[string]bool{}, map[string]plan.FailedHolder{}
	var awaited, expected backendBudget
	for was, r := range m.table.oldAndNewRows() {
		if r.move.isArriving(p.now) {
			m.arrivedVIPs[r.vip.Name] = true
		}

		takesOver := vipStateChange{was, r}.takesOver()
		switch {
		case !r.heldByThisNode:
			m.expectFailover(p, r, &expected)
			continue
		case was == noRow:
			r.failover = m.inheritedFailover(r, p.now)
		case takesOver && m.awaitsBackendsOfOldHolder(r):
			r.failover = newFailover(r.move.absence, p.now)
			r.failover.waits = awaited.admit(r)
		case takesOver || !p.now.Before(r.failover.endsAt):
			r.failover = failover{}
		}
		if r.failover.Node != "" {
			m.followFailedHolder(p, r, takesOver)
		}
	}
}

// expectFailover lets a standby prepare its IPVS services if the holder counts as dead before the failover timeout has passed.
// The takeover would otherwise have to restore the backends' weights and add the SYN services before it binds the VIP.
func (m *moves) expectFailover(p *pass, r *vipStateRow, budget *backendBudget) {
	f := &r.failover
	if !f.isExpected || !p.now.Before(f.endsAt) {
		*f = failover{}
	}

	if len(p.newlyDeadNodes) > 0 && schedulesMovedConnections(r.vip) {
		holder := p.status.Peers.Find(m.config.Elector.ActingHolder(r.vip.Name).Node)
		isEarly := holder.Heard && holder.AwayFor < m.config.FailoverTimeout && !holder.Info().ShuttingDown
		if slices.Contains(p.newlyDeadNodes, holder.Node) && isEarly && budget.admit(r) {
			*f = failover{Node: holder.Node, endsAt: p.now.Add(m.config.FailoverTimeout), isExpected: true}
		}
	}

	if f.isExpected {
		m.failedHolders[r.vip.Name] = plan.FailedHolder{Node: f.Node}
		p.requeueAfter(f.endsAt.Sub(p.now))
	}
}

// inheritedFailover returns the failover that the node's previous speaker may have left unfinished. IPVS may still have
// connections that wait for the old holder's backends, and only the removal of these backends resets them.
func (m *moves) inheritedFailover(r *vipStateRow, now time.Time) failover {
	if m.config.LastMoves == nil || !schedulesMovedConnections(r.vip) {
		return failover{}
	}

	for _, node := range m.config.Elector.Predecessors(r.vip.Name) {
		if old := m.view.peers.Find(node); node != m.config.Node && (old.LostVIPs || old.Dead()) {
			return newFailover(handover.Absence{Node: node, Since: now, ReturnBy: now.Add(recoversWithin)}, now)
		}
	}
	return failover{}
}

// awaitsBackendsOfOldHolder reports whether the connections of a VIP that has just arrived may wait for the old holder's backends.
// Unlike for a handover, a transfer from a node without a carrier does not count as a failover.
func (m *moves) awaitsBackendsOfOldHolder(r *vipStateRow) bool {
	isFailover := r.move.holders.IsFailover && r.move.holders.To == m.config.Node
	return isFailover && !r.move.absence.IsTooLong() && schedulesMovedConnections(r.vip)
}

func (m *moves) followFailedHolder(p *pass, r *vipStateRow, isNew bool) {
	f := &r.failover
	heardWithin := func(node string, within time.Duration) bool { return p.status.Peers.Find(node).HeardWithin(within) }
	if f.isAway && f.HasEnded(p.now, heardWithin) {
		f.isAway = false
		f.overdueAt = p.now.Add(max(recoversWithin, f.overdueAt.Sub(p.now)))
	}

	// A node is not reported as silent in the first reconcile, so that needless IPVS changes do not delay the gratuitous ARP.
	if isOverdue := !p.now.Before(f.overdueAt); f.waits || isOverdue {
		m.failedHolders[r.vip.Name] = plan.FailedHolder{Node: f.Node, IsSilent: f.isAway && !isNew, IsOverdue: isOverdue}
	}
	if isNew {
		p.requeueAfter(time.Millisecond)
	}
	p.requeueAfter(f.overdueAt.Sub(p.now))
	p.requeueAfter(f.endsAt.Sub(p.now))
}

func schedulesMovedConnections(vip *v1alpha1.VIP) bool {
	return slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return vipinfo.SchedulesMovedConnections(&f) })
}
