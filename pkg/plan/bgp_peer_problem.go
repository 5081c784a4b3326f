package plan

import (
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// bgpSessionProblems collects the problems of the established sessions of a BGPPeer.
type bgpSessionProblems struct{ routerIgnoresRoute, routesNotSent, bfdDown bool }

// addSession records the problems of one established session. ofNode lists all sessions of the same node.
func (f *bgpSessionProblems) addSession(session model.BGPSession, ofNode []model.BGPSession) {
	if session.Problem != "" {
		return
	}
	f.routerIgnoresRoute = f.routerIgnoresRoute || len(session.Unused) > 0
	f.routesNotSent = f.routesNotSent || !session.Pending && session.Sent < wantedRouteCount(session, ofNode)
	f.bfdDown = f.bfdDown || session.BFDProblem != ""
}

// worstReason returns the value for status.problemReason of a BGPPeer. The parameter up is the number of established
// sessions, and all is the total number. A route that the router ignores can make a VIP completely unreachable, so that
// problem has priority over sessions that are down.
func (f *bgpSessionProblems) worstReason(peer *v1alpha1.BGPPeer, up, all int) string {
	switch {
	case len(ValidatePeer(peer)) > 0:
		return v1alpha1.BGPReasonInvalid
	case all == 0:
		return reason.PeerSelectsNoNode.Code
	case f.routerIgnoresRoute:
		return v1alpha1.ProblemRouteUnused
	case up < all:
		return v1alpha1.BGPReasonDown
	case f.routesNotSent:
		return v1alpha1.ProblemRoutesNotSent
	case f.bfdDown:
		return v1alpha1.ProblemBFDDown
	}
	return ""
}
