package peers

import (
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// One speaker does each duty for the whole cluster: the first by name of those that are able to. No message tells who
// that is, so speakers of all releases must follow the same rules.

// rosterWriterTimeout is how lately the writer of the roster must have been heard. Without peer keepalives several speakers lead
// at times, and agree.
const rosterWriterTimeout = 3 * time.Second

// isFirstByName reports whether no living speaker with an earlier name is able to do a duty.
func (t *Table) isFirstByName(able func(election.PeerStatus) bool) bool {
	for _, speaker := range t.speakers {
		if speaker.Alive && speaker.Node < t.input.Self && able(speaker) {
			return false
		}
	}
	return true
}

func (t *Table) isActiveInElection() bool { return t.input.Status.Joined && !t.input.Status.Resting }

// WritesStatuses reports whether this speaker writes the status of BGPPeers, and of VIPs without a holder. A speaker that
// lacks the API server itself stands in for nobody.
func (t *Table) WritesStatuses() bool {
	able := func(p election.PeerStatus) bool { return t.input.Status.LacksAPI || !p.CannotWrite }
	return t.isActiveInElection() && t.Self().Alive && t.isFirstByName(able)
}

// ReportsDeadNodes reports whether some node is dead, and this speaker says so for the VIPs by BGP. The speaker of a dead
// node may count as alive for half a minute.
func (t *Table) ReportsDeadNodes() bool {
	return len(t.Dead()) > 0 && t.isFirstByName(func(p election.PeerStatus) bool { return !t.Find(p.Node).Dead() })
}

// SilentToReport returns the living speakers that are silent, in order, if this speaker names them in its heartbeat.
func (t *Table) SilentToReport() (nodes []string) {
	if !t.isFirstByName(election.PeerStatus.Responds) {
		return nil
	}
	for _, speaker := range t.speakers {
		if speaker.Alive && speaker.Silent {
			nodes = append(nodes, speaker.Node)
		}
	}
	return nodes
}

// ChecksRoutesOf reports whether this speaker finds out which routes a router does not use.
func (t *Table) ChecksRoutesOf(router netip.Addr) bool {
	hasRoutes := func(s model.BGPSession) bool { return s.Router == router && s.Sent > 0 }
	return t.isFirstByName(func(p election.PeerStatus) bool { return slices.ContainsFunc(p.Info().Sessions, hasRoutes) })
}

// WritesRoster reports whether this speaker chooses the nodes that take part. Spare speakers come last, because they may
// rest soon.
func (t *Table) WritesRoster() bool {
	spare := t.Self().Info().Spare
	precedes := func(p election.PeerStatus) bool {
		if !p.LiveInfo().FollowsRoster || !p.HeardWithin(rosterWriterTimeout) {
			return false
		}
		if p.Info().Spare != spare {
			return spare
		}
		return p.Node < t.input.Self
	}
	return t.isActiveInElection() && !slices.ContainsFunc(t.speakers, precedes)
}
