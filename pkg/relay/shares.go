package relay

import (
	"maps"
	"net/netip"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// slotSize is the memory of a connection: the kernel's part for two sockets, and some bytes in them.
const slotSize = 16 << 10

// Failure says why the relay has reset a connection.
type Failure string

// The failures. Metrics have their names as labels.
const (
	// OverLimit is a new connection of a Service that has its share.
	OverLimit Failure = "limit"
	// Stalled is a connection whose peer did not read while the Service had more than its share.
	Stalled Failure = "stalled"
	// NoBackend is a connection that the backend refused or did not answer.
	NoBackend Failure = "backend"
	// Exhausted is a connection for which the node had no port, descriptor or memory.
	Exhausted Failure = "resources"
)

// Failures lists all failures.
var Failures = []Failure{OverLimit, Stalled, NoBackend, Exhausted}

// Counts are about the connections of one Service. Relays and speakers of different releases exchange them:
// only add fields.
type Counts struct {
	Open     int64             `json:"open,omitempty"`
	Accepted int64             `json:"accepted,omitempty"`
	Failed   map[Failure]int64 `json:"failed,omitempty"`
}

func (c Counts) equal(other Counts) bool {
	return c.Open == other.Open && c.Accepted == other.Accepted && maps.Equal(c.Failed, other.Failed)
}

// shares divides the relay among Services. A connection takes a slot, and one more for each slotSize that waits
// for a slow peer. A Service gets a new connection while it has fewer slots than are free. So one Service gets
// half of the relay, two get a third each, and there is always room for one more. Switches share their buffers
// like this (Choudhury and Hahne, dynamic thresholds).
type shares struct {
	mu   sync.Mutex
	free int
	// room is the number of further connections for which the process has descriptors. It is shared in the same way.
	room int64
	// services is by the speaker that has told it. A speaker and fairlead-lb may share a host.
	services map[string]model.RelayServices
	byName   map[string]*share
}

// share is what one Service has.
type share struct {
	slots int
	Counts
}

func newShares(slots int, room int64) *shares {
	return &shares{free: slots, room: room, services: map[string]model.RelayServices{}, byName: map[string]*share{}}
}

// admit returns the share of a new connection, or nil. Until a speaker tells the Service, the VIP stands for it.
func (s *shares) admit(frontend netip.AddrPort) *share {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := ""
	for _, services := range s.services {
		name = max(name, services[frontend])
	}
	if name == "" {
		name = frontend.Addr().String()
	}
	own := s.byName[name]
	if own == nil {
		own = &share{Counts: Counts{Failed: map[Failure]int64{}}}
		s.byName[name] = own
	}
	if own.Accepted++; own.slots >= s.free || own.Open >= s.room {
		own.Failed[OverLimit]++
		return nil
	}
	own.Open, own.slots, s.free, s.room = own.Open+1, own.slots+1, s.free-1, s.room-1
	return own
}

// charge changes the slots of a share, and reports whether it has more than are free.
func (s *shares) charge(own *share, slots int) (exceeds bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	own.slots, s.free = own.slots+slots, s.free-slots
	return own.slots > s.free
}

// release ends a connection. The failure may be empty.
func (s *shares) release(own *share, slots int, failure Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	own.Open, own.slots, s.free, s.room = own.Open-1, own.slots-slots, s.free+slots, s.room+1
	if failure != "" {
		own.Failed[failure]++
	}
}

// setServices takes the Services of a speaker, and forgets those that are gone.
func (s *shares) setServices(speaker string, services model.RelayServices) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.services[speaker] = services
	known := map[string]bool{}
	for _, services := range s.services {
		for _, name := range services {
			known[name] = true
		}
	}
	maps.DeleteFunc(s.byName, func(name string, own *share) bool { return own.Open == 0 && !known[name] })
}

func (s *shares) open() (connections int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, own := range s.byName {
		connections += own.Open
	}
	return connections
}

// since returns the counts that differ from the last ones, and brings these up to date.
func (s *shares) since(last map[string]Counts) map[string]Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := map[string]Counts{}
	maps.DeleteFunc(last, func(name string, _ Counts) bool { return s.byName[name] == nil })
	for name, own := range s.byName {
		if counts := own.Counts; !counts.equal(last[name]) {
			counts.Failed = maps.Clone(counts.Failed)
			changed[name], last[name] = counts, counts
		}
	}
	return changed
}
