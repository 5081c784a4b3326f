package speaker

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// gatewayOutage keeps a VIP on a holder that does not reach the gateway, while no other candidate does. Each node
// notices at another moment that a router has failed or returned, and a move would only break connections.
type gatewayOutage struct {
	keeps bool
	// until is when the holder should have an answer, too. It is zero while no other candidate has one.
	until time.Time
}

// next returns the state for a holder without an answer. elsewhere says that another candidate has one.
func (o gatewayOutage) next(elsewhere bool, now time.Time, interval time.Duration) gatewayOutage {
	switch {
	case !elsewhere:
		return gatewayOutage{keeps: true}
	case o.keeps && o.until.IsZero():
		return gatewayOutage{keeps: true, until: now.Add(gatewayDoubts * interval)}
	case now.Before(o.until):
		return o
	}
	return gatewayOutage{}
}

// fillGatewayOutages fills the column gatewayOutage.
func (s *Speaker) fillGatewayOutages(status election.Status, now time.Time) {
	if status.PeersListed { // hosts outside a cluster do not tell each other which gateways they reach
		return
	}
	for _, r := range s.table.all() {
		if !r.held || !r.lacksOnlyGateway(s.config.Node) {
			r.gatewayOutage = gatewayOutage{}
			continue
		}
		elsewhere := slices.ContainsFunc(r.candidacy.Nodes, func(node string) bool {
			return node != s.config.Node && slices.Contains(s.peers.Find(node).LiveInfo().ReachedGateways, string(r.vip.Spec.Gateway))
		})
		r.gatewayOutage = r.gatewayOutage.next(elsewhere, now, s.vipGateways.interval())
		s.replanIn(r.gatewayOutage.until.Sub(now))
	}
}

// lacksOnlyGateway reports whether nothing but an unreachable gateway speaks against a node as the holder.
func (r *row) lacksOnlyGateway(node string) bool {
	if r.candidacy == nil || !r.hasGateway() {
		return false
	}
	if r.candidacy.NoGateway.Found() {
		return slices.Contains(r.candidacy.Nodes, node)
	}
	return r.candidacy.Excluded[node].Reason == reason.GatewayUnreachable
}
