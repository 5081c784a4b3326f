package traffic

import (
	"errors"
	"net/netip"
	"slices"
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

// Watcher finds the ports and backends whose new connections get no answer. It reads the counters of IPVS, and conntrack
// where these cannot tell. It does not see packets that a firewall drops before IPVS. One goroutine may use it.
type Watcher struct {
	kernel Kernel
	list   func() []Port

	totals string
	listed int
	ports  map[model.Frontend]*watchedPort
	// sampled says that the last interval has read conntrack.
	sampled bool
	// dropped is the counter of conntrack while its table is full, and full the streak in which it rises.
	dropped uint64
	full    streak
}

// NewWatcher returns a Watcher for the ports that a function lists.
func NewWatcher(kernel Kernel, ports func() []Port) *Watcher {
	return &Watcher{kernel: kernel, list: ports}
}

// Interval returns the time between two calls of Look.
func (w *Watcher) Interval() time.Duration {
	return window * time.Duration(min(1+w.listed/portsPerWindow, maxWindows))
}

// Look returns what is unanswered, sorted. The result is valid also with an error. Without traffic Look reads three small
// files, whatever the number of ports.
func (w *Watcher) Look(now time.Time) (found []model.Unanswered, err error) {
	err = w.readConntrackDrops(now)
	totals := w.kernel.Totals()
	isIdle := totals != "" && totals == w.totals
	if isIdle && !w.full.began() && !w.isSuspect() {
		return nil, err
	}
	w.totals = totals
	w.followPorts()
	err = errors.Join(err, w.readCounters(), w.readConntrack())
	for _, port := range w.ports {
		port.endInterval(now)
		if report, fails := port.report(w.full.lasts()); fails {
			found = append(found, report)
		}
	}
	slices.SortFunc(found, func(a, b model.Unanswered) int { return a.Frontend().Compare(b.Frontend()) })
	return found, err
}

func (w *Watcher) isSuspect() bool {
	for _, port := range w.ports {
		if port.isSuspect() {
			return true
		}
	}
	return false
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
		watched := before[port.frontend()]
		if watched == nil || watched.serves() != port.serves() {
			watched = &watchedPort{}
		}
		watched.Port = port
		w.ports[port.frontend()] = watched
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

// readConntrack decides what the counters have left undecided. While all is well, it skips every second interval.
func (w *Watcher) readConntrack() error {
	var ports []*watchedPort
	for _, port := range w.ports {
		if port.has(undecided) {
			ports = append(ports, port)
		}
	}
	skips := w.sampled && !slices.ContainsFunc(ports, (*watchedPort).isSuspect)
	w.sampled = len(ports) > 0 && !skips
	if !w.sampled {
		return nil
	}
	entries, whole, err := w.kernel.Conntrack(model.Map(ports, func(p *watchedPort) netip.Addr { return p.frontend().Addr }))
	if err != nil {
		return err
	}
	byVIP := model.IndexBy(entries, func(e model.ConntrackEntry) netip.Addr { return e.To.Addr })
	for _, port := range ports {
		port.decide(byVIP[port.frontend().Addr], whole)
	}
	return nil
}

// readConntrackDrops notices a full conntrack table, which drops connections before IPVS counts them. Under a SYN flood
// the kernel makes room instead.
func (w *Watcher) readConntrackDrops(now time.Time) error {
	entries, limit := w.kernel.ConntrackFill()
	if limit == 0 || 100*entries < fullConntrack*limit {
		w.full = streak{}
		return nil
	}
	found := noEvidence
	_, dropped, err := w.kernel.ConntrackLosses()
	if err == nil && dropped != w.dropped {
		w.dropped = dropped
		found = unanswered
	}
	w.full.record(found, now)
	return err
}
