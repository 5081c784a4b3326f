package speaker

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/speaker/gateway"
)

// This file passes the table to package gateway.

func (r *vipRow) hasGateway() bool { return r.vip != nil && r.vip.Spec.Gateway != "" }

// vipsNeedingGateway returns the VIPs whose gateways the node probes. A backend-only node needs only those of its own pods.
func vipsNeedingGateway(rows []*vipRow) (vips []*v1alpha1.VIP) {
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

// fillGatewayOutages fills the column gatewayOutage.
func (s *Speaker) fillGatewayOutages(status election.Status, now time.Time) {
	if status.PeersListed { // hosts outside a cluster do not tell each other which gateways they reach
		return
	}
	for _, r := range s.table.rowPairs() {
		if !r.held || !r.isGatewayTheOnlyProblem(s.config.Node) {
			r.gatewayOutage = gateway.Outage{}
			continue
		}
		elsewhere := slices.ContainsFunc(r.candidacy.Nodes, func(node string) bool {
			return node != s.config.Node && slices.Contains(s.peers.Find(node).LiveInfo().ReachedGateways, string(r.vip.Spec.Gateway))
		})
		r.gatewayOutage = r.gatewayOutage.Next(elsewhere, now, s.gatewayProber.Interval())
		s.requeueAfter(r.gatewayOutage.Until.Sub(now))
	}
}

// isGatewayTheOnlyProblem reports whether nothing but an unreachable gateway speaks against a node as the holder.
func (r *vipRow) isGatewayTheOnlyProblem(node string) bool {
	if r.candidacy == nil || !r.hasGateway() {
		return false
	}
	if r.candidacy.NoGateway.Found() {
		return slices.Contains(r.candidacy.Nodes, node)
	}
	return r.candidacy.Excluded[node].Reason == reason.GatewayUnreachable
}
