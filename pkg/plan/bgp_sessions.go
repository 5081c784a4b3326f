package plan

import (
	"fmt"
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// PeersWith reports whether a BGPPeer applies to a node with some labels.
func PeersWith(peer *v1alpha1.BGPPeer, nodeLabels map[string]string) (bool, error) {
	if peer.Spec.NodeSelector == nil {
		return true, nil
	}
	selector, err := metav1.LabelSelectorAsSelector(peer.Spec.NodeSelector)
	if err != nil {
		return false, fmt.Errorf("spec.nodeSelector is invalid: %w", err)
	}
	return selector.Matches(labels.Set(nodeLabels)), nil
}

// RouterOf reads an entry of spec.addresses of a BGPPeer.
func RouterOf(text v1alpha1.RouterAddress) (netip.Addr, error) {
	router, err := netip.ParseAddr(string(text))
	if err != nil {
		return netip.Addr{}, fmt.Errorf("%q in spec.addresses is not an IP address. Use the address of a router", text)
	}
	return router.Unmap(), nil
}

// PeerStatus counts the sessions of a BGPPeer. sessions has the sessions of each node with a living
// speaker. A node without a speaker counts as one session that is missing.
func PeerStatus(
	peer *v1alpha1.BGPPeer, nodes []NodeInfo, sessions map[string][]model.BGPSession,
) v1alpha1.BGPPeerStatus {
	var up, all, bfd, sent, wanted int
	problems := nodesByProblem{nodes: map[string][]string{}}
	for _, node := range nodes {
		applies, err := PeersWith(peer, node.Labels)
		if err != nil {
			return invalidSelectorStatus(peer, err)
		}
		if !applies {
			continue
		}
		known := false
		for _, session := range sessions[node.Name] {
			if session.Peer != peer.Name {
				continue
			}
			known = true
			all++
			if session.Problem == "" {
				up++
			}
			if session.Problem == "" && session.BFDUp {
				bfd++
			}
			sent, wanted = sent+session.Sent, wanted+wantedRouteCount(session, sessions[node.Name])
			if problem := DescribeSessionProblem(session); problem != "" {
				problems.add(node.Name, problem)
			}
			if len(session.Unused) > 0 {
				problems.add(node.Name, DescribeUnusedRoute(session.Router, session.Unused[0].String()))
			}
		}
		if !known {
			all++
			problems.add(node.Name, "the speaker is not running, or has not tried to connect yet")
		}
	}
	status := v1alpha1.BGPPeerStatus{
		Sessions: fmt.Sprintf("%d/%d", up, all), Routes: fmt.Sprintf("%d/%d", sent, wanted),
		Problem: problems.String(),
	}
	if peer.Spec.BFD {
		status.BFD = fmt.Sprintf("%d/%d", bfd, all)
	}
	if all == 0 {
		status.Problem = reason.PeerSelectsNoNode.For().String()
	}
	return withEstablishedCondition(status, peer, up, all)
}

// invalidSelectorStatus is the status of a BGPPeer whose nodes are unknown. Their open sessions continue, but cannot be counted.
func invalidSelectorStatus(peer *v1alpha1.BGPPeer, err error) v1alpha1.BGPPeerStatus {
	status := withEstablishedCondition(v1alpha1.BGPPeerStatus{Sessions: "0/0", Problem: err.Error()}, peer, 0, 0)
	status.Conditions[0].Status, status.Conditions[0].Reason = metav1.ConditionUnknown, v1alpha1.BGPReasonInvalid
	return status
}

// withEstablishedCondition adds the condition Established, without a time. Its message has no more than the counts, so that it costs no
// write of its own.
func withEstablishedCondition(status v1alpha1.BGPPeerStatus, peer *v1alpha1.BGPPeer, up, all int) v1alpha1.BGPPeerStatus {
	condition := metav1.Condition{
		Type: v1alpha1.BGPEstablished, Status: metav1.ConditionFalse, Reason: v1alpha1.BGPReasonDown, ObservedGeneration: peer.Generation,
		Message: fmt.Sprintf("%d of %d sessions are established. See status.problem for the cause.", up, all),
	}
	switch all {
	case 0:
		condition.Reason, condition.Message = reason.PeerSelectsNoNode.Code, printable.Line(reason.Sentences(status.Problem))
	case up:
		condition.Status, condition.Reason = metav1.ConditionTrue, v1alpha1.BGPReasonEstablished
		condition.Message = "All sessions are established."
	}
	status.Conditions = []metav1.Condition{condition}
	return status
}

// nodesByProblem has the nodes of each problem. The order is that of the first nodes.
type nodesByProblem struct {
	problems []string
	nodes    map[string][]string
}

func (g *nodesByProblem) add(node, problem string) {
	if g.nodes[problem] == nil {
		g.problems = append(g.problems, problem)
	}
	g.nodes[problem] = append(g.nodes[problem], node)
}

// String returns "n1, n2: PROBLEM. n3: PROBLEM".
func (g *nodesByProblem) String() string {
	texts := make([]string, len(g.problems))
	for i, problem := range g.problems {
		texts[i] = joinTruncated(g.nodes[problem], ", ") + ": " + problem
	}
	return joinTruncated(texts, ". ")
}

// SessionsOf returns the sessions of some BGPPeers, or all if there are no names.
func SessionsOf(peers []string, sessions []model.BGPSession) []model.BGPSession {
	if len(peers) == 0 {
		return sessions
	}
	return slices.DeleteFunc(slices.Clone(sessions),
		func(s model.BGPSession) bool { return !slices.Contains(peers, s.Peer) })
}

// RoutersFor returns the routers that have got the route of a VIP from a node. peers is spec.bgpPeers of the
// VIP. why says why routers with a session have not got it.
func RoutersFor(
	vip netip.Addr, peers []string, sessions []model.BGPSession, withheld []model.VIPProblem,
) (routers []string, why reason.Finding) {
	if problem := model.ProblemOf(withheld, vip); problem != "" {
		return nil, reason.Quoted.As(problem)
	}
	wanted := SessionsOf(peers, sessions)
	if len(wanted) == 0 && len(sessions) > 0 {
		return nil, reason.NoPeerOfPool.For(joinTruncated(peers, ", "))
	}
	var reasons []reason.Finding
	for _, session := range wanted {
		switch {
		case session.Carries(vip):
			routers = append(routers, session.Router.String())
		case session.Problem != "":
		case session.Takes(vip.Is4()):
			reasons = append(reasons, reason.RoutesPending.For())
		case otherFamilyHasOwnSession(session, wanted):
		case vip.Is4() && session.NoExtendedHop:
			reasons = append(reasons, reason.NoExtendedNextHop.For(session.Router))
		case session.NoHop:
			reasons = append(reasons, reason.NoNextHop.For(session.Router))
		default:
			reasons = append(reasons, reason.FamilyInactive.For(session.Router))
		}
	}
	return routers, reason.Join(slices.Compact(reasons), ". ", maxListedItems)
}

// otherFamilyHasOwnSession reports whether a session takes only routes of its own family, because the router has a second
// session for the others. A node cannot tell which two addresses are one router, so it compares the numbers of sessions.
func otherFamilyHasOwnSession(session model.BGPSession, all []model.BGPSession) bool {
	is4 := session.Router.Is4()
	takesOnlyOwn := func(s model.BGPSession) bool { return s.Takes(is4) && !s.Takes(!is4) }
	unpaired := 0
	for _, s := range all {
		switch {
		case s.Router.Is4() == is4 && takesOnlyOwn(s):
			unpaired++
		case s.Router.Is4() != is4 && s.Takes(!is4):
			unpaired--
		}
	}
	return takesOnlyOwn(session) && unpaired <= 0
}

// wantedRouteCount counts the routes that one of a node's sessions should carry.
func wantedRouteCount(session model.BGPSession, all []model.BGPSession) int {
	if !session.Pending && otherFamilyHasOwnSession(session, all) {
		return session.Sent
	}
	return session.Wanted
}

// DescribeUnusedRoute says that a router does not use the route of a VIP.
func DescribeUnusedRoute(router netip.Addr, vip string) string {
	return reason.RouterIgnoresRoute.For(router, vip).String()
}

// DescribeSessionProblem says why there is no session, or no BFD in the session. Without a problem it returns "".
func DescribeSessionProblem(session model.BGPSession) string {
	switch {
	case session.Problem == "" && session.BFDProblem != "":
		return reason.Continued(fmt.Sprintf("BFD with %s is down. %s", session.Router, session.BFDProblem))
	case session.Problem == "" || !session.Router.IsValid():
		return session.Problem
	}
	return reason.Continued(fmt.Sprintf("the session with %s is down. %s", session.Router, session.Problem))
}
