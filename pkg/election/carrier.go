package election

import (
	"slices"
	"time"
)

// A switch that restarts takes the carrier from all nodes, and a move would only break the connections. So a holder
// without a carrier keeps its VIPs, as on a link that passes nothing, until another candidate is known to have one.

// portsUpWithin is how much later than this node's port the other ports of a switch may come up.
const portsUpWithin = 2 * time.Second

// awaitsCarrier reports whether the node keeps a VIP on an interface without a carrier.
func (d *decider) awaitsCarrier(vip VIP) bool {
	return vip.NoCarrier && d.view.States[vip.Name].Phase.serves() && !d.peerHasCarrier(vip)
}

// peerHasCarrier reports whether a peer is still a candidate, although it has had the time and the means to report a
// loss of its own. That takes a second network.
func (d *decider) peerHasCarrier(vip VIP) bool {
	if !d.isPast(vip.CarrierAt.Add(d.timing.Silence)) || d.view.RenewedAt < vip.CarrierAt {
		return false
	}
	return slices.ContainsFunc(vip.Candidates, func(node string) bool {
		// The renewal may have gone to an API server on this very node.
		isCutOff := d.view.hasAnswered(d.view.Peers[node]) && d.view.Liveness[node].ProbeSentAt < vip.CarrierAt
		return d.working[node] && !isCutOff
	})
}

// requestCarrierCheck requests what peerHasCarrier reads.
func (d *decider) requestCarrierCheck(vip VIP) {
	d.wakeAt(vip.CarrierAt.Add(d.timing.Silence))
	d.requestKeepalives(vip.CarrierAt)
}

// mayProbeFrom returns from when a probe without an answer says something about the holder of a VIP.
func mayProbeFrom(vip VIP) Instant {
	switch {
	case vip.NoCarrier:
		return never
	case vip.CarrierAt == 0:
		return 0
	}
	return vip.CarrierAt.Add(portsUpWithin)
}
