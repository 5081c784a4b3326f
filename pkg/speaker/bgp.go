package speaker

import (
	"context"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

// BGP connects a speaker with routers.
type BGP struct {
	Peers   routing.BGPPeers
	Router  routing.Router
	Network routing.Network
	// APIServer is where the speaker reaches the API server. Optional.
	APIServer netip.AddrPort
}

func newBGPAnnouncer(config Config, t *vipTable) *routing.Announcer {
	out := routing.Config{
		Node: config.Node, Wording: config.Wording, Rows: t.bgpRows,
		Recorder: config.Recorder, Announced: config.Metrics.recordRoutes,
	}
	if config.BGP != nil {
		out.Network = config.BGP.Network
	}
	if config.BGP != nil && !config.Isolated {
		out.Peers = config.BGP.Peers
		out.Router = config.BGP.Router
	}
	return routing.New(out)
}

// usesOrJustUsedBGP reports whether a VIP uses BGP. It is also true shortly after the VIP's route was withdrawn, while
// this node still accepts the traffic that routers send.
func (r *vipRow) usesOrJustUsedBGP() bool {
	return r.candidacy != nil && (r.candidacy.Ranks != nil || r.route.Served)
}

// bgpRows yields the rows of the BGP VIPs in the form that package routing needs. It implements routing.Config.Rows.
func (t *vipTable) bgpRows(yield func(routing.Row) bool) {
	for _, r := range t.rowPairs() {
		if !r.usesOrJustUsedBGP() {
			continue
		}
		view := routing.Row{
			VIP: r.vip, Addr: r.addr, Candidacy: r.candidacy, Plan: r.planOrEmpty(),
			Denied: r.hasBGPAddressConflict, Routed: r.routedByBGP, Failed: r.kernelError != "", Route: &r.route,
		}
		if !yield(view) {
			return
		}
	}
}

// planBGPRoutes decides for which BGP VIPs this node accepts traffic, and stores that in vipRow.route and in s.routedVIPs.
func (s *Speaker) planBGPRoutes(now time.Time) {
	if !s.bgp.Enabled() {
		return
	}
	t := &s.table
	for _, r := range t.rowPairs() {
		if !r.usesOrJustUsedBGP() {
			r.route = routing.Route{}
		}
	}
	changed := s.nodes.changed || t.anyRowChanged(func(was, now *vipRow) bool { return was.vip != now.vip || was.candidacy != now.candidacy })
	s.requeueAfter(s.bgp.Plan(routing.Input{
		Nodes: s.nodes.all, Interfaces: s.network.upInterfaces, Own: s.network.addresses, Changed: changed,
	}, now))
	if !t.anyRowChanged(func(was, now *vipRow) bool { return was.route.Served != now.route.Served }) {
		return
	}
	s.routedVIPs = map[string]bool{}
	for _, r := range t.rowPairs() {
		if r.route.Served {
			s.routedVIPs[r.vip.Name] = true
		}
	}
}

// withdrawStaleRoutes withdraws the routes of VIPs that the next Apply removes from the kernel, so that routers stop sending
// their traffic first.
func (s *Speaker) withdrawStaleRoutes(ctx context.Context) {
	if s.bgp.IsOpen() && s.table.anyRowChanged(func(was, now *vipRow) bool { return was.routedByBGP && !now.route.Served }) {
		s.bgp.Announce(ctx, s.peers)
	}
}

// announceRoutes announces BGP routes for the VIPs that the kernel is ready to serve. It announces nothing while the
// parameter synced is false, which means that the speaker is still starting.
func (s *Speaker) announceRoutes(ctx context.Context, outcome datapath.Outcome, synced bool) {
	if !s.bgp.Enabled() {
		return
	}
	if changed := s.bgp.FillBlocked(outcome.RoutedFailures); changed {
		s.Notify()
	}
	if synced {
		s.bgp.Announce(ctx, s.peers)
		s.bgp.ScheduleRouteChecks(s.peers)
	}
	if s.bgp.IsOpen() {
		_, cutOffIn := s.peers.CutOff()
		s.requeueAfter(cutOffIn)
	}
}

// reportBGPSessions reports the state of the BGP sessions of all nodes, and returns a summary. Only the status writer
// (the one speaker that writes the status of VIPs without a holder) calls it.
func (s *Speaker) reportBGPSessions() routing.Summary {
	if s.config.Isolated {
		return routing.Summary{NoRoute: reason.Isolated.For()}
	}
	return s.bgp.ReportSessions(s.nodes.all, s.peers)
}
