package speaker

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/reason"
)

// publishedWithheld limits the withheld routes of each family in a heartbeat. If more are withheld, the
// cause is mostly the family, and one entry stands for all.
const publishedWithheld = 32

// errNotProgrammed stands for an error of the kernel, which may be too long for a heartbeat.
var errNotProgrammed = errors.New(reason.Unfit.For().String())

// noteFailures records the routes whose VIPs the kernel refused, or that lack backends.
func (r *routing) noteFailures(outcome datapath.Outcome) {
	r.refused = map[netip.Addr]error{}
	if len(outcome.Failed)+len(outcome.Unplaced)+len(r.idle) == 0 {
		return
	}
	for _, route := range r.routes {
		if err := outcome.Unplaced[route.VIP]; err != nil {
			r.refused[route.VIP] = err
		} else if outcome.Failed[route.VIP] != nil {
			r.refused[route.VIP] = errNotProgrammed
		} else if r.idle[route.vip.Name] {
			r.refused[route.VIP] = errNoBackend
		}
	}
}

// noteWithheld records the routes that the node should announce, and does not.
func (r *routing) noteWithheld() {
	r.withheld = map[netip.Addr]error{}
	maps.Copy(r.withheld, r.refused)
	unsent := r.bgp.Router.Withheld()
	if len(unsent) == 0 {
		return
	}
	for _, route := range r.routes {
		if err := cmp.Or(unsent[route.VIP], unsent[route.Aggregate.Addr()]); err != nil {
			r.withheld[route.VIP] = err
		}
	}
}

// publishWithheld lists the withheld routes for the heartbeat.
func (r *routing) publishWithheld() (all []model.Withheld) {
	if len(r.withheld) == 0 {
		return nil
	}
	for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		var list []model.Withheld
		some := false // routes are announced
		for _, route := range r.routes {
			switch err := r.withheld[route.VIP]; {
			case route.VIP.Is4() != family.Is4():
			case err == nil:
				some = true
			default:
				list = append(list, model.Withheld{VIP: route.VIP, Reason: err.Error()})
			}
		}
		if len(list) > publishedWithheld && !some {
			list = []model.Withheld{{VIP: family, Reason: list[0].Reason}}
		}
		all = append(all, list[:min(len(list), publishedWithheld)]...)
	}
	return all
}

// routeProblem says why no node announces a VIP by BGP, apart from missing sessions.
func routeProblem(
	vip netip.Addr, peers []string, candidacy plan.Candidacy, speakers map[string]election.Info,
) string {
	if len(candidacy.Ranks) == 0 {
		return "no node can announce it: " + cmp.Or(candidacy.String(), "the cluster has no nodes")
	}
	reasons := plan.Candidacy{Excluded: map[string]reason.Finding{}}
	for node := range candidacy.Ranks {
		sessions := speakers[node].Sessions
		routers, why := plan.RoutersFor(vip, peers, sessions, speakers[node].Withheld)
		// The first routes of a session follow within seconds.
		if len(routers) > 0 || why == plan.ReasonPending {
			return ""
		}
		if why != "" {
			reasons.Excluded[node] = reason.NoRoute.As(why)
		}
	}
	if len(reasons.Excluded) == 0 {
		return ""
	}
	return "no node announces it: " + reasons.String()
}

// routeState is what Speaker.Route knows after a reconcile.
type routeState struct {
	refused  []refusal
	sessions []model.Session
	withheld []model.Withheld
}

// Refusal says why no node may serve a VIP, or is empty. Any goroutine may call it.
func (s *Speaker) Refusal(vip string) string {
	for _, refusal := range cmp.Or(s.routeState.Load(), &routeState{}).refused {
		if refusal.vip.Name == vip {
			return refusal.message
		}
	}
	return ""
}

// Route returns the routers to which this node announces a VIP, and what keeps the route from others.
// Any goroutine may call it.
func (s *Speaker) Route(vip *v1alpha1.VIP) (routers []string, problems string) {
	state := cmp.Or(s.routeState.Load(), &routeState{})
	addr, err := netip.ParseAddr(vip.Spec.Address)
	if err != nil {
		return nil, err.Error()
	}
	routers, reason := plan.RoutersFor(addr, vip.Spec.BGPPeers, state.sessions, state.withheld)
	texts := []string{reason}
	for _, session := range plan.SessionsOf(vip.Spec.BGPPeers, state.sessions) {
		if problem := plan.Describe(session); problem != "" {
			texts = append(texts, fmt.Sprintf("%s: %s", session.Peer, problem))
		}
		if slices.Contains(session.Unused, addr) {
			texts = append(texts, plan.DescribeUnused(session.Router, vip.Spec.Address))
		}
	}
	return routers, strings.Join(slices.DeleteFunc(texts, func(t string) bool { return t == "" }), "; ")
}
