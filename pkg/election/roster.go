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
	// The roster is sent to every node, so above rosterSoftLimit bytes it omits the members that matter least. If it
	// still exceeds rosterHardLimit, no roster is written and all speakers stay active: Kubernetes allows 256 KiB for
	// all annotations of an object.
	rosterSoftLimit = 64 << 10
	rosterHardLimit = 255 << 10
	// rosterRetryDelay is the pause after a failed write of the roster. If it is too short, a large object is sent
	// again and again to a failing API server. If it is too long, a resting speaker that is needed wakes late.
	rosterRetryDelay = 5 * time.Second
)

// Roster lists the speakers that should take part in the election. The others leave it ("rest"): see resting.go.
// Without a roster, all speakers take part. The right to announce a VIP never depends on the roster, so it is safe for
// speakers to see different versions of it.
type Roster struct {
	// Members has, by name, the nodes that are on the roster or marked Absent, and any other node with an active
	// speaker. A large roster may omit that last group.
	Members map[string]Member `json:"members"`
	// Withheld names the VIPs with an address conflict. A resting speaker cannot detect these conflicts itself.
	Withheld []string `json:"withheld,omitempty"`
}

// Member is what a resting speaker needs to know about another node.
type Member struct {
	// OnRoster says that the node is on the roster.
	OnRoster bool `json:"called,omitempty"`
	// Absent says that the node was put on the roster, but its speaker did not write a heartbeat. If the speaker is
	// running after all, it joins the election. Lives says that the node's speaker is alive.
	Absent bool `json:"absent,omitempty"`
	Lives  bool `json:"lives,omitempty"`
	// ProbesTunnels is a copy of Info.ProbesTunnels.
	ProbesTunnels bool `json:"tries,omitempty"`
	// Addresses are the addresses that the node uses for tunnels and that its Node object does not list.
	Addresses []netip.Addr `json:"addresses,omitempty"`
}

// Includes reports whether a node is on the roster. Without a roster every node is.
func (r *Roster) Includes(node string) bool { return r == nil || r.Members[node].OnRoster }

// ReadRoster decodes the roster Lease. It returns nil if the content is invalid or empty.
func ReadRoster(lease *coordinationv1.Lease) *Roster {
	var roster Roster
	if json.Unmarshal([]byte(lease.Annotations[annotationRoster]), &roster) != nil || len(roster.Members) == 0 {
		return nil
	}
	return &roster
}

// encode returns the roster as JSON, or "" if it is nil or too large. A large roster omits the members that are not on
// the roster, as right after an upgrade, when all speakers are still active. Those speakers will rest soon, and other
// resting speakers need them only as tunnel peers.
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
	lease   *coordinationv1.Lease // nil if the roster Lease does not exist
	current *Roster               // decoded from lease; the pointer changes only with the content
	seenAt  Instant               // when this version of lease was first seen

	// isWriter says that this speaker is the one that maintains the roster. It writes desiredJSON only while
	// desiredBasedOn, the roster from which desiredJSON was computed, is still current.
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

// RosterChanged handles a new version of the roster Lease. lease is nil if it was deleted.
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

// SetRoster sets the roster that this speaker should write, or nil to delete the roster. from is the Status from which
// the caller computed it. If leads is false, another speaker maintains the roster, and wanted is not written.
func (s *State) SetRoster(leads bool, wanted *Roster, from Status) {
	r := &s.roster
	if text := wanted.encode(); r.isWriter != leads || r.desiredJSON != text || r.desiredBasedOn != from.Roster {
		r.isWriter = leads
		r.desiredJSON = text
		r.desiredBasedOn = from.Roster
		s.pendingSignals.Decide = true
	}
}

// syncRoster writes the desired roster, and renews it every RosterEvery to show resting speakers that some speaker is
// still active. A speaker that is not the roster's writer renews it only if the writer is late.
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
		// Do not change the roster just after an API outage, because peers without VIPs look dead until they have
		// renewed their heartbeats.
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

// writeRosterRequest returns the request that writes text into the roster Lease, or deletes the Lease if text is empty.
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
