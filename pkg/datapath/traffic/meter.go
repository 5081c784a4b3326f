// Package traffic turns the counters of IPVS into traffic metrics: the connections, packets and bytes of each port
// of a VIP on this node.
//
// The sum over all nodes counts each packet once. A packet from a client counts on the node that got it first, and
// an answer on the node where IPVS gives it the VIP as source. With forwarding Transparent, that is the node of
// the pod. With DSR (Direct and Tunnel) no node sees the answers.
//
// The same counters show connections that get no answer (Watcher), and how full the tables of the kernel are.
//
// The package only reads. It shares neither a lock nor a socket with the datapath.
package traffic

import (
	"net/netip"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// Port is a frontend that this node has in IPVS.
type Port struct {
	Service types.NamespacedName
	// VirtualServices are the IPVS virtual services of the frontend. There are up to four, and the documentation of
	// model.Mark explains what each is for.
	VirtualServices []model.VirtualService
	// Held says that this node is the holder of the VIP.
	Held bool
	// Routed says that routers send the VIP to this node.
	Routed bool
	// DSR says that backends answer the clients directly (DSR).
	DSR bool
	// Down lists the pods on this node that fail their health check. Their IPVS weight does not show that, because they
	// may keep their weight on this node while other nodes avoid them.
	Down []netip.AddrPort
	// Dead lists the backends of the VIP whose nodes do not answer this node.
	Dead []model.DeadBackend
	// Outliers is the port's outlier detection policy, for the code that acts on a Watcher's observations.
	Outliers model.OutlierPolicy
}

// Counter reads the traffic counters of IPVS. ipvs.Counter implements it.
type Counter interface {
	Services() (map[model.Frontend]ipvs.Counters, error)
	Backends(model.Frontend) (map[netip.AddrPort]ipvs.BackendCounters, error)
	Close()
}

// Config configures a Meter.
type Config struct {
	// Open is called for each reading.
	Open func() (Counter, error)
	// Ports lists the ports of this node.
	Ports func() []Port
	// Backends enables counters for each backend. That costs one more netlink request for each port with traffic.
	Backends bool
}

// Row is the traffic of a port, or of one of its backends. Its counters never fall.
type Row struct {
	Service  types.NamespacedName
	Frontend model.Frontend
	// Backend is the zero value in the row that has the totals of the whole port.
	Backend netip.AddrPort
	ipvs.Counters
	// DSR says that this node cannot count the answers, because of DSR.
	DSR bool
	// Active says that this node holds the VIP, or that the counters rose within activeFor.
	Active bool
}

// Reading has the traffic counters at one time. It has rows for the ports whose VIP this node holds, and for other
// ports that have had traffic on this node. So an idle standby node has no rows.
type Reading struct {
	At   time.Time
	Rows []Row
}

const (
	// freshFor is how long a reading is cached. Anybody can request the metrics, so without the cache frequent scrapes
	// could keep the speaker busy.
	freshFor = 500 * time.Millisecond
	// activeFor is how long a port stays in the metrics after its last traffic, on a node that does not hold the VIP.
	// It must exceed the rate windows of the dashboard and the alerts, or they would miss the last increase.
	activeFor = 15 * time.Minute
)

// Meter reads the traffic of this node. Several goroutines may call it.
type Meter struct {
	config Config

	mu          sync.Mutex
	lastReading Reading
	lastReadAt  time.Time // when the last reading finished
	totals      map[totalKey]*runningTotal
}

type totalKey struct {
	frontend model.Frontend
	backend  netip.AddrPort
}

// New returns a Meter that has read nothing yet.
func New(config Config) *Meter { return &Meter{config: config} }

// Read returns the current traffic counters, which the caller must not change. Calls within freshFor of each other
// share one reading.
func (m *Meter) Read() (Reading, error) { return m.read(freshFor) }

// read returns the last reading if it is younger than age, and otherwise takes a new one.
func (m *Meter) read(age time.Duration) (Reading, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.lastReadAt) < age {
		return m.lastReading, nil
	}

	counter, err := m.config.Open()
	if err != nil {
		return Reading{}, err
	}
	defer counter.Close()

	r := readingBuilder{counter: counter, previousTotals: m.totals, totals: map[totalKey]*runningTotal{}}
	r.At = time.Now()
	r.services, err = counter.Services()
	if err != nil {
		return Reading{}, err
	}
	for _, port := range m.config.Ports() {
		if err := r.readPort(port, m.config.Backends); err != nil {
			return Reading{}, err
		}
	}

	m.lastReading = r.Reading
	m.totals = r.totals
	m.lastReadAt = time.Now()
	return m.lastReading, nil
}

// readingBuilder holds the state of a Meter while it takes one reading of the IPVS counters.
type readingBuilder struct {
	Reading
	counter                Counter
	services               map[model.Frontend]ipvs.Counters
	previousTotals, totals map[totalKey]*runningTotal
}

// totalFor returns the running totals of a port or backend, and carries them over to the next reading.
func (r *readingBuilder) totalFor(key totalKey, service types.NamespacedName) *runningTotal {
	t := r.previousTotals[key]
	if t == nil {
		t = &runningTotal{}
	}
	// Start from zero if the port now belongs to another Service, because the kernel does not reset its counters then.
	if t.service != service {
		t.service = service
		t.total = ipvs.Counters{}
	}
	r.totals[key] = t
	return t
}

// readPort adds the rows of a port.
func (r *readingBuilder) readPort(port Port, backends bool) error {
	row := Row{Service: port.Service, Frontend: port.VirtualServices[0].ByAddress()}
	portTally := r.totalFor(totalKey{frontend: row.Frontend}, port.Service)

	// Treat the port as having traffic if it had some shortly before this reading, because the kernel may update the
	// counters of backends a moment after those of their virtual service.
	recentTraffic := portTally.countersMayLag
	for _, virtualService := range port.VirtualServices {
		now, found := r.services[ipvs.Key(virtualService.Frontend)]
		if found && portTally.add(virtualService.Mark, now) {
			portTally.lastIncreaseAt = r.At
			recentTraffic = true
		}
	}
	portTally.countersMayLag = recentTraffic && r.At.Sub(portTally.lastIncreaseAt) < 2*ipvs.CountEvery
	if !port.Held && portTally.total == (ipvs.Counters{}) {
		return nil
	}

	row.Counters = portTally.total
	row.DSR = port.DSR && portTally.total.PacketsOut == 0
	row.Active = port.Held || r.At.Sub(portTally.lastIncreaseAt) < activeFor
	r.Rows = append(r.Rows, row)

	if !backends {
		return nil
	}
	return r.readBackends(row, port, recentTraffic)
}

// readBackends adds rows for the backends of a port. It asks the kernel only if the port had traffic recently.
func (r *readingBuilder) readBackends(row Row, port Port, recentTraffic bool) error {
	counted := make([]map[netip.AddrPort]ipvs.BackendCounters, len(port.VirtualServices))
	for i := 0; recentTraffic && i < len(counted); i++ {
		var err error
		counted[i], err = r.counter.Backends(port.VirtualServices[i].Frontend)
		if err != nil {
			return err
		}
	}

	for _, backend := range port.VirtualServices[0].Backends {
		t := r.totalFor(totalKey{row.Frontend, backend.Addr}, row.Service)
		for i, virtualService := range port.VirtualServices {
			now, found := counted[i][backend.Addr]
			if !found { // the backends of a port range have no port
				now, found = counted[i][netip.AddrPortFrom(backend.Addr.Addr(), 0)]
			}
			if found {
				t.add(virtualService.Mark, now.Counters)
			}
		}

		row.Backend = backend.Addr
		row.Counters = t.total
		if port.Held || t.total != (ipvs.Counters{}) {
			r.Rows = append(r.Rows, row)
		}
	}
	return nil
}
