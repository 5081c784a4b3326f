package speaker

import (
	"cmp"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/handover"
	"github.com/fairlead/fairlead/pkg/model"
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
	from string
	// returnBy is that node's deadline to return. isAway is true until its speaker is heard again.
	returnBy time.Time
	isAway   bool
	// waits is false if the VIP exceeds maxBackendsToAwait.
	waits bool
}

// followFailedHolders updates the column `failover` and m.failedHolders. It runs after recordArrivals.
func (m *moves) followFailedHolders(p *pass) {
	m.failedHolders = map[string]plan.FailedHolder{}
	m.startFailovers(p)
	for was, r := range m.table.oldAndNewRows() {
		if r.failover.from == "" {
			continue
		}
		if !r.heldByThisNode || !m.arrivedVIPs[r.vip.Name] {
			r.failover = failover{}
			continue
		}

		age, isNew := p.now.Sub(r.movedHereAt), was.failover.from == ""
		if r.failover.isAway && p.status.Peers.Find(r.failover.from).HeardWithin(age) {
			r.failover.isAway = false
			r.failover.returnBy = p.now.Add(max(recoversWithin, r.failover.returnBy.Sub(p.now)))
		}

		// A node is not reported as silent in the first reconcile, so that needless IPVS changes do not delay the gratuitous ARP.
		if isOverdue := !p.now.Before(r.failover.returnBy); r.failover.waits || isOverdue {
			m.failedHolders[r.vip.Name] = plan.FailedHolder{Node: r.failover.from, IsSilent: r.failover.isAway && !isNew, IsOverdue: isOverdue}
		}
		if isNew {
			p.requeueAfter(time.Millisecond)
		}
		p.requeueAfter(r.failover.returnBy.Sub(p.now))
		p.requeueAfter(plan.ArrivalPeriod - age)
	}
}

// startFailovers fills the column for the VIPs that this node has just taken from a failed node.
func (m *moves) startFailovers(p *pass) {
	var taken []*vipStateRow
	for was, r := range m.table.oldAndNewRows() {
		if r.heldByThisNode && !was.heldByThisNode && schedulesMovedConnections(r.vip) {
			taken = append(taken, r)
		}
	}
	if len(taken) == 0 || m.config.LastMoves == nil {
		return
	}

	backends := 0
	for i, last := range m.config.LastMoves(model.Map(taken, func(r *vipStateRow) string { return r.vip.Name })...) {
		old := p.status.Peers.Find(last.From)
		returnBy, isTooLate := m.handovers.ReturnDeadline(handover.Peer{Heard: old.Heard, AwayFor: old.AwayFor}, p.now)
		if !last.IsFailover || last.To != m.config.Node || isTooLate {
			continue
		}

		more := taken[i].planOrEmpty().Backends.All
		waits := backends+more <= maxBackendsToAwait
		if waits {
			backends += more
		}
		taken[i].failover = failover{from: last.From, returnBy: cmp.Or(returnBy, p.now.Add(recoversWithin)), isAway: !returnBy.IsZero(), waits: waits}
	}
}

func schedulesMovedConnections(vip *v1alpha1.VIP) bool {
	return slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return vipinfo.SchedulesMovedConnections(&f) })
}
