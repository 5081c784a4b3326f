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
	// pollInterval is how often a Watcher checks for new relays, and requests a report from the known ones. A relay
	// that exits is noticed immediately, because its control connection closes.
	pollInterval = time.Second
	// maxUnanswered is the number of unanswered requests after which the speaker considers a relay process frozen. It
	// is a count instead of a timeout, because a timeout would also expire if the speaker itself stalled.
	maxUnanswered = 5
	// successorTimeout is how long the speaker waits for a new relay to replace a stopping one, before it reports a
	// problem that moves the VIPs. If it is too short, an upgrade of the relay moves VIPs needlessly. If it is too
	// long, a relay without a replacement is slow to stop.
	successorTimeout = 3 * time.Second
)

// Watcher runs in the speaker and monitors the PROXY protocol relay processes on the same node. It does nothing while
// no frontend needs a relay.
type Watcher struct {
	speaker string
	control controlSockets
	notify  func()
	wake    chan struct{}
	work    sync.WaitGroup

	mu       sync.Mutex
	services model.RelayServices
	links    [maxRelays]*link
	problem  model.RelayProblem
	totals   map[string]Counts // by Service; Open is not set, because the method Counts computes it
}

// link is the connection to one relay.
type link struct {
	conn          net.Conn
	requests      chan request // buffers one request
	hasServices   bool         // the current Watcher.services were sent to this relay
	unanswered    int
	stoppingSince time.Time
	closed        bool
	counts        map[string]Counts
}

// NewWatcher returns a Watcher. program must be unique on the host, so that a relay can distinguish a speaker from
// fairlead-lb. notify is called when the result of Problem changes.
func NewWatcher(program string, notify func()) *Watcher {
	return &Watcher{speaker: program, control: nodeControlSockets, notify: notify, wake: make(chan struct{}, 1),
		totals: map[string]Counts{}}
}

// SetServices sets the frontends that need a PROXY protocol relay. It connects to the running relays before it returns,
// but does not wait for their responses. Without these connections, Problem would report a missing relay right after a
// restart of the speaker, and the speaker would briefly change the nftables rules.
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
			l.hasServices = false
			maps.DeleteFunc(l.counts, func(name string, _ Counts) bool {
				_, needed := totals[name]
				return !needed
			})
		}
	}
	w.syncLinks()
	model.Wake(w.wake)
}

// Problem returns why this node cannot serve new PROXY protocol connections, or "" if it can or does not need a relay.
func (w *Watcher) Problem() model.RelayProblem {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.problem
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

// Run polls the node's relays until the context ends.
func (w *Watcher) Run(ctx context.Context) {
	for ctx.Err() == nil {
		var next <-chan time.Time
		if w.pollRelays() {
			next = time.After(pollInterval)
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

// pollRelays sends each relay a request, and reports whether any frontend needs a relay.
func (w *Watcher) pollRelays() (needed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.syncLinks()
	for _, l := range w.links {
		if l == nil {
			continue
		}
		hasSuccessor := slices.ContainsFunc(w.links[:], func(other *link) bool {
			return other != nil && other != l && other.unanswered <= 1 && other.counts != nil && other.stoppingSince.IsZero()
		})
		req := request{Speaker: w.speaker, HasSuccessor: hasSuccessor}
		if !l.hasServices {
			req.Services = w.services
		}
		select {
		case l.requests <- req:
			l.hasServices = true
		default:
		}
		l.unanswered++
	}
	return len(w.services) > 0
}

// syncLinks connects to new relays, or disconnects from all if none is needed. The caller holds mu.
func (w *Watcher) syncLinks() {
	for index, l := range w.links {
		if len(w.services) == 0 {
			w.disconnect(index, l)
		} else if l == nil {
			w.connect(index)
		}
	}
	w.updateProblem()
}

func (w *Watcher) connect(index int) {
	conn := w.control.dial(index)
	if conn == nil {
		return
	}
	l := &link{conn: conn, requests: make(chan request, 1)}
	w.links[index] = l
	w.work.Go(func() {
		for req := range l.requests {
			// The error is ignored, because the reading goroutine below also notices a closed connection.
			_ = json.NewEncoder(conn).Encode(req)
		}
	})
	w.work.Go(func() {
		reports := json.NewDecoder(conn)
		for w.readReport(l, reports) {
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.disconnect(index, l)
		// A new relay may have started since the last syncLinks, so connect to it before reporting that the relay is
		// missing.
		for other := range w.links {
			if other != index && w.links[other] == nil && len(w.services) > 0 {
				w.connect(other)
			}
		}
		w.updateProblem()
	})
}

func (w *Watcher) disconnect(index int, l *link) {
	if l != nil && w.links[index] == l {
		w.links[index] = nil
		close(l.requests)
		_ = l.conn.Close()
	}
}

// readReport waits for a report, and returns false at the end of the connection.
func (w *Watcher) readReport(l *link, reports *json.Decoder) bool {
	var r report
	if reports.Decode(&r) != nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	l.unanswered = 0
	l.closed = r.Closed
	if r.Stopping && l.stoppingSince.IsZero() {
		l.stoppingSince = time.Now()
	}
	if l.counts == nil {
		l.counts = map[string]Counts{}
	}
	for name, now := range r.Counts {
		if total, needed := w.totals[name]; needed {
			w.totals[name] = total.plus(now, l.counts[name])
			l.counts[name] = now
		}
	}
	w.updateProblem()
	return true
}

// plus returns c plus the amounts by which a relay's counters have grown from its report before to its report now.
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

// updateProblem sets the result of Problem. A frozen relay is a problem even if another relay works, because the kernel
// may give new connections to the frozen one.
func (w *Watcher) updateProblem() {
	var problem model.RelayProblem
	if len(w.services) > 0 {
		problem = model.RelayMissing
	}
	for _, l := range w.links {
		switch {
		case l == nil || l.closed || problem == model.RelaySilent:
		case l.unanswered > maxUnanswered:
			problem = model.RelaySilent
		case l.stoppingSince.IsZero() || time.Since(l.stoppingSince) < successorTimeout:
			problem = ""
		case problem == model.RelayMissing:
			problem = model.RelayStopping
		}
	}
	if w.problem != problem {
		w.problem = problem
		w.notify()
	}
}
