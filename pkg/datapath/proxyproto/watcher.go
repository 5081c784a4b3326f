package proxyproto

import (
	"context"
	"encoding/json"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// askEvery is how often a Watcher looks for new relays, and asks the known ones. It notices the end of a
	// relay at once.
	askEvery = time.Second
	// silentAfter is the number of unanswered orders after which a relay counts as frozen. A count, unlike a
	// time, does not blame the relay for a pause of the speaker.
	silentAfter = 5
	// leaveAfter is how long the successor of a stopping relay may take before the VIPs move.
	leaveAfter = 3 * time.Second
)

// Watcher is the speaker's view of the relays of its node. It does nothing while no frontend needs a relay.
type Watcher struct {
	speaker string
	place   place
	notify  func()
	wake    chan struct{}
	work    sync.WaitGroup

	mu       sync.Mutex
	services model.RelayServices
	links    [seats]*link
	lack     model.RelayProblem
	totals   map[string]Counts // without Open
}

// link is the connection to one relay.
type link struct {
	conn       net.Conn
	orders     chan order // holds one
	told       bool       // the present services
	unanswered int
	stopsSince time.Time
	closed     bool
	counts     map[string]Counts
}

// NewWatcher returns a Watcher for a program, which has a name of its own on the host. notify is called when
// the result of Lack changes.
func NewWatcher(program string, notify func()) *Watcher {
	return &Watcher{speaker: program, place: nodePlace, notify: notify, wake: make(chan struct{}, 1),
		totals: map[string]Counts{}}
}

// SetServices sets the frontends that need a relay. Lack is up to date when it returns, so a new speaker changes
// no rule of the last one. It waits for no relay.
func (w *Watcher) SetServices(services model.RelayServices) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if maps.Equal(w.services, services) {
		return
	}
	w.services = services
	totals := map[string]Counts{}
	for _, name := range services {
		totals[name] = w.totals[name]
	}
	w.totals = totals
	for _, l := range w.links {
		if l != nil {
			l.told = false
			maps.DeleteFunc(l.counts, func(name string, _ Counts) bool { _, needed := totals[name]; return !needed })
		}
	}
	w.look()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Problem says why the node should get no new connections that need the relay.
func (w *Watcher) Problem() model.RelayProblem {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lack
}

// Counts returns the counts of each Service, summed over all relays that the Watcher has seen.
func (w *Watcher) Counts() map[string]Counts {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := make(map[string]Counts, len(w.totals))
	for name, counts := range w.totals {
		counts.Failed = maps.Clone(counts.Failed)
		for _, l := range w.links {
			if l != nil {
				counts.Open += l.counts[name].Open
			}
		}
		all[name] = counts
	}
	return all
}

// Run watches until the context ends.
func (w *Watcher) Run(ctx context.Context) {
	for ctx.Err() == nil {
		var next <-chan time.Time
		if w.ask() {
			next = time.After(askEvery)
		}
		select {
		case <-ctx.Done():
		case <-w.wake:
		case <-next:
		}
	}
	w.SetServices(nil)
	w.work.Wait()
}

// ask sends each relay an order, and reports whether any is needed.
func (w *Watcher) ask() (needed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.look()
	for _, l := range w.links {
		if l == nil {
			continue
		}
		o := order{Speaker: w.speaker, Relieved: slices.ContainsFunc(w.links[:], func(other *link) bool {
			return other != nil && other != l && other.unanswered <= 1 && other.counts != nil && other.stopsSince.IsZero()
		})}
		if !l.told {
			o.Services = w.services
		}
		select {
		case l.orders <- o:
			l.told = true
		default:
		}
		l.unanswered++
	}
	return len(w.services) > 0
}

// look connects to new relays, or leaves all if none is needed. The caller holds mu.
func (w *Watcher) look() {
	for seat, l := range w.links {
		if len(w.services) == 0 {
			w.drop(seat, l)
		} else if l == nil {
			w.connect(seat)
		}
	}
	w.judge()
}

func (w *Watcher) connect(seat int) {
	conn := w.place.dial(seat)
	if conn == nil {
		return
	}
	l := &link{conn: conn, orders: make(chan order, 1)}
	w.links[seat] = l
	w.work.Go(func() {
		for o := range l.orders {
			_ = json.NewEncoder(conn).Encode(o) // the reader notices the end
		}
	})
	w.work.Go(func() {
		for reports := json.NewDecoder(conn); w.read(l, reports); {
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.drop(seat, l)
		for other := range w.links { // a successor may have come since the last look
			if other != seat && w.links[other] == nil && len(w.services) > 0 {
				w.connect(other)
			}
		}
		w.judge()
	})
}

func (w *Watcher) drop(seat int, l *link) {
	if l != nil && w.links[seat] == l {
		w.links[seat] = nil
		close(l.orders)
		_ = l.conn.Close()
	}
}

// read waits for a report, and returns false at the end of the connection.
func (w *Watcher) read(l *link, reports *json.Decoder) bool {
	var r report
	if reports.Decode(&r) != nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	l.unanswered, l.closed = 0, r.Closed
	if r.Stopping && l.stopsSince.IsZero() {
		l.stopsSince = time.Now()
	}
	if l.counts == nil {
		l.counts = map[string]Counts{}
	}
	for name, now := range r.Counts {
		if total, needed := w.totals[name]; needed {
			w.totals[name], l.counts[name] = total.plus(now, l.counts[name]), now
		}
	}
	w.judge()
	return true
}

// plus adds what a relay has counted between two reports.
func (c Counts) plus(now, before Counts) Counts {
	c.Accepted += max(0, now.Accepted-before.Accepted)
	if c.Failed == nil {
		c.Failed = map[Failure]int64{}
	}
	for failure, count := range now.Failed {
		c.Failed[failure] += max(0, count-before.Failed[failure])
	}
	return c
}

// judge finds the lack. A frozen relay counts even beside a sound one, because it may get the connections.
func (w *Watcher) judge() {
	var lack model.RelayProblem
	if len(w.services) > 0 {
		lack = model.RelayMissing
	}
	for _, l := range w.links {
		switch {
		case l == nil || l.closed || lack == model.RelaySilent:
		case l.unanswered > silentAfter:
			lack = model.RelaySilent
		case l.stopsSince.IsZero() || time.Since(l.stopsSince) < leaveAfter:
			lack = ""
		case lack == model.RelayMissing:
			lack = model.RelayStopping
		}
	}
	if w.lack != lack {
		w.lack = lack
		w.notify()
	}
}
