package peers

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
)

// CutOff reports whether this node may be cut off from the cluster, because it has not heard from most other speakers
// for RenewsWithin. If the node is not cut off, the result named in is how soon it would be if it heard from no speaker
// again. That duration is 0 for a node without peers.
//
// Nodes that were removed or have announced their shutdown are ignored. A speaker that starts later never hears from
// them, so it would reach a different result than the others, and routers would prefer its routes.
func (t *Table) CutOff() (now bool, in time.Duration) {
	var unheard []time.Duration
	for _, speaker := range t.speakers {
		if speaker.Heard && !speaker.Info().ShuttingDown {
			unheard = append(unheard, speaker.UnheardFor)
		}
	}
	if len(unheard) == 0 {
		return false, 0
	}
	slices.Sort(unheard)
	ofMost := unheard[(len(unheard)-1)/2]
	return ofMost >= RenewsWithin, max(0, RenewsWithin-ofMost)
}

// Alone reports whether no other speaker answers keepalives. The caller passes in blocked the peers that renew their
// heartbeats but whose keepalives do not arrive. These peers count as not answering.
func (t *Table) Alone(blocked []string) bool {
	return !slices.ContainsFunc(t.speakers, func(p election.PeerStatus) bool {
		return p.Responds() && p.Node != t.input.Self && !slices.Contains(blocked, p.Node)
	})
}
