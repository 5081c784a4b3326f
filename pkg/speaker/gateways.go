package speaker

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/speaker/gateway"
)

// A VIP can have its own gateway (spec.gateway). The functions in this file choose the gateways that this node probes,
// and decide how long the node keeps a VIP whose gateway does not answer.

func (r *vipStateRow) hasGateway() bool { return r.vip != nil && r.vip.Spec.Gateway != "" }

// vipsNeedingGatewayProbe returns the VIPs whose gateways this node must probe. It skips a VIP if this node sends
// nothing to the VIP's gateway. That is the case if the node can neither hold nor announce the VIP, and has no kernel
// state for it.
func vipsNeedingGatewayProbe(rows []*vipStateRow) (vips []*v1alpha1.VIP) {
	for _, r := range rows {
		if !r.hasGateway() || r.planOrEmpty().State == nil {
			continue
		}
		if sendsNothing := r.vipPlan.IsBackendOnly() && r.vipPlan.IsEmpty(); !sendsNothing {
			vips = append(vips, r.vip)
		}
	}
	return vips
}

func (s *Speaker) updateGatewayProbes() {
	s.gatewayProber.SetTargets(vipsNeedingGatewayProbe(s.vipStates.lastCommittedRows()), s.localNetwork.interfacesWithCarrier, len(s.nodes.all))
}

// updateGatewayOutagesOfVIPs decides how long this node keeps each VIP whose gateway it cannot reach, and stores the
// result in the VIP's row.
func (s *Speaker) updateGatewayOutagesOfVIPs(status election.Status, now time.Time) {
	// Whether a VIP should move depends on which gateways the other nodes can reach. Hosts of fairlead-lb (the load
	// balancer that runs without Kubernetes) do not share that information, so skip the step on these hosts.
	if status.PeersNotFromHeartbeats {
		return
	}
	for _, r := range s.vipStates.oldAndNewRows() {
		if !r.heldByThisNode || !r.isEligibleButCannotReachGateway(s.config.Node) {
			r.gatewayOutage = gateway.Outage{}
			continue
		}
		r.gatewayOutage = r.gatewayOutage.Next(s.otherCandidateReachesGateway(r, status.Peers), now, s.gatewayProber.Interval())
		s.requeueAfter(r.gatewayOutage.Until.Sub(now))
	}
}

// otherCandidateReachesGateway reports whether another candidate for a VIP says in its heartbeat that it reaches the
// VIP's gateway. An outdated heartbeat does not count: a failed switch cuts off the gateway and the heartbeats together,
// and the VIP would move when the switch returns.
func (s *Speaker) otherCandidateReachesGateway(r *vipStateRow, peers election.PeerStatuses) bool {
	for _, node := range r.candidateNodes.Nodes {
		peer := peers.Find(node)
		if node == s.config.Node || !slices.Contains(peer.LiveInfo().ReachedGateways, string(r.vip.Spec.Gateway)) {
			continue
		}
		if !peer.HeartbeatStale {
			return true
		}
		// A renewal that changes nothing does not trigger a reconcile.
		s.requeueAfter(s.gatewayProber.Interval())
	}
	return false
}

// isEligibleButCannotReachGateway reports whether a node cannot reach the VIP's gateway, but is otherwise eligible to hold
// the VIP.
func (r *vipStateRow) isEligibleButCannotReachGateway(node string) bool {
	if r.candidateNodes == nil || !r.hasGateway() {
		return false
	}
	if r.candidateNodes.NoGateway.Found() {
		return slices.Contains(r.candidateNodes.Nodes, node)
	}
	return r.candidateNodes.Excluded[node].Reason == reason.GatewayUnreachable
}
