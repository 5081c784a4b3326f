package traffic

import (
	"errors"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// The time to list the IPVS virtual services grows with the square of their number. So the interval between two
	// calls of Watcher.Look, which is a multiple of the constant window, grows by one window for every portsPerWindow
	// ports. maxWindows is the largest multiple.
	portsPerWindow, maxWindows = 2000, 5
	// fullConntrack is the fill level of the conntrack table, in percent, from which it may drop new connections.
	fullConntrack = 98
)

// Watcher counts, for each backend, how many new connections are answered and how many are not. The caller decides
// whether a backend is broken, because the Watcher cannot know whether an unanswered client was meant to be served. The
// Watcher does not see packets that a firewall drops before IPVS. Only one goroutine may use it.
type Watcher struct {
	kernel    Kernel
	listPorts func() []Port

	lastIPVSTotals string
	serviceCount   int
	ports          map[model.Frontend]*watchedPort
	// conntrackDrops is conntrack's drop counter, as last read while the table was full. conntrackFullStreak tracks the intervals in which
	// that counter has risen.
	conntrackDrops      uint64
	conntrackFullStreak Streak
}

// Observation is what has happened at a port between two calls of Look.
type Observation struct {
	Port
	// Backends says how the connections of each backend fared, such as how many were answered and how many failed.
	// Backends without traffic may be missing.
	Backends map[netip.Addr]Evidence
	// ConntrackFull is true if the node's conntrack table is so full that the node keeps dropping new connections
	// before they get a backend.
	ConntrackFull bool
}

// NewWatcher returns a Watcher for the ports that a function lists.
func NewWatcher(kernel Kernel, ports func() []Port) *Watcher {
	return &Watcher{kernel: kernel, listPorts: ports}
}

// Interval returns the time between two calls of Look.
func (w *Watcher) Interval() time.Duration {
	return window * time.Duration(min(1+w.serviceCount/portsPerWindow, maxWindows))
}

// IsIdle reports whether IPVS has had no traffic since the last call of Look, and conntrack is not full. It is cheap:
// it reads three small files, whatever the number of ports.
func (w *Watcher) IsIdle() bool {
	totals := w.kernel.Totals()
	return totals != "" && totals == w.lastIPVSTotals && !w.isConntrackFull()
}

// Look returns an observation of each port whose clients pass this node. The result is usable even if an error is
// returned.
func (w *Watcher) Look(now time.Time) ([]Observation, error) {
	w.lastIPVSTotals = w.kernel.Totals()
	w.syncPorts()
	errDrops := w.readConntrackDrops(now)
	errCounters := w.readCounters()
	entries, share, errConntrack := w.readConntrack()
	seen := make([]Observation, 0, len(w.ports))
	for frontend, port := range w.ports {
		backends := port.endInterval(entries[frontend.Addr], share)
		seen = append(seen, Observation{Port: port.Port, Backends: backends, ConntrackFull: w.conntrackFullStreak.Lasts() && port.isServedHere()})
	}
	return seen, errors.Join(errDrops, errCounters, errConntrack)
}

// FailingClients returns the clients of each port whose handshakes have recently failed. It reads the IPVS connection
// table, because a connection that a backend or this node rejects does not leave a conntrack entry. Call it right after
// Look, and rarely.
func (w *Watcher) FailingClients() (map[model.Frontend][]netip.Addr, error) {
	connections, err := w.kernel.Unestablished()
	clients := map[model.Frontend][]netip.Addr{}
	for _, c := range connections {
		if port := w.ports[c.To]; port != nil && port.lacksReply(c) {
			clients[c.To] = append(clients[c.To], c.Client.Addr())
		}
	}
	return clients, err
}

// syncPorts updates the set of tracked ports. It resets the state of a port whose VIP has moved to or from this node.
func (w *Watcher) syncPorts() {
	before := w.ports
	w.ports = make(map[model.Frontend]*watchedPort, len(before))
	ports := w.listPorts()
	w.serviceCount = len(ports)
	for _, port := range ports {
		if !port.isWatched() {
			continue
		}
		watched := before[port.Frontend()]
		if watched == nil || watched.isServedHere() != port.isServedHere() {
			watched = &watchedPort{}
		}
		watched.Port = port
		w.ports[port.Frontend()] = watched
	}
}

func (w *Watcher) readCounters() error {
	if len(w.ports) == 0 {
		return nil
	}

	counter, err := w.kernel.Open()
	if err != nil {
		return err
	}
	defer counter.Close()

	services, err := counter.Services()
	if err != nil {
		return err
	}
	for _, port := range w.ports {
		if err := port.readCounters(counter, services); err != nil {
			return err
		}
	}
	return nil
}

// readConntrack returns the conntrack entries, grouped by VIP, and the fraction of the table that was read. It reads
// nothing if there were no new connections.
func (w *Watcher) readConntrack() (byVIP map[netip.Addr][]model.ConntrackEntry, share float64, err error) {
	vips := make([]netip.Addr, 0, len(w.ports))
	isNeeded := false
	for frontend, port := range w.ports {
		vips = append(vips, frontend.Addr)
		isNeeded = isNeeded || port.needsConntrack()
	}
	if !isNeeded {
		return nil, 0, nil
	}

	entries, all, err := w.kernel.Conntrack(vips)
	if err != nil {
		return nil, 0, err
	}

	share = 1
	if !all {
		size, _ := w.kernel.ConntrackFill()
		share = sampledEntries / float64(max(size, sampledEntries+1))
	}
	return model.IndexBy(entries, func(e model.ConntrackEntry) netip.Addr { return e.To.Addr }), share, nil
}

func (w *Watcher) isConntrackFull() bool {
	entries, limit := w.kernel.ConntrackFill()
	return limit > 0 && 100*entries >= fullConntrack*limit
}

// readConntrackDrops notices a full conntrack table, which drops connections before IPVS counts them. A SYN flood does
// not trigger this, because the kernel then evicts old entries instead of dropping packets.
func (w *Watcher) readConntrackDrops(now time.Time) error {
	if !w.isConntrackFull() {
		w.conntrackFullStreak = Streak{}
		return nil
	}
	_, dropped, err := w.kernel.ConntrackLosses()
	if err != nil {
		return err
	}
	w.conntrackFullStreak.Record(dropped != w.conntrackDrops, now)
	w.conntrackDrops = dropped
	return nil
}
