package election

import (
	"fmt"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A speaker that the roster does not call is spare. A spare speaker keeps its VIPs, and is the last choice for
// other VIPs.
//
// A spare speaker without VIPs rests. A resting speaker has ended its epoch, and watches only the roster. It
// exchanges no signs of life. So the election treats a rest as the end of a speaker, and a wake as a start.
//
// The heartbeat of a resting speaker still describes the node. The speaker writes the heartbeat when the
// description changes.

// restingCheck is how often a resting speaker reads its heartbeat, in case somebody deleted it.
const restingCheck = 10 * time.Minute

// restState is the speaker's way to and from rest.
type restState struct {
	allowed bool
	rests   bool
	stint   int // counts the changes of rests
	// spareSince is 0 while the speaker is not spare. idleSince is 0 unless it also holds nothing.
	spareSince, idleSince Instant
	// The speaker takes part until stayUntil, because the roster was not renewed. deserted says that it
	// has just found that out.
	stayUntil Instant
	deserted  bool
	// askedAt is when the speaker last tried to read the roster.
	askedAt Instant
	// written is the description in the resting heartbeat, as of writtenAt.
	written   string
	writtenAt Instant
}

// AllowRest lets the speaker follow the roster.
func (s *State) AllowRest() { s.rest.allowed = true }

// Rests reports whether the speaker rests. It then needs no watch of the Leases. Only Next and StartAtRest
// change that. When a rest has ended, pass all Leases to LeaseChanged before the next call of Next.
func (s *State) Rests() bool { return s.rest.rests }

// IsOnRoster reports whether the speaker shall take part.
func (s *State) IsOnRoster() bool {
	roster, self := s.roster.current, s.view.Self.Node
	return !s.rest.allowed || roster.Includes(self) || roster.Members[self].Absent
}

// StartAtRest lets a new speaker rest unless it is called, or its heartbeat shows that the node may have VIPs.
// own may be nil.
func (s *State) StartAtRest(own *coordinationv1.Lease) {
	if !s.IsOnRoster() && (own == nil || own.Spec.HolderIdentity == nil && own.Annotations[annotationSuccessors] == "") {
		s.restart(true, own)
	}
}

// restart forgets the election, and keeps what the speaker has told the State.
func (s *State) restart(rests bool, own *coordinationv1.Lease) {
	next := NewState(s.view.Self.Node, s.timing, s.view.Policy, s.wallClock, s.logger)
	next.info, next.participates, next.boundVIPs, next.view.VIPs = s.info, s.participates, s.boundVIPs, s.view.VIPs
	next.rest = restState{allowed: true, rests: rests, stint: s.rest.stint + 1, stayUntil: s.rest.stayUntil}
	next.roster, next.roster.leads = s.roster, false
	next.signals = Signals{StatusChanged: true, Decide: true, RestingChanged: true, Signs: map[string]PeerState{}}
	if own != nil {
		next.leases[own.Name] = own
	}
	*s = *next
}

// findSpare notes whether the speaker is spare, and tells the peers of a change.
func (s *State) findSpare(now Instant) {
	if spare := !s.IsOnRoster() && now >= s.rest.stayUntil; spare != (s.rest.spareSince > 0) {
		s.rest.spareSince = 0
		if spare {
			s.rest.spareSince = now
		}
		s.signals.StatusChanged = true
		s.renewAtOnce()
	}
}

// restIfIdle begins a rest if the speaker has been spare and idle for long enough that no peer chooses it.
// A VIP that comes nevertheless is free TTake after the epoch has ended.
func (s *State) restIfIdle(now Instant, step *Step) {
	if now < s.rest.stayUntil {
		step.Wake = min(step.Wake, s.rest.stayUntil)
	}
	own := s.ownHeartbeat()
	if s.rest.spareSince == 0 || !s.view.Registered || s.view.Stopping || !s.vipsKnown || s.holdsAny() {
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
	if len(s.requests.underWay) == 0 && s.view.FailedAt <= s.view.RenewedAt && own != nil &&
		own.Annotations[annotationSuccessors] == "" {
		s.logger.Info("Resting, because enough other nodes can hold the VIPs")
		s.restart(true, own)
		*step = Step{Wake: now}
	}
}

// holdsAny reports whether a Lease names the node, or the kernel may have a VIP.
func (s *State) holdsAny() bool {
	_, named := newestLeases(s.view.Leases)[s.view.Self.Node]
	return named || len(s.status.Hold) > 0 || len(s.view.HandedOver) > 0 || s.boundVIPs == nil || len(s.boundVIPs) > 0
}

// nextAtRest is Next for a resting speaker.
func (s *State) nextAtRest(now Instant) Step {
	step := Step{Wake: now.Add(restingCheck)}
	switch {
	case s.view.Stopping:
		return step
	case s.IsOnRoster() || s.rest.deserted:
		if len(s.requests.underWay) == 0 {
			s.logger.Info("Taking part in the election", "called", s.IsOnRoster())
			s.restart(false, nil)
			step.Wake = now
		}
		return step
	}
	if due := max(s.roster.seenAt, s.rest.askedAt).Add(s.patience()); now >= due {
		s.start(now, &step, RosterName, func() *Request { return s.checkRoster(now) })
	} else {
		step.Wake = due
	}
	if !s.participates {
		return step
	}
	due := s.rest.writtenAt.Add(restingCheck)
	if s.rest.written != s.infoAfter(s.ownHeartbeat()).encode() || now >= due {
		s.start(now, &step, keyRenew, func() *Request { return getLease(HeartbeatName(s.view.Self.Node), s.writeResting) })
	} else {
		step.Wake = min(step.Wake, due)
	}
	return step
}

// patience returns how long the roster may stay unchanged. It differs between nodes, so that few of them wake.
func (s *State) patience() time.Duration {
	every := s.timing.RosterEvery
	return 7*every/3 + time.Duration(mix(fnv(fnvOffset, s.view.Self.Node))%uint64(every))
}

// checkRoster returns the request that tells an outage from the end of all speakers that took part.
func (s *State) checkRoster(now Instant) *Request {
	s.rest.askedAt = now
	return getLease(RosterName, func(now Instant, found *coordinationv1.Lease, err error) (*Request, error) {
		if err != nil {
			return nil, fmt.Errorf("read the roster: %w", err)
		}
		s.RosterChanged(now, found)
		if s.roster.seenAt < s.rest.askedAt {
			// Until then the dead speakers have expired, and a new roster has come.
			s.rest.deserted, s.rest.stayUntil = true, now.Add(2*s.timing.IdleExpiry)
		}
		return nil, nil
	})
}

// writeResting writes the description of the node into a heartbeat without an epoch. The record of the last
// revocation stays.
func (s *State) writeResting(now Instant, last *coordinationv1.Lease, err error) (*Request, error) {
	if err != nil {
		return nil, fmt.Errorf("read heartbeat: %w", err)
	}
	lease, info := changed(last), s.infoAfter(last)
	answered := func(now Instant, written *coordinationv1.Lease, err error) (*Request, error) {
		if err != nil {
			return nil, fmt.Errorf("write heartbeat: %w", err)
		}
		s.leases[written.Name], s.rest.written, s.rest.writtenAt = written, info.encode(), now
		return nil, nil
	}
	if last != nil && last.Spec.HolderIdentity == nil && last.Annotations[annotationSpeaker] == info.encode() {
		return answered(now, last, nil)
	}
	fillHeartbeat(lease, s.view.Self, info, s.timing.IdleExpiry, metav1.NewMicroTime(s.wallClock()))
	return &Request{Verb: Write, Lease: lease, answered: answered}, nil
}

// describeMembers fills in what a resting speaker knows about the other speakers.
func (s *State) describeMembers(now Instant, status *Status) {
	status.Settled = true
	if s.roster.current == nil {
		return
	}
	for node, member := range s.roster.current.Members {
		if member.Lives && node != s.view.Self.Node {
			info := Info{ProbesTunnels: member.ProbesTunnels, Addresses: member.Addresses}
			status.Speakers[node], status.Reported[node], status.SilentFor[node] = info, info, now.Sub(s.roster.seenAt)
		}
	}
}

// Skipped returns a function that reports whether the speaker exchanges no signs of life with a node. Any
// goroutine may call that function.
func (s *State) Skipped() func(node string) bool {
	all, resting := s.rest.rests, map[string]bool{}
	for node, info := range s.peerInfos {
		if info.Resting {
			resting[node] = true
		}
	}
	return func(node string) bool { return all || resting[node] }
}
