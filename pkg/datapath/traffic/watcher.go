package traffic

import (
	"errors"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// The time to list the virtual services grows with the square of their number. So each portsPerWindow add a window
	// to the interval, up to maxWindows.
	portsPerWindow, maxWindows = 2000, 5
	// fullConntrack is the share of its limit, in percent, from which conntrack may drop new connections.
	fullConntrack = 98
)

// Watcher counts the new connections of each backend that are answered, and those that are not. It cannot know whether a
// client was meant to be served, so it judges no backend. It does not see packets that a firewall drops before IPVS. One
// goroutine may use it.
type Watcher struct {
	kernel Kernel
	list   func() []Port

	totals string
	listed int
	ports  map[model.Frontend]*watchedPort
	// dropped is the counter of conntrack while its table is full, and full the streak in which it rises.
	dropped uint64
	full    Streak
}

// Observation is what has happened at a port between two looks.
type Observation struct {
	Port
	// Backends may lack those without traffic.
	Backends map[netip.Addr]Evidence
	// ConntrackFull says that the node keeps dropping new connections before they get a backend.
	ConntrackFull bool
}

// NewWatcher returns a Watcher for the ports that a function lists.
func NewWatcher(kernel Kernel, ports func() []Port) *Watcher {
	return &Watcher{kernel: kernel, list: ports}
}

// Interval returns the time between two calls of Look.
func (w *Watcher) Interval() time.Duration {
	return window * time.Duration(min(1+w.listed/portsPerWindow, maxWindows))
}

// IsIdle reports whether nothing has happened since the last look. It reads three small files, whatever the number of ports.
func (w *Watcher) IsIdle() bool {
	totals := w.kernel.Totals()
	return totals != "" && totals == w.totals && !w.isConntrackFull()
}

// Look returns an observation of each port whose clients pass this node. The result is valid also with an error.
func (w *Watcher) Look(now time.Time) ([]Observation, error) {
	w.totals = w.kernel.Totals()
	w.followPorts()
	errDrops := w.readConntrackDrops(now)
	errCounters := w.readCounters()
	entries, share, errConntrack := w.readConntrack()
	seen := make([]Observation, 0, len(w.ports))
	for frontend, port := range w.ports {
		backends := port.endInterval(entries[frontend.Addr], share)
		seen = append(seen, Observation{Port: port.Port, Backends: backends, ConntrackFull: w.full.Lasts() && port.serves()})
	}
	return seen, errors.Join(errDrops, errCounters, errConntrack)
}

// FailingClients returns the clients of each port whose handshakes have failed of late. It asks IPVS, because a connection
// that a backend refuses or this node rejects leaves nothing in conntrack. Call it right after Look, and rarely.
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

// followPorts lists the ports. One whose VIP has come or left begins anew.
func (w *Watcher) followPorts() {
	before := w.ports
	w.ports = make(map[model.Frontend]*watchedPort, len(before))
	ports := w.list()
	w.listed = len(ports)
	for _, port := range ports {
		if !port.isWatched() {
			continue
		}
		watched := before[port.Frontend()]
		if watched == nil || watched.serves() != port.serves() {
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
		if err := port.read(counter, services); err != nil {
			return err
		}
	}
	return nil
}

// readConntrack returns the entries by VIP, and the share of the table that was read. Without new connections it reads nothing.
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

// readConntrackDrops notices a full conntrack table, which drops connections before IPVS counts them. Under a SYN flood
// the kernel makes room instead.
func (w *Watcher) readConntrackDrops(now time.Time) error {
	if !w.isConntrackFull() {
		w.full = Streak{}
		return nil
	}
	_, dropped, err := w.kernel.ConntrackLosses()
	if err != nil {
		return err
	}
	w.full.Record(dropped != w.dropped, now)
	w.dropped = dropped
	return nil
}
