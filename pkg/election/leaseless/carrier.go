package leaseless

import (
	"cmp"

	"github.com/fairlead/fairlead/pkg/election"
)

// A holder keeps its VIPs without carrier, because the whole switch may be down. After the carrier has returned, spanning
// tree may block the port for half a minute, and a standby then takes the VIP, too. When the two holders meet, the VIP
// should stay where the connections of the clients are.

// doubt says how unlikely a holder is to have the connections of the clients. Of two holders, the one with more yields.
type doubt int

const (
	noDoubt doubt = iota
	// keptWhileCutOff has the connections unless another holder had a working link.
	keptWhileCutOff
	// takenWhileCutOff may never have seen a client.
	takenWhileCutOff
)

// doubtCost is more than any difference between two ratings.
const doubtCost = 4 * noBackendCost

// carrier is the state of the link of a VIP.
type carrier struct {
	lost       bool             // as the speaker reports it
	lostAt     election.Instant // 0: the link has carrier
	returnedAt election.Instant
	doubt      doubt // from a loss of carrier until a peer is heard again
}

// followCarrier records the loss and the return of a VIP's carrier.
func (s *state) followCarrier(now election.Instant, v *vip) {
	c := &v.carrier
	switch {
	case c.lost:
		c.lostAt = cmp.Or(c.lostAt, now)
		c.doubt = cmp.Or(c.doubt, keptWhileCutOff)
	case c.lostAt > 0:
		c.lostAt = 0
		c.returnedAt = now
	case c.doubt != noDoubt && s.hasMetPeer(c.returnedAt):
		c.doubt = noDoubt
	}
	if c.doubt != noDoubt && !v.held {
		c.doubt = takenWhileCutOff
	}
}

// hasMetPeer reports whether, after a moment, a peer was heard for long enough to resolve a split brain.
func (s *state) hasMetPeer(after election.Instant) bool {
	for _, p := range s.living {
		if p.at >= max(p.since, after).Add(steadyAfter) {
			return true
		}
	}
	return false
}

// holderCost decides between two holders of a VIP. The lowest cost is the best.
func (s *state) holderCost(v *vip) int {
	return s.ownRating(v).cost() + int(v.carrier.doubt)*doubtCost
}

// leavesAt returns the earliest time at which the host hands a VIP over for its lost carrier. Peers on the same link
// are silent by then, and decide for themselves.
func (s *state) leavesAt(v *vip) election.Instant {
	if v.carrier.lostAt == 0 {
		return 0
	}
	return v.carrier.lostAt.Add(s.slowestPace().scale(peerTimeout) + s.extraSilence())
}
