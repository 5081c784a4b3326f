package proxyproto

import (
	"maps"
	"net/netip"
	"strings"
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
	// Stalled is a connection whose peer did not read while the Service had more than its share, or while it
	// went on sending to a peer that was gone.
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
// for a slow peer. A Service gets a new connection while it has fewer slots than are free. Switches share their
// buffers like this (Choudhury and Hahne, dynamic thresholds). Half of what the other Services of its namespace
// have counts as its own. So one Service gets half of the relay, a namespace two thirds, and there is always
// room for one more.
type shares struct {
	mu   sync.Mutex
	free int
	// reservedSlots are the slots that count as free in any case. Open connections may grow and take all others.
	reservedSlots int
	// freeConnections is the number of further connections for which the process has descriptors. It is shared in the
	// same way.
	freeConnections int
	// services has the Service of each frontend, by the program that has sent the list. A speaker and fairlead-lb
	// may share a host.
	services   map[string]model.RelayServices
	byName     map[string]*share
	namespaces map[string]*usage
}

// usage is what some connections have.
type usage struct{ slots, connections int }

// share is what one Service has.
type share struct {
	slots     int
	namespace *usage
	Counts
}

// load returns what counts against a Service.
func (s *share) load() usage {
	return usage{slots: (s.slots + s.namespace.slots) / 2, connections: (int(s.Open) + s.namespace.connections) / 2}
}

func newShares(slots int, room int64) *shares {
	return &shares{
		free: slots, reservedSlots: slots / 32, freeConnections: int(room),
		services: map[string]model.RelayServices{}, byName: map[string]*share{}, namespaces: map[string]*usage{},
	}
}

// shareOf returns the share of a frontend's Service. Until a speaker tells the Service, the VIP stands for it,
// and all such VIPs are one namespace. The caller holds mu.
func (s *shares) shareOf(frontend netip.AddrPort) *share {
	name := ""
	for _, services := range s.services {
		name = max(name, services[frontend])
	}
	namespace, _, _ := strings.Cut(name, "/")
	if name == "" {
		name = frontend.Addr().String()
	} else if strings.Contains(namespace, ".") {
		namespace = name // the file of fairlead-lb has no tenants
	}
	if s.byName[name] == nil {
		if s.namespaces[namespace] == nil {
			s.namespaces[namespace] = &usage{}
		}
		s.byName[name] = &share{namespace: s.namespaces[namespace], Counts: Counts{Failed: map[Failure]int64{}}}
	}
	return s.byName[name]
}

// addUsage adds to a share, or gives back. The caller holds mu.
func (s *shares) addUsage(own *share, slots, connections int) {
	own.slots += slots
	own.Open += int64(connections)
	own.namespace.slots += slots
	own.namespace.connections += connections
	s.free -= slots
	s.freeConnections -= connections
}

// admit returns the share of a new connection, or nil.
func (s *shares) admit(frontend netip.AddrPort) *share {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.shareOf(frontend)
	own.Accepted++
	load := own.load()
	if load.slots >= max(s.free, s.reservedSlots) || load.connections >= s.freeConnections {
		own.Failed[OverLimit]++
		return nil
	}
	s.addUsage(own, 1, 1)
	return own
}

// charge changes the slots of a share, and reports whether it has more than its share.
func (s *shares) charge(own *share, slots int) (exceeds bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addUsage(own, slots, 0)
	return own.load().slots > max(s.free, s.reservedSlots)
}

// release ends a connection. The failure may be empty.
func (s *shares) release(own *share, slots int, failure Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addUsage(own, -slots, -1)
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
	used := map[*usage]bool{}
	for _, own := range s.byName {
		used[own.namespace] = true
	}
	maps.DeleteFunc(s.namespaces, func(_ string, namespace *usage) bool { return !used[namespace] })
}

func (s *shares) openConnections() (connections int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, own := range s.byName {
		connections += own.Open
	}
	return connections
}

// changedCounts returns the counts that differ from the last ones, and brings these up to date.
func (s *shares) changedCounts(last map[string]Counts) map[string]Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := map[string]Counts{}
	maps.DeleteFunc(last, func(name string, _ Counts) bool { return s.byName[name] == nil })
	for name, own := range s.byName {
		counts := own.Counts
		if !counts.equal(last[name]) {
			counts.Failed = maps.Clone(counts.Failed)
			changed[name] = counts
			last[name] = counts
		}
	}
	return changed
}
