package speaker

import (
	"context"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

// BGP holds what a speaker needs to announce VIPs to routers by BGP.
type BGP struct {
	Peers   routing.BGPPeers
	Router  routing.Router
	Network routing.Network
	// APIServer is the address and port at which the speaker reaches the Kubernetes API server. Optional.
	APIServer netip.AddrPort
}

func newBGPAnnouncer(config Config, t *vipStateTable) *routing.Announcer {
	out := routing.Config{
		Node: config.Node, Wording: config.Wording, Rows: t.yieldBGPVIPs,
		Recorder: config.Recorder, Announced: config.Metrics.recordBGPRoutesAndSessions,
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

// usesOrRecentlyUsedBGP reports whether a VIP uses BGP. It is also true shortly after the VIP's route was withdrawn, while
// this node still accepts the traffic that routers send.
func (r *vipStateRow) usesOrRecentlyUsedBGP() bool {
	return r.candidateNodes != nil && (r.candidateNodes.Ranks != nil || r.bgpRoute.Served)
}

// yieldBGPVIPs iterates over the VIPs that use BGP, and converts the state of each to a routing.Row. It implements
// routing.Config.Rows.
func (t *vipStateTable) yieldBGPVIPs(yield func(routing.Row) bool) {
	for _, r := range t.oldAndNewRows() {
		if !r.usesOrRecentlyUsedBGP() {
			continue
		}
		view := routing.Row{
			VIP: r.vip, Addr: r.addr, Candidacy: r.candidateNodes, Plan: r.planOrEmpty(),
			Denied: r.hasBGPAddressConflict, Routed: r.kernelAcceptsBGPTraffic && !r.routeDelayed, Failed: r.kernelError != "", Route: &r.bgpRoute,
		}
		if !yield(view) {
			return
		}
	}
}

// planBGPRoutes decides for which BGP VIPs this node accepts traffic. It stores the decision in the field bgpRoute of
// each VIP, and in s.servedBGPVIPNames and s.aggregatedVIPNames.
func (s *Speaker) planBGPRoutes(now time.Time) {
	if !s.bgpAnnouncer.Enabled() {
		return
	}
	t := &s.vipStates
	for _, r := range t.oldAndNewRows() {
		if !r.usesOrRecentlyUsedBGP() {
			r.bgpRoute = routing.Route{}
		}
	}
	changed := s.nodes.changedInThisReconcile || t.anyRowChanged(func(was, now *vipStateRow) bool {
		return was.vip != now.vip || was.candidateNodes != now.candidateNodes
	})
	s.requeueAfter(s.bgpAnnouncer.Plan(routing.Input{
		Nodes: s.nodes.all, Interfaces: s.localNetwork.interfacesWithCarrier, Own: s.localNetwork.nodeAddresses, Changed: changed,
	}, now))
	if !t.anyRowChanged(func(was, now *vipStateRow) bool {
		return was.bgpRoute.Served != now.bgpRoute.Served || was.bgpRoute.Aggregated != now.bgpRoute.Aggregated || was.bgpRoute.IsBackup != now.bgpRoute.IsBackup
	}) {
		return
	}
	s.servedBGPVIPNames, s.aggregatedVIPNames, s.backupVIPNames = map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, r := range t.oldAndNewRows() {
		if r.bgpRoute.Served {
			s.servedBGPVIPNames[r.vip.Name] = true
			s.aggregatedVIPNames[r.vip.Name], s.backupVIPNames[r.vip.Name] = r.bgpRoute.Aggregated, r.bgpRoute.IsBackup
		}
	}
}

// withdrawRoutesOfUnservedVIPs withdraws the BGP routes of the VIPs that are about to be removed from the kernel, so
// that routers stop sending their traffic first. Announcer.Announce does this, because it also withdraws the routes
// that are no longer wanted.
func (s *Speaker) withdrawRoutesOfUnservedVIPs(ctx context.Context) {
	if s.bgpAnnouncer.IsOpen() && s.vipStates.anyRowChanged(func(was, now *vipStateRow) bool {
		return was.kernelAcceptsBGPTraffic && !now.bgpRoute.Served
	}) {
		s.bgpAnnouncer.Announce(ctx, s.peerSpeakers)
	}
}

// announceBGPRoutes announces BGP routes for the VIPs that the kernel is ready to serve. It announces nothing while the
// speaker is still starting (`speakerSynced` is false).
func (s *Speaker) announceBGPRoutes(ctx context.Context, outcome datapath.Outcome, speakerSynced bool) {
	if !s.bgpAnnouncer.Enabled() {
		return
	}
	if changed := s.bgpAnnouncer.FillBlocked(outcome.RoutedFailures); changed {
		s.Notify()
	}
	if speakerSynced {
		s.bgpAnnouncer.Announce(ctx, s.peerSpeakers)
		s.bgpAnnouncer.ScheduleRouteChecks(s.peerSpeakers)
	}
	if s.bgpAnnouncer.IsOpen() {
		_, cutOffIn := s.peerSpeakers.CutOff()
		s.requeueAfter(cutOffIn)
	}
}

// reportBGPSessions reports the state of the BGP sessions of all nodes, and returns a summary. Only one speaker of the
// cluster calls it: the speaker that writes the status of the VIPs that no node holds.
func (s *Speaker) reportBGPSessions() routing.Summary {
	if s.config.Isolated {
		return routing.Summary{NoRoute: reason.Isolated.For()}
	}
	return s.bgpAnnouncer.ReportSessions(s.nodes.all, s.peerSpeakers)
}
