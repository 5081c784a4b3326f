package election

import (
	"maps"
	"slices"
	"time"
)

// Status is the outcome of the election for one node.
type Status struct {
	// Hold names the VIPs to hold until PermitUntil, in order. The node sends no gratuitous ARP for the VIPs
	// in Leaving, because another node has them, or may have them.
	Hold        []string
	Leaving     []string
	PermitUntil Instant
	// Provisional names the VIPs of Hold that the node took without a Lease, after a probe on the LAN.
	Provisional []string
	// Settled is true after the speaker has joined the election. Before, Hold is empty because the
	// holders are unknown.
	Settled bool
	// Unregistered says that the speaker has settled without a heartbeat, because the API server refuses writes.
	Unregistered bool
	// Joining is true from the first attempt at a heartbeat until Settled.
	Joining bool
	// Unread is true until the Leases have been read. Before, the status lacks the other speakers.
	Unread bool
	// Resting says that the speaker takes no part, and knows only the Roster. RestGeneration counts how often that
	// has changed.
	Resting        bool
	RestGeneration int
	// Roster is nil if all speakers shall take part.
	Roster *Roster
	// Speakers are the infos of all living speakers by node, including this speaker.
	Speakers map[string]Info
	// Reported are the last infos of all speakers by node. The speaker may be dead: the node keeps its addresses, and
	// its kernel decapsulates packets without the speaker. The caller must not change the map.
	Reported map[string]Info
	// SilentFor is how long each peer has neither renewed its heartbeat nor answered a liveness probe. Dead speakers
	// are included, except for speakers that were already dead when this speaker started.
	SilentFor map[string]time.Duration
	// Silent names the peers that have stopped answering, in order. A peer without VIPs counts as alive for longer.
	Silent []string
	// CannotWrite names the peers that lack the API server or seem dead, in order.
	CannotWrite []string
	// Revoked has the peers that lost their VIPs by a revocation or to a provisional holder, and have not returned.
	Revoked map[string]bool
	// RenewedAt is when the speaker last renewed its heartbeat. LacksAPI says that a request has failed since,
	// so the infos of other speakers may be out of date. A change of these two causes no notification.
	RenewedAt Instant
	LacksAPI  bool
	// Probed says that the elector sent ARP or NDP probes before it took the VIPs in Hold. Then the caller need not
	// probe again.
	Probed bool
}

// Status returns the outcome of the election as of now.
func (s *State) Status(now Instant) Status {
	status := s.status
	status.Settled = s.view.Settled
	status.Unregistered = s.view.Settled && s.view.RenewedAt == 0
	status.Joining = s.firstDecision > 0 && !s.view.Settled
	if s.reported == nil {
		s.reported = maps.Clone(s.view.Infos)
	}
	status.Speakers = map[string]Info{}
	status.Reported = s.reported
	if !s.view.Registered || s.rest.rests {
		status.Reported = maps.Clone(s.reported) // it gets more entries below
	}
	for node, alive := range s.aliveNodes {
		if info, known := s.view.Infos[node]; alive && known {
			status.Speakers[node] = info
		}
	}
	if own := s.ownHeartbeat(); own != nil && !s.view.Registered && s.rest.written == "" {
		// An earlier speaker of this node wrote it. The kernel still decapsulates packets.
		if info, err := decodeInfo(own.Annotations[annotationSpeaker]); err == nil {
			status.Reported[s.view.Self.Node] = info
		}
	}
	if s.participates {
		status.Speakers[s.view.Self.Node] = s.currentInfo()
	}
	status.Revoked = s.revokedPeers()
	status.SilentFor = s.silentFor(now)
	status.RenewedAt = s.view.RenewedAt
	status.LacksAPI = s.view.writesFail()
	status.Resting = s.rest.rests
	status.RestGeneration = s.rest.stint
	status.Roster = s.roster.current
	if s.rest.rests {
		s.describeMembers(now, &status)
	}
	return status
}

// Holders lists the holder and the previous holder of a VIP from its holder Lease, and its provisional holder.
// Names may repeat or be empty.
func (s *State) Holders(vip string) []string {
	return append(s.leaseHolders(vip), s.view.States[vip].Other)
}

func (s *State) leaseHolders(vip string) []string {
	holder, lease := s.view.Leases[vip], s.leases[HolderLeaseName(vip)]
	if lease == nil {
		return nil
	}
	return []string{
		holder.Holder.Node, holder.Recorded.Node, holder.Author.Node, lease.Annotations[AnnotationPrevious],
	}
}

func (s *State) revokedPeers() map[string]bool {
	revoked := map[string]bool{}
	for node, peer := range s.view.Peers {
		if peer.Epoch == "" && peer.Version != "" && peer.RevokedEpoch != "" && !s.view.Infos[node].Resting {
			revoked[node] = true
		}
	}
	for _, vip := range s.status.Provisional {
		if node := s.view.Leases[vip].Holder.Node; slices.Contains(s.status.Silent, node) {
			revoked[node] = true
		}
	}
	return revoked
}

func (s *State) silentFor(now Instant) map[string]time.Duration {
	silent := make(map[string]time.Duration, len(s.renewalsSeen))
	for node, at := range s.renewalsSeen {
		silent[node] = now.Sub(at)
	}
	for node, liveness := range s.view.Liveness {
		unheard := now.Sub(liveness.HeardAt)
		if renewed, known := silent[node]; liveness.HeardAt > 0 && (!known || unheard < renewed) {
			silent[node] = unheard
		}
	}
	return silent
}

// takingOver reports whether holder Leases are being written or were a moment ago, or whether the node
// still announces many new VIPs.
func (s *State) takingOver(now Instant) bool {
	last := s.requests.lastHolderWrite
	return now < s.announcingUntil || s.requests.holderWrites > 0 || last > 0 && now < last.Add(writeLull)
}
