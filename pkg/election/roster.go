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
	// A roster goes to every node, so above rosterBytes it leaves out the members that matter least. A cluster that
	// needs more than rosterLimit even then has no roster: Kubernetes allows 256 KiB for all annotations.
	rosterBytes = 64 << 10
	rosterLimit = 255 << 10
	// rosterRetry is the pause after a write of the roster has failed.
	rosterRetry = 5 * time.Second
)

// Roster says which speakers shall take part in the election. The others rest: see resting.go. Without a roster all
// speakers take part. No permit to a VIP depends on the roster, so speakers may see different ones.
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
		{func(Member) bool { return false }, rosterBytes},
		{func(m Member) bool { return !m.OnRoster && !m.Absent && len(m.Addresses) == 0 }, rosterLimit},
		{func(m Member) bool { return !m.OnRoster && !m.Absent }, rosterLimit},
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
	leads     bool
	wanted    string
	basis     *Roster
	notBefore Instant
}

func (r *rosterState) text() string {
	if r.lease == nil {
		return ""
	}
	return r.lease.Annotations[annotationRoster]
}

// RosterChanged handles the Lease of the roster, or its deletion (nil).
func (s *State) RosterChanged(now Instant, lease *coordinationv1.Lease) {
	r := &s.roster
	sameObject := lease != nil && r.lease != nil && lease.UID == r.lease.UID
	if sameObject && versionNumber(lease.ResourceVersion) <= versionNumber(r.lease.ResourceVersion) {
		return
	}
	before := r.text()
	r.lease = lease
	r.seenAt = now
	if r.text() == before {
		return
	}
	r.current = nil
	if lease != nil {
		r.current = ReadRoster(lease)
	}
	s.signals.Decide = true
	s.signals.StatusChanged = true
}

// SetRoster makes the speaker write a roster, or delete it (nil). from is the status from which the caller
// derived it. If leads is false, another speaker does that.
func (s *State) SetRoster(leads bool, wanted *Roster, from Status) {
	r := &s.roster
	if text := wanted.encode(); r.leads != leads || r.wanted != text || r.basis != from.Roster {
		r.leads = leads
		r.wanted = text
		r.basis = from.Roster
		s.signals.Decide = true
	}
}

// syncRoster writes the wanted roster, and renews the roster as a sign that somebody takes part. Speakers
// that do not lead renew it later.
func (s *State) syncRoster(now Instant, step *Step) {
	r := &s.roster
	mayWrite := s.view.Registered && !s.view.Stopping && !s.view.writesFail()
	if !s.rest.allowed || !mayWrite {
		return
	}
	text := r.text()
	due := r.seenAt.Add(s.timing.RosterEvery)
	switch {
	case r.leads && r.basis == r.current && r.wanted != text:
		// An outage makes idle peers look dead until they have renewed their heartbeats.
		calm := s.view.ResumedAt.Add(s.timing.HoldFor)
		if s.view.ResumedAt == 0 || now >= calm {
			text, due = r.wanted, now
			break
		}
		step.Wake = min(step.Wake, calm)
		if r.current == nil {
			return
		}
	case r.current == nil:
		return
	case !r.leads:
		due = due.Add(s.timing.RosterEvery / 3)
	}
	due = max(due, r.notBefore)
	if now < due {
		step.Wake = min(step.Wake, due)
		return
	}
	s.startRequest(now, step, RosterName, func() *Request { return s.writeRoster(text) })
}

// writeRoster returns the request that writes a roster, or deletes it ("").
func (s *State) writeRoster(text string) *Request {
	last := s.roster.lease
	answered := func(now Instant, written *coordinationv1.Lease, err error) (*Request, error) {
		if err != nil && !errors.Is(err, ErrConflict) {
			s.roster.notBefore = now.Add(rosterRetry)
			return nil, fmt.Errorf("write the list of active speakers: %w", err)
		}
		if err == nil && s.roster.lease == last {
			s.RosterChanged(now, written)
		}
		return nil, err
	}
	if text == "" {
		return &Request{Verb: Delete, Lease: last, answered: answered}
	}
	lease := copyOrNewLease(last)
	lease.Name = RosterName
	setKind(lease, RosterName)
	lease.Annotations[annotationRoster] = text
	lease.Annotations[annotationAuthor] = *s.view.Self.text()
	lease.Spec.RenewTime = new(metav1.NewMicroTime(s.wallClock()))
	return &Request{Verb: Write, Lease: lease, answered: answered}
}
