package peers

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
)

// CutOff reports whether this node may be cut off from the cluster: it has not heard most other speakers for RenewsWithin.
// Otherwise in says when that would be so if nobody were heard meanwhile. It is 0 for a node without peers.
//
// Removed nodes do not count, nor do those that said they shut down. A speaker that starts later never hears them, so it
// would come to another result, and routers would prefer it.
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

// Alone reports whether no other speaker's keepalives arrive. blocked are the peers that only renew their heartbeats.
func (t *Table) Alone(blocked []string) bool {
	return !slices.ContainsFunc(t.speakers, func(p election.PeerStatus) bool {
		return p.Responds() && p.Node != t.input.Self && !slices.Contains(blocked, p.Node)
	})
}
