package election

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// findLiving finds the living speakers, and whether a majority of them answers this speaker's liveness probes.
func (d *decider) findLiving() {
	d.alive = make(map[string]bool, len(d.view.Peers)+1)
	d.working = make(map[string]bool, len(d.view.Peers)+1)
	known, answering := 0, 0
	for node, peer := range d.view.Peers {
		if !peer.isUnrevoked() || d.now >= d.livesUntil(peer) || !d.hasAnswered(peer) {
			continue
		}
		known++
		if d.now < d.view.Liveness[node].suspectedFrom(d.timing) {
			answering++
			d.heardAt = max(d.heardAt, d.view.Liveness[node].HeardAt)
		}
	}
	d.majority = 2*(answering+1) > known+1
	if known < 2 { // no second peer could show that this node is on the LAN
		d.heardAt = never
	}
	d.unreachable = d.findUnreachable()
	if !d.view.Stopping {
		d.alive[d.view.Self.Node] = true
		d.working[d.view.Self.Node] = true
	}
	for node, peer := range d.view.Peers {
		if !peer.isUnrevoked() {
			continue
		}
		if death, _ := d.deadFrom(peer); d.now < death {
			d.alive[node] = true
			if peer.Grace == 0 {
				d.working[node] = true
			}
			d.wakeAt(death)
		}
	}
}

// hasAnswered reports whether a peer has answered a liveness probe in its present epoch. Otherwise its silence means
// nothing, and only the heartbeat counts: the peer has an older release, a firewall drops the probes, or the next
// process of the node has just started.
func (d *decider) hasAnswered(peer Peer) bool {
	heard := d.view.Liveness[peer.Node].HeardAt
	return heard > 0 && heard >= peer.EpochSeen
}

// isUnrevoked reports whether a peer has an unrevoked heartbeat.
func (p Peer) isUnrevoked() bool { return p.Epoch != "" && p.Version != "" }

// watchersPerHolder is how many nodes watch each holder.
const watchersPerHolder = 3

// watchHolders lists the holders whose silence the node should notice at once, because the node
// would be among the first to revoke such a holder.
func (d *decider) watchHolders() {
	first := make(map[string][]string, len(d.holders))
	for _, vip := range d.view.VIPs {
		if node := d.view.Leases[vip.Name].Holder.Node; node != "" && first[node] == nil {
			first[node] = vip.Candidates
		}
	}
	d.nearNodes = first
	for node := range d.holders {
		if node != d.view.Self.Node && d.alive[node] && d.revokeRank(node, watchersPerHolder) < watchersPerHolder {
			d.watchedHolders = append(d.watchedHolders, node)
		}
	}
}

// revokeRank returns the node's place in the order in which speakers revoke a holder. The candidates of the holder's
// VIPs come first, because they are on the same LAN. Unreachable nodes have no place. Counting stops at limit, so it
// takes only a few steps for most holders, however large the cluster is.
func (d *decider) revokeRank(holder string, limit int) (rank int) {
	self := d.view.Self.Node
	near := d.nearNodes[holder]
	prefix := fnv(fnvOffset, holder+"\x00")
	own := mix(fnv(prefix, self))
	outranks := func(node string) bool { // as in rankedNodes; a speaker that stops comes last
		score := mix(fnv(prefix, node))
		return score > own || score == own && node < self || d.view.Stopping
	}
	countAhead := func(node string) bool {
		if node != holder && node != self && d.working[node] && !d.unreachable[node] {
			rank++
		}
		return rank >= limit
	}
	if slices.ContainsFunc(near, func(node string) bool { return outranks(node) && countAhead(node) }) ||
		!d.view.Stopping && slices.Contains(near, self) ||
		slices.ContainsFunc(near, func(node string) bool { return !outranks(node) && countAhead(node) }) {
		return rank
	}
	isNear := model.SetOf(near)
	for node := range d.working {
		if !isNear[node] && outranks(node) && countAhead(node) {
			break
		}
	}
	return rank
}

// findUnreachable returns the nodes that should get no VIP as long as other nodes can hold the
// VIP. If most peers answer the speaker, the silent peers are unreachable. Otherwise the speaker's
// own node is cut off. A speaker also counts as cut off for a while after its epoch was revoked,
// because its peers may notice the failure first.
func (d *decider) findUnreachable() map[string]bool {
	unreachable := map[string]bool{}
	if proven := d.view.RevokedAt.Add(d.timing.TTake); d.view.RevokedAt > 0 && d.now < proven {
		unreachable[d.view.Self.Node] = true
		d.wakeAt(proven)
	}
	for node, liveness := range d.view.Liveness {
		switch {
		case d.now < liveness.silentFrom(d.timing):
		case d.majority:
			unreachable[node] = true
		default:
			unreachable[d.view.Self.Node] = true
		}
	}
	return unreachable
}

// heartbeatExpiry returns when a peer counts as dead if its heartbeat does not change. A peer
// starts to renew more often when it acquires its first VIP, so TTake counts from the acquisition.
// The speaker saw no renewals during an outage of the API server, so the time counts from the end
// of the outage at the earliest. After an outage a holder gets HoldFor, because the speaker's
// answer may have let the holder keep its VIPs: see extendPermit.
func (d *decider) heartbeatExpiry(peer Peer) Instant {
	seen := max(peer.VersionSeen, d.view.ResumedAt)
	if peer.Grace > 0 {
		return seen.Add(peer.Grace)
	}
	acquired, holds := d.holders[peer.Node]
	if !holds {
		return seen.Add(d.timing.IdleExpiry)
	}
	expiry := max(seen, acquired).Add(d.timing.TTake)
	if d.view.ResumedAt > 0 {
		expiry = max(expiry, d.view.ResumedAt.Add(d.timing.HoldFor))
	}
	return expiry
}

// livesUntil is heartbeatExpiry while the API server answers. In an outage no heartbeat changes, so only liveness
// messages show which peers could take a VIP over.
func (d *decider) livesUntil(peer Peer) Instant {
	expiry := d.heartbeatExpiry(peer)
	if d.view.Policy == Hold && d.view.FailedAt > d.view.RenewedAt && d.view.RenewedAt < expiry &&
		peer.Grace == 0 && d.hasAnswered(peer) {
		return never
	}
	return expiry
}

// deadFrom returns the time from which a peer counts as dead, and the cause.
//
//	liveness replies   UDP port   ARP or NDP for its VIPs   the peer is dead
//	arrive                                                  when its heartbeat expires
//	none               closed                               at once: the process ended
//	none               silent     nobody answers            at once: the node is gone
//	none               silent     a host answers            when its heartbeat expires
//	none from any peer                                      when its heartbeat expires
//
// In the second row, the kernel of the holder serves the VIPs meanwhile. In the fourth row, too: the process is frozen
// or lacks processor time. Soon the kernel removes the VIPs of a frozen process, and the third row applies. If a
// switch answers for a dead node, the heartbeat decides. In the last row, this node is cut off: only answers count
// that came after the holder was missed.
//
// If half of the peers are silent, or the only peer, this node may be cut off. Then the third row
// applies only when the heartbeat of the holder is late, too. For a restarting speaker, the second
// row never applies. A silent peer without VIPs stays alive until its heartbeat expires, but counts as
// unreachable.
func (d *decider) deadFrom(peer Peer) (Instant, causeOfDeath) {
	expiry := d.livesUntil(peer)
	if _, holds := d.holders[peer.Node]; holds && d.hasAnswered(peer) {
		liveness := d.view.Liveness[peer.Node]
		at := max(liveness.UnansweredAt, d.connectedAt()).Add(d.timing.Silence)
		cause := speakerEnded
		if !liveness.Refused || peer.Grace > 0 || liveness.UnansweredAt == 0 {
			at = max(liveness.silentFrom(d.timing), d.goneFrom(peer.Node))
			cause = goneFromLAN
			if !d.majority {
				at = max(at, peer.VersionSeen.Add(d.timing.LateAfter))
			}
			if d.heardAt < d.missedFrom(liveness) {
				if d.majority && at < expiry { // decide again soon, because a timely reply triggers no decision
					d.wakeAt(max(at, d.now.Add(d.timing.RevokeDelay)))
				}
				at = expiry
			}
		}
		if at < expiry {
			return at, cause
		}
	}
	return expiry, heartbeatExpired
}

type causeOfDeath int

const (
	heartbeatExpired causeOfDeath = iota
	speakerEnded
	goneFromLAN
)

// describe returns the reason for the revocation of a peer.
func (d *decider) describe(cause causeOfDeath, peer Peer) string {
	switch cause {
	case speakerEnded:
		return fmt.Sprintf("the speaker of node %s ended", peer.Node)
	case goneFromLAN:
		return fmt.Sprintf("node %s is gone from the LAN", peer.Node)
	default:
		unchanged := d.livesUntil(peer).Sub(max(peer.VersionSeen, d.view.ResumedAt)).Round(time.Second)
		return fmt.Sprintf("the heartbeat of node %s did not change for %v", peer.Node, unchanged)
	}
}

// revokeDeadHolders revokes the epochs of dead holders. The speakers do so one after the other, so
// usually only one request is sent.
//
// An epoch without VIPs is not revoked. A heartbeat names only the last revoked epoch, so peers
// would forget that the VIPs of the previous revoked epoch are free.
//
// A silent peer is not revoked while no other node can have its VIPs: if the peer still lives, only
// the peer can serve the VIPs. An expired heartbeat is revoked in any case.
func (d *decider) revokeDeadHolders() {
	if !d.view.Registered || d.view.Stopping || d.view.FailedAt > d.view.RenewedAt {
		return // Without answers from the API server, every heartbeat seems unchanged.
	}
	for node, peer := range d.view.Peers {
		if !peer.isUnrevoked() || d.alive[node] || !d.holdsAny(peer.Identity) {
			continue
		}
		d.holderDied = true
		death, cause := d.deadFrom(peer)
		at := death.Add(time.Duration(d.revokeRank(node, len(d.working))) * d.timing.RevokeDelay)
		if expiry := d.heartbeatExpiry(peer); at < expiry && !d.hasReplacement(peer.Identity) {
			at = expiry
		}
		if d.now >= at {
			d.out.Revoke = append(d.out.Revoke, Revocation{Peer: peer, Reason: d.describe(cause, peer)})
		}
		d.wakeAt(at)
	}
	if len(d.out.Revoke) == 0 {
		return
	}
	slices.SortFunc(d.out.Revoke, func(a, b Revocation) int { return cmp.Compare(a.Node, b.Node) })
	place := newPlacement(d.view.VIPs, d.working, d.unreachable)
	place.serving = d.provisionalHolders()
	for _, vip := range d.view.VIPs {
		if node := d.view.Leases[vip.Name].Holder.Node; d.working[node] {
			place.add(node)
		}
	}
	for i := range d.out.Revoke {
		d.out.Revoke[i].Successors = d.chooseSuccessors(d.out.Revoke[i].Identity, place)
	}
}

// holdsAny reports whether an epoch holds any VIP.
func (d *decider) holdsAny(epoch Identity) bool {
	if _, holds := d.holders[epoch.Node]; !holds {
		return false
	}
	for _, lease := range d.view.Leases {
		if lease.Holder == epoch {
			return true
		}
	}
	return false
}

// hasReplacement reports whether another node could have a VIP of a dead epoch at once. A speaker that
// does not reach most peers cannot tell which nodes are unreachable, and counts all nodes.
func (d *decider) hasReplacement(dead Identity) bool {
	available := func(node string) bool {
		return d.working[node] && (!d.majority || !d.unreachable[node])
	}
	for _, vip := range d.view.VIPs {
		holder := d.view.Leases[vip.Name].Holder
		if holder == dead && slices.ContainsFunc(vip.Candidates, available) {
			return true
		}
	}
	return false
}

// rankAmongWorking returns the node's place in the order of working nodes for a key.
func (d *decider) rankAmongWorking(key string) int {
	return slices.Index(rankedNodes(key, slices.Collect(maps.Keys(d.working))), d.view.Self.Node)
}
