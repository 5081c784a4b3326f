package election

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// revokeDeadHolders revokes the epochs of dead holders. The speakers do so one after the other, so
// usually only one request is sent.
//
// An epoch without VIPs is not revoked. A heartbeat names only the last revoked epoch, so peers
// would forget that the VIPs of the previous revoked epoch are free.
//
// A silent peer is not revoked while no other node can have its VIPs: if the peer still lives, only
// the peer can serve the VIPs. An expired heartbeat is revoked in any case.
func (d *decider) revokeDeadHolders() {
	if !d.view.Registered || d.view.Stopping || d.view.writesFail() {
		return // Without answers from the API server, every heartbeat seems unchanged.
	}
	if d.missesAllHolders() {
		d.requestWitness(Uplink, 0)
	}
	d.out.HearsNobody = d.hearsNobody()
	if d.out.HearsNobody {
		return
	}
	for node, peer := range d.view.Peers {
		if !peer.isUnrevoked() || d.out.Alive[node] || !d.holdsAny(peer.Identity) {
			continue
		}
		d.holderDied = true
		death, cause := d.deadFrom(peer)
		at := death.Add(time.Duration(d.revokeRank(node, len(d.working))) * d.timing.RevokeDelay)
		if expiry := d.heartbeatExpiry(peer); at < expiry && !d.hasReplacement(peer.Identity) {
			at = expiry
		}
		d.wakeAt(at)
		if d.isPast(at) {
			stillAnswers := cause == heartbeatExpired && d.peerAnswers(node)
			d.out.Revoke = append(d.out.Revoke, Revocation{Peer: peer, Reason: d.describe(cause, peer), StillAnswers: stillAnswers})
		}
	}
	if len(d.out.Revoke) == 0 {
		return
	}
	slices.SortFunc(d.out.Revoke, func(a, b Revocation) int { return cmp.Compare(a.Node, b.Node) })
	place := d.placeAmong(d.working, d.peers.unreachable)
	place.serving = d.announcerOf
	for i := range d.out.Revoke {
		d.out.Revoke[i].Successors = d.chooseSuccessors(d.out.Revoke[i].Identity, place)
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
		winsTie := score == own && node < self
		return score > own || winsTie || d.view.Stopping
	}
	count := func(node string) {
		isThird := node != holder && node != self
		if isThird && d.working[node] && !d.peers.unreachable[node] {
			rank++
		}
	}
	selfIsNear := !d.view.Stopping && slices.Contains(near, self)
	for _, node := range near {
		if !selfIsNear || outranks(node) {
			count(node)
		}
		if rank >= limit {
			return rank
		}
	}
	if selfIsNear {
		return rank
	}
	isNear := model.SetOf(near)
	for node := range d.working {
		if !isNear[node] && outranks(node) {
			count(node)
		}
		if rank >= limit {
			break
		}
	}
	return rank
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
		return d.working[node] && (!d.peers.majority || !d.peers.unreachable[node])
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
