package election

import (
	"cmp"
	"slices"
	"time"
)

// A switch that restarts takes the carrier from all nodes, and a move would only break the connections. So a holder
// without a carrier keeps its VIPs, as on a link that passes nothing, until another candidate is known to have one.

// portsUpWithin is how much later than this node's port the other ports of a switch may come up.
const portsUpWithin = 2 * time.Second

// awaitsCarrier reports whether the node keeps a VIP on an interface without a carrier. A peer gets the time to report a
// loss of its own, and this node the time to notice that its carrier is back.
func (d *decider) awaitsCarrier(vip VIP) bool {
	if !vip.NoCarrier {
		return false
	}
	state := d.view.States[vip.Name]
	peerIsBetter := state.HandOverAt > 0 && d.isPast(state.HandOverAt)
	return state.Phase.serves() && !peerIsBetter
}

// peerHasCarrier reports whether a peer is a candidate, by news from after the loss. That takes a second network.
func (d *decider) peerHasCarrier(vip VIP) bool {
	if d.view.RenewedAt < vip.CarrierAt {
		return false
	}
	return slices.ContainsFunc(vip.Candidates, func(node string) bool {
		// The renewal may have gone to an API server on this very node.
		peer := d.view.Peers[node]
		hasRenewed := peer.VersionSeen > vip.CarrierAt.Add(watchLag) // keepalives may need the lost link
		isCutOff := d.view.hasAnswered(peer) && d.view.Liveness[node].ProbeSentAt < vip.CarrierAt && !hasRenewed
		return d.working[node] && !isCutOff
	})
}

// withoutLatecomers leaves out the candidates that have joined since the loss of the carrier, if another one works. The loss
// calls a resting speaker. That one has never pinged this node, so it would go on using the pods here.
func (d *decider) withoutLatecomers(vip VIP) VIP {
	lostAt := d.view.States[vip.Name].Since // CarrierAt also follows the candidates
	standbys := slices.DeleteFunc(slices.Clone(vip.Candidates), func(node string) bool {
		return !d.working[node] || d.peers.unreachable[node] || d.view.Peers[node].EpochSeen > lostAt
	})
	if len(standbys) > 0 {
		vip.Candidates = standbys
	}
	return vip
}

// awaitCarrier keeps the VIP without gratuitous ARP, and looks for a peer with a carrier.
func (t *transition) awaitCarrier() {
	t.enter(Doubting, "", reasonNoCarrier)
	if !t.peerHasCarrier(*t.vip) {
		t.HandOverAt = 0
		t.AllLostCarrier = t.AllLostCarrier || len(t.vip.Candidates) == 0
		t.requestKeepalives(t.vip.CarrierAt)
		return
	}
	// The report of a peer comes through the API server, which a short failover timeout makes no faster.
	wait := max(t.timing.Silence, DefaultFailoverTimeout)
	if t.AllLostCarrier { // the switch brings its ports up one after the other
		wait = max(wait, portsUpWithin)
	}
	t.HandOverAt = cmp.Or(t.HandOverAt, t.now.Add(wait))
	t.wakeAt(t.HandOverAt)
}

// hasNoClients reports whether the node has not announced the VIP since it lost its carrier. If the VIP has a new holder,
// the neighbours know only that one.
func (t *transition) hasNoClients() bool {
	return t.vip.NoCarrier || (t.Phase == Doubting && t.Since < t.vip.CarrierAt)
}

// mayProbeFrom returns from when a probe without an answer says something about the holder of a VIP.
func mayProbeFrom(vip VIP) Instant {
	if vip.NoCarrier {
		return never
	}
	return vip.CarrierAt.Add(portsUpWithin)
}
