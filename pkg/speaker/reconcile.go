package speaker

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

// reconcile fills the table from the current cluster, and applies the plan once. Only datapath.Apply
// changes the kernel.
func (s *Speaker) reconcile(ctx context.Context) error {
	started := time.Now()
	t := &s.table
	if err := s.readInterfaces(); err != nil {
		return err
	}
	status := s.elector.Status()
	if !s.watchNodes(ctx, status) || status.Unread {
		return nil // a plan without the other nodes would take the tunnels from an earlier speaker's VIPs
	}

	// Find the VIPs that this node may program, and the candidates and the holder of each VIP.
	s.replanAfter = 0
	if status.Resting != s.role.resting && s.config.RestChanged != nil {
		defer s.config.RestChanged(status.Resting)
	}
	settled := s.beginTable(status)
	vips := t.admitted()
	s.fillCandidates(vips, status, started)
	s.deadNodes.readPings(ctx, s.nodes.all, status.Reported)
	s.sendCandidates(status)
	s.probeNewVIPsEarly(status)
	s.startHeartbeat()
	status.Settled = settled
	if err := s.drains.Load(); err != nil {
		return err
	}
	s.replanIn(s.routing.planRoutes(&s.nodes, s.interfaces, s.own, started))

	// What should the kernel have?
	result := s.fillPlans(vips, status)
	admitted, err := s.lanConflicts.Admit(vips, result.State.Bindings)
	if err != nil {
		return err
	}
	result.State.Bindings = admitted
	result.State.NextHops = s.planNextHops()
	result.State.TunnelMTU = s.tunnelMTU()
	result.State.KubeProxyIPVSFrontends = s.kubeProxyIPVSFrontends()
	s.publishHeld(result.State.Bindings, status.Leaving)
	s.routing.withdrawStaleRoutes(ctx, cutOffPenalty(status))

	// Apply the plan, and record what the kernel has now.
	outcome, err := s.datapath.Apply(ctx, result.State, status.Settled)
	wake(s.flushNow)
	s.replanIn(outcome.ReapplyAfter)
	s.fillKernel(outcome)
	s.noteServing(outcome)
	s.announceRoutes(ctx, outcome, status)
	if outcome.Writes > 0 {
		klog.FromContext(ctx).V(2).Info("Changed kernel state", "writes", outcome.Writes, "held",
			len(outcome.Bound), "took", time.Since(started))
	}
	s.drains.Update(vips, outcome.Bound, result)
	s.publishChanges(ctx, outcome, status)
	s.reannounceAfterIsolation(outcome.Bound, started)
	s.config.Metrics.recordReconcile(time.Since(started), outcome, err)
	s.ready.Store(status.Settled && !status.Unregistered) // a rollout stops at a speaker that may not write
	return err
}

// electionRole is the speaker's role in the election.
type electionRole struct {
	settled, resting bool // see election.Status
	stint            int
	first            bool             // see clusterDuties
	roster           *election.Roster // only while the speaker rests
}

func electionRoleOf(status election.Status, node string) electionRole {
	now := electionRole{settled: status.Settled, resting: status.Resting, stint: status.RestGeneration}
	if status.Resting {
		now.roster = status.Roster
	} else if status.Settled {
		precedes := func(peer string) bool {
			return peer < node && (status.LacksAPI || !slices.Contains(status.CannotWrite, peer))
		}
		_, lives := status.Speakers[node]
		now.first = lives && !slices.ContainsFunc(slices.Collect(maps.Keys(status.Speakers)), precedes)
	}
	return now
}

// beginTable begins the table, and fills the columns that depend on no plan. The result says whether the
// speaker knows enough to remove VIPs from the kernel and to open sessions.
func (s *Speaker) beginTable(status election.Status) (settled bool) {
	t := &s.table
	t.begin(s.cluster.VIPs())
	now := electionRoleOf(status, s.config.Node)
	t.redo = t.redo || s.role != now
	s.role = now
	s.readRelay()
	s.readNodes(status)
	s.lanConflicts.UpdateNodes(status)
	s.replanIn(s.ownAddresses.fill(t, s.nodes.all, s.routing.listPeers(), now.roster, time.Now()))
	s.holdings.fill(t, status)
	if !status.Settled || s.routing.bgp.Router == nil {
		return status.Settled
	}
	return !s.fillRouteDenied(status.Speakers)
}

// fillPlans plans the state of this node, and fills the column of the plans.
func (s *Speaker) fillPlans(vips []*v1alpha1.VIP, status election.Status) plan.Result {
	s.readChecks(status)
	s.egressPods.update(s.config.Kernel, plan.LocalEgressPods(s.cluster.VIPs(), s.config.Node, s.cluster.EndpointSlices))
	result := s.planner.Node(s.snapshot(vips))
	fillAdmitted(&s.table, result.VIPPlans, func(r *row, vipPlan *plan.VIPPlan) { r.vipPlan = vipPlan })
	s.replanIn(result.ReplanAfter)
	return result
}

// fillKernel fills the columns of the kernel, and that of conflicts.
func (s *Speaker) fillKernel(outcome datapath.Outcome) {
	t := &s.table
	conflicts := s.lanConflicts.Findings()
	fillByAddress(t, outcome.Routed, func(addr netip.Addr) netip.Addr { return addr },
		func(r *row, addr netip.Addr) { r.routed = addr.IsValid() })
	fillByAddress(t, outcome.Bound, func(b model.Binding) netip.Addr { return b.Addr }, func(r *row, b model.Binding) {
		r.bound = b.Interface
		r.failure = ""
		r.cannotServe = reason.Finding{}
		if err := outcome.Failed[r.addr]; err != nil {
			r.failure = err.Error()
			if r.bound == "" {
				r.cannotServe = reason.Refused.For(err)
			}
		}
		r.conflict = conflicts[r.addr]
		if !r.conflict.Found() {
			r.conflict = s.bgpConflicts.Finding(r.addr)
		}
	})
}

// publishChanges commits the table, and passes the changed rows to the checks, the other speakers, the API server
// and the metrics.
func (s *Speaker) publishChanges(ctx context.Context, outcome datapath.Outcome, status election.Status) {
	redo := s.table.redo
	changed := s.table.commit(s.verdictFiller(status))
	s.checks.update(changed)
	if s.checks.pods.hasUnjudged(s.checks.down) {
		s.Notify()
	}
	s.deadNodes.updatePingTargets(changed, &s.nodes, s.nextHops.pinged, status)
	s.deadNodes.report(changed, s.table.published(), status.Speakers)
	if changed.touch(func(was, now *row) bool { return was.vipPlan != now.vipPlan }) {
		s.healthServer.Update(s.table.publishedPlans())
		wake(s.sourceIPs.wakeUp)
	}
	if s.nodes.changed || changed.touch(func(was, now *row) bool { return was.hasGateway() || now.hasGateway() }) {
		s.vipGateways.setTargets(s.table.published(), s.interfaces, len(s.nodes.all))
	}
	s.repairs.report(ctx, outcome.Repairs)
	s.warnOfHostPorts(outcome)
	s.warnOfCalico(outcome)
	s.routing.reportSessionChanges()
	view := &clusterView{
		self: s.config.Node, elector: s.elector, cluster: s.cluster, table: &s.table,
		nodes: s.nodes.all, speakers: status.Speakers,
	}
	s.shareOutcome(outcome, view, status.Settled)
	s.sendHeartbeat(changed, redo, outcome)
	if s.nodes.keptUntil.IsZero() {
		s.roster.setInputs(s.nodes.all, s.table.published(), status)
	}
	s.reporter.report(changed)
	s.checks.report(changed)
	s.config.Metrics.updateGauges(changed)
}

// replanIn asks for another reconcile after a time, unless one is planned earlier. 0 means never.
func (s *Speaker) replanIn(after time.Duration) {
	if after > 0 && (s.replanAfter == 0 || after < s.replanAfter) {
		s.replanAfter = after
	}
}

// holdings are the VIPs that the election gave to this node.
type holdings struct {
	hold, leaving []string
	held, leaves  map[string]bool
}

// fill fills the columns held and leaving.
func (h *holdings) fill(t *table, status election.Status) {
	changed := h.held == nil || !slices.Equal(h.hold, status.Hold) || !slices.Equal(h.leaving, status.Leaving)
	if changed {
		*h = holdings{status.Hold, status.Leaving, model.SetOf(status.Hold), model.SetOf(status.Leaving)}
	}
	for was, r := range t.all() {
		if changed || was == noRow {
			r.held, r.leaving = h.held[r.vip.Name], h.leaves[r.vip.Name]
		}
	}
}
