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

func newRouting(config Config, t *table) *routing.Announcer {
	out := routing.Config{Node: config.Node, Wording: config.Wording, Rows: t.routeRows, Recorder: config.Recorder, Announced: config.Metrics.recordRoutes}
	if config.BGP != nil {
		out.Network = config.BGP.Network
	}
	if config.BGP != nil && !config.Isolated {
		out.Peers = config.BGP.Peers
		out.Router = config.BGP.Router
	}
	return routing.New(out)
}

// hasRoute reports whether a VIP is announced by BGP, or was a moment ago.
func (r *row) hasRoute() bool {
	return r.candidacy != nil && (r.candidacy.Ranks != nil || r.route.Served)
}

// routeRows is routing.Config.Rows.
func (t *table) routeRows(yield func(routing.Row) bool) {
	for _, r := range t.all() {
		if !r.hasRoute() {
			continue
		}
		view := routing.Row{
			VIP: r.vip, Addr: r.addr, Candidacy: r.candidacy, Plan: r.planned(),
			Denied: r.routeDenied, Routed: r.routed, Failed: r.failure != "", Route: &r.route,
		}
		if !yield(view) {
			return
		}
	}
}

// planRoutes fills the column route as far as the plan needs it.
func (s *Speaker) planRoutes(now time.Time) {
	if !s.routing.Enabled() {
		return
	}
	t := &s.table
	for _, r := range t.all() {
		if !r.hasRoute() {
			r.route = routing.Route{}
		}
	}
	changed := s.nodes.changed || t.differs(func(was, now *row) bool { return was.vip != now.vip || was.candidacy != now.candidacy })
	s.replanIn(s.routing.Plan(routing.Input{Nodes: s.nodes.all, Interfaces: s.network.upInterfaces, Own: s.network.addresses, Changed: changed}, now))
	if !t.differs(func(was, now *row) bool { return was.route.Served != now.route.Served }) {
		return
	}
	s.routedVIPs = map[string]bool{}
	for _, r := range t.all() {
		if r.route.Served {
			s.routedVIPs[r.vip.Name] = true
		}
	}
}

// withdrawStaleRoutes withdraws the routes that the kernel is about to forget.
func (s *Speaker) withdrawStaleRoutes(ctx context.Context) {
	if s.routing.IsOpen() && s.table.differs(func(was, now *row) bool { return was.routed && !now.route.Served }) {
		s.routing.Announce(ctx, s.peers)
	}
}

// announceRoutes announces the VIPs that the kernel serves, after the speaker has seen the cluster.
func (s *Speaker) announceRoutes(ctx context.Context, outcome datapath.Outcome, synced bool) {
	if !s.routing.Enabled() {
		return
	}
	if changed := s.routing.FillBlocked(outcome.RoutedFailures); changed {
		s.Notify()
	}
	if synced {
		s.routing.Announce(ctx, s.peers)
		s.routing.ScheduleRouteChecks(s.peers)
	}
	if s.routing.IsOpen() {
		_, cutOffIn := s.peers.CutOff()
		s.replanIn(cutOffIn)
	}
}

// reportRouting reports the sessions of all nodes.
func (s *Speaker) reportRouting() routing.Summary {
	if s.config.Isolated {
		return routing.Summary{NoRoute: reason.Isolated.For()}
	}
	return s.routing.ReportSessions(s.nodes.all, s.peers)
}
