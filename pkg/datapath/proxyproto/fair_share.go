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

// fairShareLimiter divides the relay's capacity fairly among Services. A connection uses one slot, and one more for each slotSize
// bytes that are buffered for a slow receiver. A Service may open a new connection while it uses fewer slots than are
// free. Switches share their buffers in the same way (Choudhury and Hahne, dynamic thresholds). Half of the slots of
// the other Services in its namespace also count against a Service. So one Service can use at most half of the relay, a
// namespace two thirds, and there is always room for another Service.
type fairShareLimiter struct {
	mu        sync.Mutex
	freeSlots int
	// reservedSlots is the number of slots (units of slotSize bytes of memory) that always count as free. Without this
	// reserve, open connections whose buffers grow could use up all slots, and block new connections for every Service.
	reservedSlots int
	// freeConnections is the number of further connections for which the process has file descriptors. It is divided
	// among Services by the same rule as the slots.
	freeConnections int
	// servicesBySpeaker maps each frontend to its Service. There is one map for each program that has sent one, because a
	// speaker and fairlead-lb may share a host.
	servicesBySpeaker map[string]model.RelayServices
	usageByService    map[string]*serviceUsage
	usageByNamespace  map[string]*resourceUsage
}

// resourceUsage is the number of slots and connections that a Service or a namespace uses.
type resourceUsage struct{ memorySlots, connections int }

// serviceUsage holds the usage and the counters of one Service.
type serviceUsage struct {
	memorySlots    int
	namespaceUsage *resourceUsage
	Counts
}

// weightedUsage returns the usage that counts against a Service's limit: its own, plus half of the usage of the other Services
// in its namespace.
func (s *serviceUsage) weightedUsage() resourceUsage {
	return resourceUsage{memorySlots: (s.memorySlots + s.namespaceUsage.memorySlots) / 2, connections: (int(s.Open) + s.namespaceUsage.connections) / 2}
}

func newFairShareLimiter(slots int, room int64) *fairShareLimiter {
	return &fairShareLimiter{
		freeSlots: slots, reservedSlots: slots / 32, freeConnections: int(room),
		servicesBySpeaker: map[string]model.RelayServices{}, usageByService: map[string]*serviceUsage{}, usageByNamespace: map[string]*resourceUsage{},
	}
}

// usageOf returns the usage record of the Service that a frontend belongs to. If no speaker has told the relay which
// Service that is, the VIP is used as the Service's name, and all such VIPs count as one namespace. The caller holds
// mu.
func (s *fairShareLimiter) usageOf(frontend netip.AddrPort) *serviceUsage {
	name := ""
	for _, services := range s.servicesBySpeaker {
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

	if s.usageByService[name] == nil {
		if s.usageByNamespace[namespace] == nil {
			s.usageByNamespace[namespace] = &resourceUsage{}
		}
		s.usageByService[name] = &serviceUsage{namespaceUsage: s.usageByNamespace[namespace], Counts: Counts{Failed: map[Failure]int64{}}}
	}
	return s.usageByService[name]
}

// addUsage adds slots and connections to the usage of a Service and its namespace. Negative numbers release them. The
// caller holds mu.
func (s *fairShareLimiter) addUsage(own *serviceUsage, slots, connections int) {
	own.memorySlots += slots
	own.Open += int64(connections)
	own.namespaceUsage.memorySlots += slots
	own.namespaceUsage.connections += connections
	s.freeSlots -= slots
	s.freeConnections -= connections
}

// admitConnection accounts for a new connection, and returns the share of its Service. It returns nil if the Service is over its
// limit.
func (s *fairShareLimiter) admitConnection(frontend netip.AddrPort) *serviceUsage {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.usageOf(frontend)
	own.Accepted++
	load := own.weightedUsage()
	if load.memorySlots >= max(s.freeSlots, s.reservedSlots) || load.connections >= s.freeConnections {
		own.Failed[OverLimit]++
		return nil
	}
	s.addUsage(own, 1, 1)
	return own
}

// chargeMemory adds memory, in units of slotSize bytes, to a Service's usage, and reports whether the Service is now over its
// limit. slots may be negative.
func (s *fairShareLimiter) chargeMemory(own *serviceUsage, slots int) (exceeds bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addUsage(own, slots, 0)
	return own.weightedUsage().memorySlots > max(s.freeSlots, s.reservedSlots)
}

// release frees the slots of a closed connection, and counts the failure unless it is empty.
func (s *fairShareLimiter) release(own *serviceUsage, slots int, failure Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addUsage(own, -slots, -1)
	if failure != "" {
		own.Failed[failure]++
	}
}

// setServices stores the Services that a speaker has sent. It drops the counters of Services that are no longer listed
// and have no open connections.
func (s *fairShareLimiter) setServices(speaker string, services model.RelayServices) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.servicesBySpeaker[speaker] = services
	known := map[string]bool{}
	for _, services := range s.servicesBySpeaker {
		for _, name := range services {
			known[name] = true
		}
	}
	maps.DeleteFunc(s.usageByService, func(name string, own *serviceUsage) bool { return own.Open == 0 && !known[name] })
	used := map[*resourceUsage]bool{}
	for _, own := range s.usageByService {
		used[own.namespaceUsage] = true
	}
	maps.DeleteFunc(s.usageByNamespace, func(_ string, namespace *resourceUsage) bool { return !used[namespace] })
}

func (s *fairShareLimiter) openConnections() (connections int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, own := range s.usageByService {
		connections += own.Open
	}
	return connections
}

// changedCounts returns the counters of the Services that differ from last, and updates last.
func (s *fairShareLimiter) changedCounts(last map[string]Counts) map[string]Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := map[string]Counts{}
	maps.DeleteFunc(last, func(name string, _ Counts) bool { return s.usageByService[name] == nil })
	for name, own := range s.usageByService {
		counts := own.Counts
		if !counts.equal(last[name]) {
			counts.Failed = maps.Clone(counts.Failed)
			changed[name] = counts
			last[name] = counts
		}
	}
	return changed
}
