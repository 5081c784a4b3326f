package election

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// RosterName is the name of the Lease with the Roster, and its value of LabelLease.
	RosterName = "roster"
	// A roster goes to every node, so above rosterSoftLimit it leaves out the members that matter least. A cluster that
	// needs more than rosterHardLimit even then has no roster: Kubernetes allows 256 KiB for all annotations.
	rosterSoftLimit = 64 << 10
	rosterHardLimit = 255 << 10
	// rosterRetryDelay is the pause after a write of the roster has failed.
	rosterRetryDelay = 5 * time.Second
)

// Roster says which speakers shall take part in the election. The others rest: see resting.go. Without a roster all
// speakers take part. Who may announce a VIP never depends on the roster, so speakers may see different ones.
type Roster struct {
	// Members are the nodes that are on the roster or absent, or whose speakers live and do not rest. A large roster
	// may lack the latter.
	Members map[string]Member `json:"members"`
	// Withheld names the VIPs with an address conflict. A resting speaker cannot detect these conflicts itself.
	Withheld []string `json:"withheld,omitempty"`
}

// Member is what a resting speaker needs to know about another node.
type Member struct {
	// OnRoster says that the node is on the roster.
	OnRoster bool `json:"called,omitempty"`
	// Absent says that the node was put on the roster and sent no heartbeat. If its speaker lives after all, it takes
	// part.
	Absent bool `json:"absent,omitempty"`
	Lives  bool `json:"lives,omitempty"`
	// ProbesTunnels is a copy of Info.ProbesTunnels.
	ProbesTunnels bool `json:"tries,omitempty"`
	// Addresses are the node's addresses as a tunnel peer that are not in the Node object.
	Addresses []netip.Addr `json:"addresses,omitempty"`
}

// Includes reports whether a node is on the roster. Without a roster every node is.
func (r *Roster) Includes(node string) bool { return r == nil || r.Members[node].OnRoster }

// ReadRoster reads the Lease RosterName. The result is nil for a damaged one.
func ReadRoster(lease *coordinationv1.Lease) *Roster {
	var roster Roster
	if json.Unmarshal([]byte(lease.Annotations[annotationRoster]), &roster) != nil || len(roster.Members) == 0 {
		return nil
	}
	return &roster
}

// encode returns "" for no roster. A speaker that is not on the roster rests soon, and matters to resting speakers
// only as a tunnel peer. So after an upgrade, when all speakers live, a large cluster leaves these members out.
func (r *Roster) encode() string {
	if r == nil {
		return ""
	}
	for _, step := range []struct {
		omits func(Member) bool
		limit int
	}{
		{func(Member) bool { return false }, rosterSoftLimit},
		{func(m Member) bool { return !m.OnRoster && !m.Absent && len(m.Addresses) == 0 }, rosterHardLimit},
		{func(m Member) bool { return !m.OnRoster && !m.Absent }, rosterHardLimit},
	} {
		short := Roster{Members: maps.Clone(r.Members), Withheld: r.Withheld}
		maps.DeleteFunc(short.Members, func(_ string, m Member) bool { return step.omits(m) })
		text, err := json.Marshal(short)
		if err == nil && len(text) <= step.limit {
			return string(text)
		}
	}
	return ""
}

// rosterState is the roster as the speaker knows it, and as the speaker wants it.
type rosterState struct {
	lease   *coordinationv1.Lease // nil: there is none
	current *Roster               // the same pointer while the content is the same
	seenAt  Instant               // of the version

	// wanted is the roster to write, and basis the roster that it was derived from. The speaker writes wanted while it
	// leads, and basis is current.
	isWriter       bool
	desiredJSON    string
	desiredBasedOn *Roster
	retryNotBefore Instant
}

func (r *rosterState) currentJSON() string {
	if r.lease == nil {
		return ""
	}
	return r.lease.Annotations[annotationRoster]
}

// RosterChanged handles the Lease of the roster, or its deletion (nil).
func (s *State) RosterChanged(now Instant, lease *coordinationv1.Lease) {
	r := &s.roster
	sameObject := lease != nil && r.lease != nil && lease.UID == r.lease.UID
	if sameObject && parseResourceVersion(lease.ResourceVersion) <= parseResourceVersion(r.lease.ResourceVersion) {
		return
	}
	before := r.currentJSON()
	r.lease = lease
	r.seenAt = now
	if r.currentJSON() == before {
		return
	}
	r.current = nil
	if lease != nil {
		r.current = ReadRoster(lease)
	}
	s.pendingSignals.Decide = true
	s.pendingSignals.StatusChanged = true
}

// SetRoster makes the speaker write a roster, or delete it (nil). from is the status from which the caller
// derived it. If leads is false, another speaker does that.
func (s *State) SetRoster(leads bool, wanted *Roster, from Status) {
	r := &s.roster
	if text := wanted.encode(); r.isWriter != leads || r.desiredJSON != text || r.desiredBasedOn != from.Roster {
		r.isWriter = leads
		r.desiredJSON = text
		r.desiredBasedOn = from.Roster
		s.pendingSignals.Decide = true
	}
}

// syncRoster writes the wanted roster, and renews the roster as a sign that somebody takes part. Speakers
// that do not lead renew it later.
func (s *State) syncRoster(now Instant, step *Step) {
	r := &s.roster
	mayWrite := s.view.Registered && !s.view.Stopping && !s.view.apiWritesFail()
	if !s.rest.mayRest || !mayWrite {
		return
	}
	text := r.currentJSON()
	due := r.seenAt.Add(s.timing.RosterEvery)
	switch {
	case r.isWriter && r.desiredBasedOn == r.current && r.desiredJSON != text:
		// An outage makes idle peers look dead until they have renewed their heartbeats.
		calm := s.view.OutageEndedAt.Add(s.timing.OutageGrace)
		if s.view.OutageEndedAt == 0 || now >= calm {
			text, due = r.desiredJSON, now
			break
		}
		step.Wake = min(step.Wake, calm)
		if r.current == nil {
			return
		}
	case r.current == nil:
		return
	case !r.isWriter:
		due = due.Add(s.timing.RosterEvery / 3)
	}
	due = max(due, r.retryNotBefore)
	if now < due {
		step.Wake = min(step.Wake, due)
		return
	}
	s.startRequest(now, step, RosterName, func() *Request { return s.writeRosterRequest(text) })
}

// writeRosterRequest returns the request that writes a roster, or deletes it ("").
func (s *State) writeRosterRequest(text string) *Request {
	last := s.roster.lease
	answered := func(now Instant, written *coordinationv1.Lease, err error) (*Request, error) {
		if err != nil && !errors.Is(err, ErrConflict) {
			s.roster.retryNotBefore = now.Add(rosterRetryDelay)
			return nil, fmt.Errorf("write the list of active speakers: %w", err)
		}
		if err == nil && s.roster.lease == last {
			s.RosterChanged(now, written)
		}
		return nil, err
	}
	if text == "" {
		return &Request{Verb: Delete, Lease: last, onResponse: answered}
	}
	lease := copyOrNewLease(last)
	lease.Name = RosterName
	setKindLabel(lease, RosterName)
	lease.Annotations[annotationRoster] = text
	lease.Annotations[annotationAuthor] = *s.view.Self.holderIdentity()
	lease.Spec.RenewTime = new(metav1.NewMicroTime(s.wallClock()))
	return &Request{Verb: Write, Lease: lease, onResponse: answered}
}
