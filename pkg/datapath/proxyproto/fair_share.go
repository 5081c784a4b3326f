package proxyproto

import (
	"maps"
	"net/netip"
	"strings"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// slotSize is the unit (a slot) in which the relay accounts for memory. It is about what one connection needs: the
// kernel's memory for two sockets, and a little buffered data.
const slotSize = 16 << 10

// Failure says why the relay has reset a connection.
type Failure string

// The reasons for a reset. Their values are used as metric labels.
const (
	// OverLimit means that a new connection was rejected, because its Service already uses its full share of the relay.
	OverLimit Failure = "limit"
	// Stalled means that the client or backend stopped reading, either while the Service used more than its share of
	// the relay, or while it kept sending after the other end had disconnected.
	Stalled Failure = "stalled"
	// NoBackend means that the backend rejected the connection or did not answer.
	NoBackend Failure = "backend"
	// Exhausted means that the node ran out of ports, file descriptors or memory.
	Exhausted Failure = "resources"
)

// Failures lists all failures.
var Failures = []Failure{OverLimit, Stalled, NoBackend, Exhausted}

// Counts holds the connection counters of one Service. Relays and speakers of different releases exchange this type, so
// only add fields.
type Counts struct {
	Open     int64             `json:"open,omitempty"`
	Accepted int64             `json:"accepted,omitempty"`
	Failed   map[Failure]int64 `json:"failed,omitempty"`
}

func (c Counts) equal(other Counts) bool {
	return c.Open == other.Open && c.Accepted == other.Accepted && maps.Equal(c.Failed, other.Failed)
}

// shares divides the relay's capacity fairly among Services. A connection uses one slot, and one more for each slotSize
// bytes that are buffered for a slow receiver. A Service may open a new connection while it uses fewer slots than are
// free. Switches share their buffers in the same way (Choudhury and Hahne, dynamic thresholds). Half of the slots of
// the other Services in its namespace also count against a Service. So one Service can use at most half of the relay, a
// namespace two thirds, and there is always room for another Service.
type shares struct {
	mu   sync.Mutex
	free int
	// reservedSlots is the number of slots (units of slotSize bytes of memory) that always count as free. Without this
	// reserve, open connections whose buffers grow could use up all slots, and block new connections for every Service.
	reservedSlots int
	// freeConnections is the number of further connections for which the process has file descriptors. It is divided
	// among Services by the same rule as the slots.
	freeConnections int
	// services maps each frontend to its Service. There is one map for each program that has sent one, because a
	// speaker and fairlead-lb may share a host.
	services   map[string]model.RelayServices
	byName     map[string]*share
	namespaces map[string]*usage
}

// usage is the number of slots and connections that a Service or a namespace uses.
type usage struct{ slots, connections int }

// share holds the usage and the counters of one Service.
type share struct {
	slots     int
	namespace *usage
	Counts
}

// load returns the usage that counts against a Service's limit: its own, plus half of the usage of the other Services
// in its namespace.
func (s *share) load() usage {
	return usage{slots: (s.slots + s.namespace.slots) / 2, connections: (int(s.Open) + s.namespace.connections) / 2}
}

func newShares(slots int, room int64) *shares {
	return &shares{
		free: slots, reservedSlots: slots / 32, freeConnections: int(room),
		services: map[string]model.RelayServices{}, byName: map[string]*share{}, namespaces: map[string]*usage{},
	}
}

// shareOf returns the usage record of the Service that a frontend belongs to. If no speaker has told the relay which
// Service that is, the VIP is used as the Service's name, and all such VIPs count as one namespace. The caller holds
// mu.
func (s *shares) shareOf(frontend netip.AddrPort) *share {
	name := ""
	for _, services := range s.services {
		name = max(name, services[frontend])
	}
	namespace, _, _ := strings.Cut(name, "/")
	if name == "" {
		name = frontend.Addr().String()
	} else if strings.Contains(namespace, ".") {
		// A name with a dot is not a Kubernetes namespace, so it comes from fairlead-lb's configuration file. That file
		// has no namespaces, so each of its entries counts as a namespace of its own.
		namespace = name
	}
	if s.byName[name] == nil {
		if s.namespaces[namespace] == nil {
			s.namespaces[namespace] = &usage{}
		}
		s.byName[name] = &share{namespace: s.namespaces[namespace], Counts: Counts{Failed: map[Failure]int64{}}}
	}
	return s.byName[name]
}

// addUsage adds slots and connections to the usage of a Service and its namespace. Negative numbers release them. The
// caller holds mu.
func (s *shares) addUsage(own *share, slots, connections int) {
	own.slots += slots
	own.Open += int64(connections)
	own.namespace.slots += slots
	own.namespace.connections += connections
	s.free -= slots
	s.freeConnections -= connections
}

// admit accounts for a new connection, and returns the share of its Service. It returns nil if the Service is over its
// limit.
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

// charge adds memory, in units of slotSize bytes, to a Service's usage, and reports whether the Service is now over its
// limit. slots may be negative.
func (s *shares) charge(own *share, slots int) (exceeds bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addUsage(own, slots, 0)
	return own.load().slots > max(s.free, s.reservedSlots)
}

// release frees the slots of a closed connection, and counts the failure unless it is empty.
func (s *shares) release(own *share, slots int, failure Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addUsage(own, -slots, -1)
	if failure != "" {
		own.Failed[failure]++
	}
}

// setServices stores the Services that a speaker has sent. It drops the counters of Services that are no longer listed
// and have no open connections.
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

// changedCounts returns the counters of the Services that differ from last, and updates last.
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
