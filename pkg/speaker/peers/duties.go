package peers

import (
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// Some tasks are done by one speaker for the whole cluster: the first, by node name, that is able to. Each speaker
// works this out by itself without exchanging messages, so all releases must apply the same rules.

// activeListWriterTimeout is how recently a speaker must have been heard from to count as a possible writer of the
// active list (the list of speakers that take part in the election). If it is too long, a dead writer is replaced late.
// If it is too short, or keepalives are disabled, several speakers write at times. That is harmless, because they
// compute the same list.
const activeListWriterTimeout = 3 * time.Second

// isFirstByName reports whether this speaker is responsible for a task, because no live speaker whose node name sorts
// earlier is able to do it.
func (t *Table) isFirstByName(able func(election.PeerStatus) bool) bool {
	for _, speaker := range t.speakers {
		if speaker.Alive && speaker.Node < t.input.Self && able(speaker) {
			return false
		}
	}
	return true
}

func (t *Table) isActiveInElection() bool { return t.input.Status.Joined && !t.input.Status.Inactive }

// WritesStatuses reports whether this speaker writes the status of BGPPeers, and of VIPs without a holder. It takes
// that over from speakers that cannot write to the API server, unless it cannot write either.
func (t *Table) WritesStatuses() bool {
	able := func(p election.PeerStatus) bool { return t.input.Status.LacksAPI || !p.CannotWrite }
	return t.isActiveInElection() && t.Self().Alive && t.isFirstByName(able)
}

// ReportsDeadNodes reports whether some node is dead, and this speaker is the one that reports dead nodes for the BGP
// VIPs. That task goes to the first speaker by node name. Speakers on dead nodes are skipped, because their heartbeats
// may count as alive for another 30 seconds.
func (t *Table) ReportsDeadNodes() bool {
	return len(t.Dead()) > 0 && t.isFirstByName(func(p election.PeerStatus) bool { return !t.Find(p.Node).Dead() })
}

// SilentToReport returns the speakers that have a valid heartbeat but do not answer keepalives, sorted by name. Only
// the first responding speaker lists them in its heartbeat, so the result is nil on all others.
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

// ChecksRoutesOf reports whether this speaker is the one that probes a router for BGP routes that the router received
// but does not use.
func (t *Table) ChecksRoutesOf(router netip.Addr) bool {
	hasRoutes := func(s model.BGPSession) bool { return s.Router == router && s.Sent > 0 }
	return t.isFirstByName(func(p election.PeerStatus) bool { return slices.ContainsFunc(p.Info().Sessions, hasRoutes) })
}

// WritesActiveList reports whether this speaker writes the active list (the list of speakers that take part in the
// election). Speakers that are not on the list are the last choice, because they may soon leave the election.
func (t *Table) WritesActiveList() bool {
	spare := t.Self().Info().Spare
	precedes := func(p election.PeerStatus) bool {
		if !p.LiveInfo().FollowsActiveList || !p.HeardWithin(activeListWriterTimeout) {
			return false
		}
		if p.Info().Spare != spare {
			return spare
		}
		return p.Node < t.input.Self
	}
	return t.isActiveInElection() && !slices.ContainsFunc(t.speakers, precedes)
}
