package election

import (
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// This file lets the speakers of a large cluster leave the election while they are not needed. A speaker that is not on
// the Roster of active speakers is "spare". It keeps its VIPs, but is the last choice for other VIPs.
//
// A spare speaker without VIPs "rests": it ends its epoch, watches only the roster, and exchanges no keepalives. To the
// rest of the election, it looks as if the speaker had stopped, and later started again.
//
// The heartbeat Lease of a resting speaker still describes the node, but is written only when that description changes.

// restingHeartbeatCheckEvery is how often a resting speaker reads its heartbeat Lease, to recreate it if it was
// deleted. If it is too short, thousands of resting speakers load the API server. If it is too long, the node stays
// unknown to the other speakers for longer.
const restingHeartbeatCheckEvery = 10 * time.Minute

// restState tracks whether this speaker is resting (has left the election), and when that should change.
type restState struct {
	mayRest    bool
	resting    bool
	generation int // counts how often a rest has begun or ended
	// offRosterSince is when the speaker became spare (not on the roster), or 0 if it is not. idleSince is since when
	// it has been spare and without VIPs, or 0.
	offRosterSince, idleSince Instant
	// rosterExpired says that a resting speaker has found that nobody renews the roster. The speaker then rejoins the
	// election, and stays until stayActiveUntil even if it is not on the roster.
	stayActiveUntil Instant
	rosterExpired   bool
	// rosterReadAt is when the speaker last tried to read the roster.
	rosterReadAt Instant
	// lastWrittenInfo is the encoded Info in the heartbeat of a resting speaker. infoWrittenAt is when it was last
	// written or checked.
	lastWrittenInfo string
	infoWrittenAt   Instant
}

// AllowRest allows the speaker to leave the election (to rest) while the Roster does not list it.
func (s *State) AllowRest() { s.rest.mayRest = true }

// Rests reports whether the speaker is resting: it has left the election, and needs to watch only the roster. Only Next
// and StartAtRest change the result. After a rest has ended, pass all Leases to LeaseChanged before the next call of
// Next.
func (s *State) Rests() bool { return s.rest.resting }

// IsOnRoster reports whether this speaker should take part in the election. That is the case if the roster lists it,
// even as absent, if there is no roster, or if the speaker is not allowed to rest.
func (s *State) IsOnRoster() bool {
	roster, self := s.roster.current, s.view.Self.Node
	return !s.rest.mayRest || roster.Includes(self) || roster.Members[self].Absent
}

// StartAtRest makes a starting speaker rest without joining the election first. It does nothing if the speaker is on
// the roster, or if own, the node's existing heartbeat Lease, shows that the node may still have VIPs. own may be nil.
func (s *State) StartAtRest(own *coordinationv1.Lease) {
	mayHaveVIPs := own != nil && (own.Spec.HolderIdentity != nil || hasSuccessions(own))
	if !s.IsOnRoster() && !mayHaveVIPs {
		s.resetElection(true, own)
	}
}

// hasSuccessions reports whether a heartbeat Lease has a Succession, which may be the only record of some VIP's holder.
func hasSuccessions(heartbeat *coordinationv1.Lease) bool {
	return heartbeat.Annotations[annotationSuccessors] != ""
}

// resetElection starts or ends a rest by replacing the State with a new one. It keeps only the roster and the caller's
// inputs: the node's Info, the VIPs and the bound VIPs.
func (s *State) resetElection(rests bool, own *coordinationv1.Lease) {
	next := NewState(s.view.Self.Node, s.timing, s.view.Policy, s.wallClock, s.logger)
	next.nodeInfo = s.nodeInfo
	next.hasNodeInfo = s.hasNodeInfo
	next.boundVIPs = s.boundVIPs
	next.view.VIPs = s.view.VIPs
	next.rest = restState{mayRest: true, resting: rests, generation: s.rest.generation + 1, stayActiveUntil: s.rest.stayActiveUntil}
	next.roster = s.roster
	next.roster.isWriter = false
	next.pendingSignals = Signals{StatusChanged: true, Decide: true, RestingChanged: true, PeerStates: map[string]PeerState{}}
	if own != nil {
		next.leases[own.Name] = own
	}
	*s = *next
}

// updateRosterMembership records whether this speaker is spare (not on the roster). After a change it renews the
// heartbeat, so that the peers learn of it.
func (s *State) updateRosterMembership(now Instant) {
	if spare := !s.IsOnRoster() && now >= s.rest.stayActiveUntil; spare != (s.rest.offRosterSince > 0) {
		s.rest.offRosterSince = 0
		if spare {
			s.rest.offRosterSince = now
		}
		s.pendingSignals.StatusChanged = true
		s.triggerRenewal()
	}
}

// restIfIdle starts a rest once the speaker has been off the roster and without VIPs for RestAfter. By then no peer
// should choose it as a successor. If one does, that VIP becomes free LeaseDuration after this speaker's epoch has
// ended.
func (s *State) restIfIdle(now Instant, step *Step) {
	if now < s.rest.stayActiveUntil {
		step.Wake = min(step.Wake, s.rest.stayActiveUntil)
	}
	own := s.ownHeartbeat()
	takesPart := s.view.Registered && s.vipsKnown && !s.view.Stopping
	if s.rest.offRosterSince == 0 || !takesPart || s.mayHoldAnyVIP() {
		s.rest.idleSince = 0
		return
	}
	if s.rest.idleSince == 0 {
		s.rest.idleSince = now
	}
	if due := s.rest.idleSince.Add(s.timing.RestAfter); now < due {
		step.Wake = min(step.Wake, due)
		return
	}
	// Do not start a rest while a request is in flight, or during an API outage, when holders rely on this speaker's
	// keepalive replies.
	if s.view.apiWritesFail() || len(s.requests.inFlight) > 0 {
		return
	}
	if own != nil && !hasSuccessions(own) {
		s.logger.Info("This speaker is going on standby, because enough other nodes can hold the VIPs. " +
			"It will not take over Layer 2 VIPs until it is needed again. No action is required")
		s.resetElection(true, own)
		*step = Step{Wake: now}
	}
}

// mayHoldAnyVIP reports whether a Lease names the node, or the kernel may have a VIP.
func (s *State) mayHoldAnyVIP() bool {
	_, named := newestLeaseTimeByHolder(s.view.Leases)[s.view.Self.Node]
	serves := len(s.status.Hold) > 0 || len(s.view.HandedOver) > 0
	mayBeBound := s.boundVIPs == nil || len(s.boundVIPs) > 0
	return named || serves || mayBeBound
}

// nextStepWhileResting is Next for a resting speaker.
func (s *State) nextStepWhileResting(now Instant) Step {
	step := Step{Wake: now.Add(restingHeartbeatCheckEvery)}
	switch {
	case s.view.Stopping:
		return step
	case s.IsOnRoster() || s.rest.rosterExpired:
		if len(s.requests.inFlight) == 0 {
			s.logger.Info("Taking part in the election", "called", s.IsOnRoster())
			s.resetElection(false, nil)
			step.Wake = now
		}
		return step
	}
	if due := max(s.roster.seenAt, s.rest.rosterReadAt).Add(s.rosterTimeout()); now >= due {
		s.startRequest(now, &step, RosterName, func() *Request { return s.readRosterRequest(now) })
	} else {
		step.Wake = due
	}
	if !s.hasNodeInfo {
		return step
	}
	due := s.rest.infoWrittenAt.Add(restingHeartbeatCheckEvery)
	if s.rest.lastWrittenInfo != s.nextHeartbeatInfo(s.ownHeartbeat()).encode() || now >= due {
		s.startRequest(now, &step, keyRenew, func() *Request { return getLeaseRequest(HeartbeatName(s.view.Self.Node), s.writeRestingHeartbeat) })
	} else {
		step.Wake = min(step.Wake, due)
	}
	return step
}

// rosterTimeout returns how long a resting speaker waits for a roster renewal before it reads the roster itself. The
// time differs between nodes, so that only a few of them rejoin the election if the roster has expired.
func (s *State) rosterTimeout() time.Duration {
	every := s.timing.RosterEvery
	return 7*every/3 + time.Duration(splitMix64(fnv1a(fnvOffset, s.view.Self.Node))%uint64(every))
}

// readRosterRequest returns the request that reads the roster after the watch has shown no renewal for too long. If the
// read fails, the API server is unreachable, and the speaker keeps resting. If the roster is unchanged, all active
// speakers have stopped, so this speaker rejoins the election.
func (s *State) readRosterRequest(now Instant) *Request {
	s.rest.rosterReadAt = now
	return getLeaseRequest(RosterName, func(now Instant, found *coordinationv1.Lease, err error) (*Request, error) {
		if err != nil {
			return nil, fmt.Errorf("read the list of active speakers: %w", err)
		}
		s.RosterChanged(now, found)
		if s.roster.seenAt < s.rest.rosterReadAt {
			// Stay active long enough for the heartbeats of the dead speakers to expire, and for a new roster to be
			// written.
			s.rest.rosterExpired = true
			s.rest.stayActiveUntil = now.Add(2 * s.timing.IdleExpiry)
		}
		return nil, nil
	})
}

// writeRestingHeartbeat handles the heartbeat that a resting speaker has read. It returns the request that writes the
// node's Info without an epoch, or nil if the Lease is up to date. The annotations of the last revocation are kept.
func (s *State) writeRestingHeartbeat(now Instant, last *coordinationv1.Lease, err error) (*Request, error) {
	if err != nil {
		return nil, fmt.Errorf("read heartbeat: %w", err)
	}
	lease := copyOrNewLease(last)
	info := s.nextHeartbeatInfo(last)
	answered := func(now Instant, written *coordinationv1.Lease, err error) (*Request, error) {
		if err != nil {
			return nil, fmt.Errorf("write heartbeat: %w", err)
		}
		s.leases[written.Name] = written
		s.rest.lastWrittenInfo = info.encode()
		s.rest.infoWrittenAt = now
		return nil, nil
	}
	if last != nil && last.Spec.HolderIdentity == nil && last.Annotations[annotationSpeaker] == info.encode() {
		return answered(now, last, nil)
	}
	fillHeartbeat(lease, s.view.Self, info, s.timing.IdleExpiry, metav1.NewMicroTime(s.wallClock()))
	return &Request{Verb: Write, Lease: lease, onResponse: answered}, nil
}

// fillPeersFromRoster fills in Status.Peers from the roster, because a resting speaker does not watch heartbeats.
func (s *State) fillPeersFromRoster(now Instant, status *Status) {
	status.Joined = true
	status.PeersListed = true
	if s.roster.current == nil {
		return
	}
	for node, member := range s.roster.current.Members {
		if member.Lives && node != s.view.Self.Node {
			peer := status.Peers.findOrInsert(node)
			peer.Heartbeat = &Info{ProbesTunnels: member.ProbesTunnels, Addresses: member.Addresses}
			peer.Alive = true
			peer.recordLastHeard(now.Sub(s.roster.seenAt))
		}
	}
}

// Skipped returns a function that reports whether the speaker exchanges no keepalives with a node. Any
// goroutine may call that function.
func (s *State) Skipped() func(node string) bool {
	all := s.rest.resting
	resting := map[string]bool{}
	for node, info := range s.view.Infos {
		if info.Resting {
			resting[node] = true
		}
	}
	return func(node string) bool { return all || resting[node] }
}
