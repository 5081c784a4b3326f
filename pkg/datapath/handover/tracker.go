package handover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// tickEvery is the interval at which the Tracker reads the kernel and repeats probes.
	tickEvery = 250 * time.Millisecond
	// reportWithin is how long the other node's heartbeat may lack a VIP, and absentFor is how long its speaker may be away.
	// Shorter times would end a handover on a busy node, or while a speaker restarts. Without its speaker nobody checks
	// the backends of an old holder, so absentFor also limits how long their clients may hang.
	reportWithin, absentFor = 10 * time.Second, 48 * time.Second
	// maxReported limits each list of the report to a few kB.
	maxReported = 128
)

// Kernel reads and probes the handovers of a node. Host implements it.
type Kernel interface {
	Handovers() (model.Handovers, error)
	UnprovenClients() ([]model.PassedClient, error)
	Orphans() ([]model.Connection, error)
	// Probe sends a probe for a client to an old holder. AnsweredProbes then returns number, which must fit into ProbeBits.
	// The lane selects the source port. A client's probes must differ in it while they are under way.
	Probe(client model.PassedClient, to model.Predecessor, number uint32, lane int) error
	AnsweredProbes() ([]uint32, error)
	// Passed lists the open connections that this node passes on.
	Passed() ([]model.Connection, error)
	// ProlongPassed sets the conntrack timeout of the passed connections that have had no reply. It returns the VIPs that have
	// any passed connection.
	ProlongPassed(timeout time.Duration) (vips map[netip.Addr]bool, err error)
	// RecentlyPassed is quick even if conntrack is full, but also lists the connections that have closed.
	RecentlyPassed() ([]model.Connection, error)
	OpenConnections(model.Frontend) (map[netip.AddrPort]int, error)
	HasScheduler(name string) (bool, error)
}

// Config configures a Tracker. Only CheckBackend may block.
type Config struct {
	Kernel Kernel
	// Notify asks for a call of Update.
	Notify func()
	// Prompt tickles clients. Remind tickles the clients of kept VIPs whose packets have not come through the new holder,
	// and Lost tickles all clients of VIPs whose connections may have broken on this node.
	Prompt       func(cause string, connections []model.Connection)
	Remind, Lost func(vips ...*model.VIP)
	// ReachesHolder reports whether this node reaches the holder of a VIP on the VIP's link.
	ReachesHolder func(vip netip.Addr) bool
	// HeardWithin reports whether the speaker of a node has recently renewed its heartbeat or answered a keepalive.
	HeardWithin func(node string, within time.Duration) bool
	// CheckBackend runs one check, like healthcheck.Once.
	CheckBackend func(context.Context, model.Target) error
	// Ended is called when the end of a handover has reset connections.
	Ended func(Reset)
}

// Reset says how many connections the end of a handover has reset, and why.
type Reset struct {
	VIP netip.Addr
	// OldHolder is the name of the node, or its address if the name is unknown. It is empty for this node.
	OldHolder   string
	Cause       Cause
	Connections int
}

// View is what the speaker knows at a reconcile.
type View struct {
	// VIPs and Bindings are the plan of this node.
	VIPs     model.VIPs
	Bindings []model.Binding
	// Leaving has the bound VIPs that another node has or may have, too.
	Leaving map[netip.Addr]bool
	// Arrivals are the VIPs that have just moved to this node, and Departures are those that are leaving it.
	Arrivals, Departures []Move
	// Peer returns the node that has an address.
	Peer func(netip.Addr) Peer
	// Holder returns the other node that serves a VIP, or "".
	Holder func(vip netip.Addr) string
	// LacksAPI is true if the heartbeats of other nodes may be out of date.
	LacksAPI bool
	// IsCordoned is true if this node is cordoned, in maintenance, or excluded from load balancers.
	IsCordoned bool
}

// Move is the arrival of a VIP on this node, or its departure.
type Move struct {
	// Peer is the address of the other holder on the VIP's link.
	VIP, Peer  netip.Addr
	IsFailover bool
	// Absence is that of the old holder, for an arrival after a failover.
	Absence Absence
}

// Peer is the other node of a handover.
type Peer struct {
	Node string
	// Alive is true while its speaker runs, and Failed is true if other nodes have taken over its VIPs.
	Alive, Failed bool
	// OnLink is true if its heartbeat lists an interface with a carrier for the address.
	OnLink bool
	Report model.HandoverReport
}

// Tracker follows the handovers of one node. Any goroutine may call its methods.
type Tracker struct {
	config Config
	wake   chan struct{}

	mu sync.Mutex
	// passing has the old holders of each VIP, the last one last.
	passing map[netip.Addr][]*passing
	// predecessors has, for each old holder, the VIPs that have used its IPVS service. IPVS and conntrack remember their
	// passed connections for as long as the service exists.
	predecessors map[netip.Addr]map[netip.Addr]bool
	keeping      map[netip.Addr]*keeping
	// mustListClients is true while conntrack may have passed connections whose clients the kernel does not report as unproven.
	mustListClients bool
	backendChecks   map[netip.AddrPort]*backendCheck
	runningChecks   sync.WaitGroup
	// usageCheckedAt is when checkUsage last read conntrack.
	usageCheckedAt time.Time
	// peer is View.Peer of the last Update that found a handover.
	peer func(netip.Addr) Peer
	// duePrompts are the connections that the kernel must reset before their clients are tickled. The last Update has
	// returned the state that resets plannedPrompts.
	duePrompts, plannedPrompts []model.Connection
	prober
}

// New returns a Tracker without handovers.
func New(config Config) *Tracker {
	return &Tracker{
		config: config, wake: make(chan struct{}, 1),
		passing: map[netip.Addr][]*passing{}, predecessors: map[netip.Addr]map[netip.Addr]bool{}, keeping: map[netip.Addr]*keeping{},
		backendChecks: map[netip.AddrPort]*backendCheck{}, prober: prober{lossMeters: map[netip.Addr]*lossMeter{}},
	}
}

// Load continues the handovers that the previous speaker has left in the kernel.
func (t *Tracker) Load() error {
	found, err := t.config.Kernel.Handovers()
	if err != nil {
		return fmt.Errorf("read the handovers of the previous speaker: %w", err)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for _, kept := range found.Keeping {
		if kept.Via.IsValid() {
			t.keeping[kept.VIP] = newKeeping(kept)
			t.keeping[kept.VIP].openAt, t.keeping[kept.VIP].isOpen = now, true
		}
	}

	slices.SortFunc(found.Passing, func(a, b model.Passing) int {
		return cmp.Or(model.CompareBool(a.IsLast, b.IsLast), a.Until.Compare(b.Until))
	})
	for _, p := range found.Passing {
		t.passing[p.VIP] = append(t.passing[p.VIP], loadedPassing(p, now))
		t.addPredecessor(p.To, p.VIP)
	}
	t.mustListClients = len(found.Passing) > 0
	model.Wake(t.wake)
	return nil
}

// Update starts the handovers of a view, and returns the state that the kernel needs.
func (t *Tracker) Update(view View) model.Handovers {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.plannedPrompts, t.duePrompts = append(t.plannedPrompts, t.duePrompts...), nil
	if t.isIdle() && len(view.Arrivals)+len(view.Departures) == 0 {
		return model.Handovers{}
	}
	now := time.Now()
	t.peer = view.Peer
	t.updateKeeping(view, now)
	t.updatePassing(view, now)
	model.Wake(t.wake)
	return t.state()
}

// Applied says that the kernel has the state that Update has returned. It tickles the clients that this state resets.
func (t *Tracker) Applied() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.plannedPrompts) > 0 {
		t.config.Prompt("the previous holder of a VIP no longer serves the connections", t.plannedPrompts)
	}
	t.plannedPrompts = nil
}

// State returns the state that the kernel needs.
func (t *Tracker) State() model.Handovers {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state()
}

func (t *Tracker) isIdle() bool { return len(t.passing)+len(t.keeping) == 0 }

func (t *Tracker) state() (state model.Handovers) {
	state.Keeping, state.Passing = slices.Grow(state.Keeping, len(t.keeping)), slices.Grow(state.Passing, len(t.passing))
	for _, kept := range t.keeping {
		state.Keeping = append(state.Keeping, kept.Keeping)
	}
	slices.SortFunc(state.Keeping, func(a, b model.Keeping) int { return a.VIP.Compare(b.VIP) })

	for vip, all := range t.passing {
		for _, p := range all {
			item := p.Passing
			item.IsLast = p == t.lastPassing(vip)
			if !item.IsLast {
				item.Ports = nil
			}
			state.Passing = append(state.Passing, item)
		}
	}
	slices.SortFunc(state.Passing, model.Passing.Compare)

	for _, addr := range slices.SortedFunc(maps.Keys(t.predecessors), netip.Addr.Compare) {
		state.Predecessors = append(state.Predecessors, model.Predecessor{Addr: addr})
	}
	return state
}

// Keeps reports whether this node serves connections of a VIP that it has transferred. Its tickles then go through the new holder.
func (t *Tracker) Keeps(vip netip.Addr) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.keeping[vip] != nil && t.keeping[vip].phase != ending
}

// LastDeadline returns until when this node finishes the connections of any VIP. It is zero if there are none, or if some have
// no deadline.
func (t *Tracker) LastDeadline() (last time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, kept := range t.keeping {
		if kept.Until.IsZero() {
			return time.Time{}
		}
		if until := kept.Until.Add(-keepLonger); until.After(last) {
			last = until
		}
	}
	return last
}

// Report returns what the heartbeat says about the handovers.
func (t *Tracker) Report() (report model.HandoverReport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for vip, kept := range t.keeping {
		if kept.isOpen && kept.phase == confirmed {
			until := model.ShiftDeadline(kept.Until, -keepLonger)
			report.Keeping = append(report.Keeping, model.KeptVIP{VIP: vip, Until: until.UTC().Truncate(time.Second)})
		}
	}
	for vip, all := range t.passing {
		if slices.ContainsFunc(all, (*passing).isReported) {
			report.Passing = append(report.Passing, vip)
		}
	}

	slices.SortFunc(report.Keeping, func(a, b model.KeptVIP) int { return a.VIP.Compare(b.VIP) })
	slices.SortFunc(report.Passing, netip.Addr.Compare)
	report.Truncated = max(len(report.Keeping), len(report.Passing)) > maxReported
	report.Keeping, report.Passing = report.Keeping[:min(len(report.Keeping), maxReported)], report.Passing[:min(len(report.Passing), maxReported)]
	return report
}

// Run probes the paths and ends the handovers, until the context ends.
func (t *Tracker) Run(ctx context.Context) {
	defer t.runningChecks.Wait()
	for {
		t.mu.Lock()
		next, wake := time.After(t.untilNextTick()), t.wake
		if t.isIdle() {
			next = nil
		} else {
			wake = nil
		}
		t.mu.Unlock()

		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-next:
		}

		kept, gaveUp, passed := t.checkKeeping(ctx), t.checkBackends(ctx), t.checkPassing(ctx)
		if kept || gaveUp || passed {
			t.config.Notify()
		}
	}
}

func isOver(deadline, now time.Time) bool { return !deadline.IsZero() && !now.Before(deadline) }

// doubt measures for how long the other node of a handover has not reported it.
type doubt struct {
	since   time.Time // zero while the node reports the handover
	isAlive bool
}

func (d *doubt) update(now time.Time, isReported, isAlive bool) {
	switch {
	case isReported:
		d.since = time.Time{}
	case d.since.IsZero(), isAlive != d.isAlive:
		d.since = now
	}
	d.isAlive = isAlive
}

func (d *doubt) isTooLong(now time.Time) bool {
	limit := absentFor
	if d.isAlive {
		limit = reportWithin
	}
	return !d.since.IsZero() && now.Sub(d.since) >= limit
}
