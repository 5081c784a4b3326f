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
	speakerName string
	control     controlSockets
	notify      func()
	wake        chan struct{}
	wg          sync.WaitGroup

	mu          sync.Mutex
	services    model.RelayServices
	relays      [maxRelays]*relayConn
	problem     model.RelayProblem
	totalCounts map[string]Counts // by Service; Open is not set, because the method Counts computes it
}

// relayConn is the connection to one relay.
type relayConn struct {
	conn               net.Conn
	requests           chan controlRequest // buffers one request
	servicesSent       bool                // the current Watcher.services were sent to this relay
	unansweredRequests int
	stoppingSince      time.Time
	listenersClosed    bool
	counts             map[string]Counts
}

// canTakeOver reports whether the relay answers requests and is not stopping.
func (c *relayConn) canTakeOver() bool {
	return c.unansweredRequests <= 1 && c.counts != nil && c.stoppingSince.IsZero()
}

// NewWatcher returns a Watcher. program must be unique on the host, so that a relay can distinguish a speaker from
// fairlead-lb. notify is called when the result of Problem changes.
func NewWatcher(program string, notify func()) *Watcher {
	return &Watcher{speakerName: program, control: nodeControlSockets, notify: notify, wake: make(chan struct{}, 1),
		totalCounts: map[string]Counts{}}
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
		totals[name] = w.totalCounts[name]
	}
	w.totalCounts = totals

	for _, l := range w.relays {
		if l != nil {
			l.servicesSent = false
			maps.DeleteFunc(l.counts, func(name string, _ Counts) bool {
				_, needed := totals[name]
				return !needed
			})
		}
	}

	w.syncRelayConns()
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
	all := make(map[string]Counts, len(w.totalCounts))
	for name, counts := range w.totalCounts {
		counts.Failed = maps.Clone(counts.Failed)
		for _, l := range w.relays {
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
	w.wg.Wait()
}

// pollRelays sends each relay a request, and reports whether any frontend needs a relay.
func (w *Watcher) pollRelays() (needed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.syncRelayConns()
	for _, l := range w.relays {
		if l == nil {
			continue
		}

		hasSuccessor := slices.ContainsFunc(w.relays[:], func(other *relayConn) bool {
			return other != nil && other != l && other.canTakeOver()
		})
		req := controlRequest{Sender: w.speakerName, HasSuccessor: hasSuccessor}
		if !l.servicesSent {
			req.Services = w.services
		}

		select {
		case l.requests <- req:
			l.servicesSent = true
		default:
		}
		l.unansweredRequests++
	}
	return len(w.services) > 0
}

// syncRelayConns connects to new relays, or disconnects from all if none is needed. The caller holds mu.
func (w *Watcher) syncRelayConns() {
	for index, l := range w.relays {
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
	l := &relayConn{conn: conn, requests: make(chan controlRequest, 1)}
	w.relays[index] = l

	w.wg.Go(func() {
		for req := range l.requests {
			// The error is ignored, because the reading goroutine below also notices a closed connection.
			_ = json.NewEncoder(conn).Encode(req)
		}
	})

	w.wg.Go(func() {
		reports := json.NewDecoder(conn)
		for w.readReport(l, reports) {
		}

		w.mu.Lock()
		defer w.mu.Unlock()
		w.disconnect(index, l)
		// A new relay may have started since the last syncRelayConns, so connect to it before reporting that the relay is
		// missing.
		for other := range w.relays {
			if other != index && w.relays[other] == nil && len(w.services) > 0 {
				w.connect(other)
			}
		}
		w.updateProblem()
	})
}

func (w *Watcher) disconnect(index int, l *relayConn) {
	if l != nil && w.relays[index] == l {
		w.relays[index] = nil
		close(l.requests)
		_ = l.conn.Close()
	}
}

// readReport waits for a report, and returns false at the end of the connection.
func (w *Watcher) readReport(l *relayConn, reports *json.Decoder) bool {
	var r controlReply
	if reports.Decode(&r) != nil {
		return false
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	l.unansweredRequests = 0
	l.listenersClosed = r.Closed
	if r.Stopping && l.stoppingSince.IsZero() {
		l.stoppingSince = time.Now()
	}

	if l.counts == nil {
		l.counts = map[string]Counts{}
	}
	for name, now := range r.Counts {
		if total, needed := w.totalCounts[name]; needed {
			w.totalCounts[name] = total.plusIncrease(now, l.counts[name])
			l.counts[name] = now
		}
	}

	w.updateProblem()
	return true
}

// plusIncrease returns c plus the amounts by which a relay's counters have grown from its report before to its report now.
func (c Counts) plusIncrease(now, before Counts) Counts {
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
	for _, l := range w.relays {
		switch {
		case l == nil || l.listenersClosed || problem == model.RelaySilent:
		case l.unansweredRequests > maxUnanswered:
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
