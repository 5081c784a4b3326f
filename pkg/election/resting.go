package election

import (
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A speaker that is not on the roster is spare. A spare speaker keeps its VIPs, and is the last choice for other VIPs.
//
// A spare speaker without VIPs rests. A resting speaker has ended its epoch, and watches only the roster. It exchanges
// no keepalives. So the election treats a rest as the end of a speaker, and a wake as a start.
//
// The heartbeat of a resting speaker still describes the node. The speaker writes the heartbeat when the
// description changes.

// restingHeartbeatCheckEvery is how often a resting speaker reads its heartbeat, in case somebody deleted it.
const restingHeartbeatCheckEvery = 10 * time.Minute

// restState tracks when the speaker begins and ends a rest.
type restState struct {
	mayRest    bool
	resting    bool
	generation int // see Status.RestGeneration
	// offRosterSince is 0 while the speaker is not spare. idleSince is 0 unless it also holds nothing.
	offRosterSince, idleSince Instant
	// The speaker takes part until stayActiveUntil, because nobody renewed the roster. rosterExpired says that it has just
	// found that out.
	stayActiveUntil Instant
	rosterExpired   bool
	// rosterReadAt is when the speaker last tried to read the roster.
	rosterReadAt Instant
	// lastWrittenInfo is the description in the resting heartbeat, as of infoWrittenAt.
	lastWrittenInfo string
	infoWrittenAt   Instant
}

// AllowRest lets the speaker follow the roster.
func (s *State) AllowRest() { s.rest.mayRest = true }

// Rests reports whether the speaker rests. It then needs no watch of the Leases. Only Next and StartAtRest
// change that. When a rest has ended, pass all Leases to LeaseChanged before the next call of Next.
func (s *State) Rests() bool { return s.rest.resting }

// IsOnRoster reports whether the speaker shall take part.
func (s *State) IsOnRoster() bool {
	roster, self := s.roster.current, s.view.Self.Node
	return !s.rest.mayRest || roster.Includes(self) || roster.Members[self].Absent
}

// StartAtRest lets a new speaker rest unless it is on the roster, or its heartbeat shows that the node may have VIPs.
// own may be nil.
func (s *State) StartAtRest(own *coordinationv1.Lease) {
	mayHaveVIPs := own != nil && (own.Spec.HolderIdentity != nil || hasSuccessions(own))
	if !s.IsOnRoster() && !mayHaveVIPs {
		s.resetElection(true, own)
	}
}

// hasSuccessions reports whether the holder of a VIP may follow from a heartbeat.
func hasSuccessions(heartbeat *coordinationv1.Lease) bool {
	return heartbeat.Annotations[annotationSuccessors] != ""
}

// resetElection forgets all state of the election, and keeps what the speaker has passed in: its info, the VIPs and the
// bound VIPs. The roster stays, too.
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

// updateRosterMembership records whether the speaker is spare, and renews the heartbeat to tell the peers of a change.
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

// restIfIdle begins a rest if the speaker has been spare and idle for long enough that no peer chooses it.
// A VIP that comes nevertheless is free LeaseDuration after the epoch has ended.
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
	// In an outage the holders count on the speaker's answers.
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

// rosterTimeout returns how long the roster may stay unchanged before a resting speaker reads it. The time differs
// between nodes, so that few of them wake.
func (s *State) rosterTimeout() time.Duration {
	every := s.timing.RosterEvery
	return 7*every/3 + time.Duration(splitMix64(fnv1a(fnvOffset, s.view.Self.Node))%uint64(every))
}

// readRosterRequest returns the request that reads an unrenewed roster. If the read fails, the API server is away. If the
// roster is still the same, all speakers that took part have ended.
func (s *State) readRosterRequest(now Instant) *Request {
	s.rest.rosterReadAt = now
	return getLeaseRequest(RosterName, func(now Instant, found *coordinationv1.Lease, err error) (*Request, error) {
		if err != nil {
			return nil, fmt.Errorf("read the list of active speakers: %w", err)
		}
		s.RosterChanged(now, found)
		if s.roster.seenAt < s.rest.rosterReadAt {
			// Until then the dead speakers have expired, and a new roster has come.
			s.rest.rosterExpired = true
			s.rest.stayActiveUntil = now.Add(2 * s.timing.IdleExpiry)
		}
		return nil, nil
	})
}

// writeRestingHeartbeat writes the description of the node into a heartbeat without an epoch. The record of the last
// revocation stays.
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

// fillPeersFromRoster fills in what a resting speaker knows about the other speakers.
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
