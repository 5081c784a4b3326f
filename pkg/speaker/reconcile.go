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
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/source"
)

// reconcile plans the node's state from the current cluster and applies the plan once. Only
// datapath.Apply changes the kernel. The calls before Apply read the kernel, and the calls after
// Apply report the outcome.
func (s *Speaker) reconcile(ctx context.Context) error {
	started := time.Now()

	// Plan: read the kernel and the cluster, and tell the election about the VIPs.
	if err := s.readInterfaces(); err != nil {
		return err
	}
	status := s.elector.Status()
	if status.Unread {
		return nil // a plan without the other nodes would take the tunnels from an earlier speaker's VIPs
	}
	machines := s.machines(status)
	s.conflicts.updateNodes(status)
	settled := s.vet(machines, status)
	vips := s.vips(machines)
	candidates := s.planner.Candidates(vips, machines, s.cluster.EndpointSlices)
	s.sendCandidates(vips, candidates, status)
	s.startHeartbeat()
	status.Settled = settled
	if err := s.drains.load(); err != nil {
		return err
	}
	routed, look := s.planRoutes(vips, machines, candidates, started)
	result := s.planner.Node(s.snapshot(vips, machines, s.heldSet(status), routed))
	s.replanAfter = result.ReplanAfter
	s.replanIn(s.ownAddresses.recheckAfter)
	s.replanIn(look)
	admitted, err := s.conflicts.admit(vips, result.State.Bindings)
	if err != nil {
		return err
	}
	result.State.Bindings, result.State.Sizes = admitted, s.tunnelSizes()
	s.publishHeld(result.State.Bindings, status.Leaving)
	s.routing.retain(ctx, result.State.Routed, cutOff(status))

	// Apply: change the kernel.
	outcome, err := s.datapath.Apply(ctx, result.State, status.Settled)
	wake(s.divertNow)
	s.replanIn(outcome.ReapplyAfter)
	s.announceRoutes(ctx, result.Parts, outcome, status)
	if outcome.Writes > 0 {
		klog.FromContext(ctx).V(2).Info("Changed kernel state", "writes", outcome.Writes, "held",
			len(outcome.Bound), "took", time.Since(started))
	}

	// Report: tell the checks, the other speakers and the API server.
	s.parts.Store(&result.Parts)
	s.drains.update(vips, outcome.Bound, result)
	s.checks.update(result)
	s.ports.update(result)
	s.repairs.report(ctx, outcome.Repairs)
	s.routing.tell()
	s.shareOutcome(outcome, &others{s.config.Node, s.elector, vips, candidates, machines, status.Speakers}, settled)
	s.sendNodeInfo(vips, outcome)
	s.report(vips, machines, status, candidates, result, outcome)
	s.checks.report(vips, s.reportedHere(outcome), result)
	s.config.Metrics.reconciled(time.Since(started), outcome, result, err)
	s.ready.Store(status.Settled)
	return err
}

// startHeartbeat starts the heartbeat in the first reconcile, so that VIPs of an earlier process stay
// on the node. The heartbeat has no interfaces yet, so other speakers give the node no new VIPs until
// the datapath works.
func (s *Speaker) startHeartbeat() {
	if s.heartbeatStarted {
		return
	}
	s.heartbeatStarted = true
	s.elector.SetInfo(election.Info{
		Addresses: s.own[:min(len(s.own), publishedAddresses)],
		Untried4:  true, Untried6: true, Tries: s.config.Trials != nil && s.config.Trials.Tries(),
		Gateways: s.routing.gateways.published(),
	})
}

// replanIn asks for another reconcile after a time, unless one is planned earlier. 0 means never.
func (s *Speaker) replanIn(after time.Duration) {
	if after > 0 && (s.replanAfter == 0 || after < s.replanAfter) {
		s.replanAfter = after
	}
}

func (s *Speaker) readInterfaces() error {
	if !s.interfacesChanged.Swap(false) {
		return nil
	}
	found, err := s.config.Kernel.Addresses.Interfaces()
	if err != nil {
		s.interfacesChanged.Store(true)
		return err
	}
	own, err := s.config.Kernel.Addresses.Own()
	if err != nil {
		s.interfacesChanged.Store(true)
		return err
	}
	bound, err := s.config.Kernel.Addresses.Bound()
	if err != nil {
		s.interfacesChanged.Store(true)
		return err
	}
	if foreign := s.datapath.Foreign(bound); len(foreign) > 0 {
		own = append(own, foreign...)
		slices.SortFunc(own, netip.Addr.Compare)
	}
	interfaces := []model.Interface{}
	for _, item := range found {
		if item.Up {
			interfaces = append(interfaces,
				model.Interface{Name: item.Name, Prefixes: item.Prefixes, MAC: item.MAC.String()})
		}
	}
	s.reannounce(interfaces)
	s.interfaces, s.own = interfaces, own
	s.datapath.Doubt(datapath.LayerAddresses)
	return nil
}

// sendCandidates passes the VIPs and their candidates to the election.
func (s *Speaker) sendCandidates(
	vips []*v1alpha1.VIP,
	candidates []plan.Candidacy,
	status election.Status,
) {
	k := &s.derived
	if k.settled == status.Settled && model.Same(k.candidates, candidates) &&
		model.Same(k.vips, vips) && model.Same(k.refused, s.ownAddresses.refused) {
		return
	}
	k.settled, k.candidates, k.vips, k.refused = status.Settled, candidates, vips, s.ownAddresses.refused
	out := make([]election.VIP, 0, len(vips))
	for i, vip := range vips {
		if !vip.Spec.OnLAN() {
			continue // all nodes announce the VIP
		}
		out = append(out, election.VIP{
			Name: vip.Name, Candidates: candidates[i].Nodes, Weights: candidates[i].Weights,
			LeaveReason: candidates[i].Excluded[s.config.Node].Sentence,
			MoveTo:      vip.Annotations[v1alpha1.AnnotationMoveTo],
		})
	}
	if s.config.TakesNodeAddresses { // the elector knows all listed VIPs
		for _, refusal := range k.refused {
			if refusal.vip.Spec.OnLAN() {
				out = append(out, election.VIP{Name: refusal.vip.Name, LeaveReason: refusal.message})
			}
		}
	}
	s.elector.SetVIPs(out, status)
}

// sendNodeInfo tells the other speakers about the node after an Apply: the interfaces, the
// addresses, and the VIPs that the node cannot serve.
func (s *Speaker) sendNodeInfo(vips []*v1alpha1.VIP, outcome datapath.Outcome) {
	if k := &s.derived; !k.infoSent || !model.Same(k.bound, outcome.Bound) || k.failed ||
		len(outcome.Failed) > 0 {
		k.infoSent, k.bound, k.failed = true, outcome.Bound, len(outcome.Failed) > 0
		names, unfit := make(map[string]bool, len(outcome.Bound)), []string(nil)
		for _, binding := range outcome.Bound {
			names[source.VIPName(binding.Addr)] = true
		}
		for addr := range outcome.Failed {
			if name := source.VIPName(addr); !names[name] && s.cluster.VIP(name) != nil {
				unfit = append(unfit, name)
			}
		}
		if slices.Sort(unfit); !slices.Equal(s.unfit, unfit) {
			s.unfit = unfit
			s.Notify()
		}
		s.elector.SetBound(names)
		s.warnOfKubelet(outcome.Bound)
	}
	s.noteBypass(outcome.Bypass)
	routes := &routeState{s.refusals(), s.routing.sessions(), s.routing.publishWithheld()}
	s.routeState.Store(routes)
	info := election.Info{
		Bypass:     s.derived.bypass,
		Sessions:   routes.sessions,
		Withheld:   routes.withheld,
		Occupants:  s.occupants.published(),
		Gateways:   s.routing.gateways.published(),
		Interfaces: s.derived.published.update(vips, s.interfaces),
		Addresses:  s.own[:min(len(s.own), publishedAddresses)], Unfit: s.unfit,
		Unreached: slices.Sorted(maps.Keys(s.checks.unreached)),
	}
	s.describeTunnels(&info, outcome)
	s.elector.SetInfo(info)
}
