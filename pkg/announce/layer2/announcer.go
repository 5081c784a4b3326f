// Package layer2 announces VIPs in Layer 2 mode: it tells the neighbours on a link which interface answers for a VIP.
// IPv4 uses gratuitous ARP (GARP), IPv6 uses the unsolicited neighbor advertisements of NDP. The package also detects
// address conflicts. It sends ARP or NDP probes before the VIP is bound (Probe), probes again with every refresh, and
// listens all the time (Config.Seen).
//
// The package owns the packet sockets for sending and listening. It never touches addresses, neighbour tables or
// sysctls. The kernel answers requests for a bound address.
//
// Nothing confirms that a neighbour received an announcement, so announcements are repeated. The package does not
// decide who may announce: it calls Config.Allowed before every packet, because the node can lose a VIP at any moment.
// Nor does it decide whether another host's use of an address (an address claim) is a conflict, because only the caller
// knows whether that host belongs to the cluster.
package layer2

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// The schedule of a VIP's announcements. The first announcement is sent at once. A Linux neighbour ignores it if it
// learned the old holder's MAC address less than 1 s before (neigh/default/locktime). So the next announcements follow
// every 1.1 s, as in MetalLB (see its issue 172). After this burst of five, a slow refresh corrects neighbours that
// missed it, for example because a switch restarted.
const (
	burstCount = 5
	// BurstInterval is the time between the announcements of a burst. It is exported because the speaker derives the
	// duration of a transfer from it.
	BurstInterval   = 1100 * time.Millisecond
	refreshInterval = 30 * time.Second
)

// maxRefreshDelay is how late a refresh may be. A later one shows that this machine may have paused, so it waits until the
// speaker has had time to learn of a failover.
const maxRefreshDelay = 100 * time.Millisecond

// withheldRetryInterval is how often Config.Withholds is asked again.
const withheldRetryInterval = 200 * time.Millisecond

// Config holds the callbacks of an Announcer.
type Config struct {
	// Allowed reports whether this node may announce the address now. The Announcer calls it
	// immediately before every packet. If the answer is no, the Announcer sends nothing and
	// retries later. Allowed must not block or call the Announcer. Any goroutine may call it.
	Allowed func(netip.Addr) bool
	// Withholds reports whether all announcements of an address must wait. Probes are still answered. It must not block. Optional.
	Withholds func(netip.Addr) bool
	// PostponesRefresh reports whether the periodic announcements must wait. Bursts and defences do not. It must not block. Optional.
	PostponesRefresh func() bool
	// OnError is called when announcing a binding starts to fail, and with a nil error when
	// announcing works again. OnError must not call the Announcer. Optional.
	OnError func(model.Binding, error)
	// Seen is called when another host uses or probes an address of this Announcer. The goroutine
	// of Run calls Seen at most twice a second per host and address. Seen must not block. Optional.
	Seen func(model.AddressClaim)
	// Holder returns the MAC address of the other node that is expected to have the VIP, or "" if that is unknown.
	// If certain is true, Search probes only that node instead of broadcasting. Optional.
	Holder func(model.Binding) (mac string, certain bool)
	// Successors returns the MAC addresses of the nodes that may have taken the VIP from that node. Search asks the
	// first two by unicast, unless it finds the VIP at once. Optional.
	Successors func(model.Binding) []string
	// Ignores reports whether to discard all ARP and NDP packets from a MAC address. It must not block. Optional.
	Ignores func(mac string) bool
	// IsForeign reports whether a MAC address belongs to a host outside the cluster. It must not block. If it is nil,
	// all hosts count as foreign.
	IsForeign func(mac string) bool
	// AnswersProbes reports whether the Announcer itself must answer ARP probes for one of its addresses. That is needed
	// for a VIP that relies on proxy ARP. The kernel answers probes for local addresses and for proxy NDP, but not for
	// proxy ARP (net/ipv4/arp.c, arp_process). It must not block. Optional.
	AnswersProbes func(netip.Addr) bool
	// FastSearch reports whether Announcer.Search should wait only half as long for answers to its probes. The number
	// of packets stays the same. Optional.
	FastSearch func() bool

	transport transport // set by tests and simulations; nil selects the kernel's packet sockets
}

// Announcer announces a set of VIPs. The goroutine of Run sends for all of them; each listening
// socket has a goroutine of its own.
type Announcer struct {
	mayAnnounce      func(netip.Addr) bool
	withholds        func(netip.Addr) bool
	postponesRefresh func() bool
	onError          func(model.Binding, error)
	onClaim          func(model.AddressClaim)
	holderMAC        func(model.Binding) (string, bool)
	successors       func(model.Binding) []string
	ignoresMAC       func(string) bool
	isForeignMAC     func(string) bool
	answersProbes    func(netip.Addr) bool
	useFastSearch    func() bool
	claimMonitor     *claimMonitor
	claimReportedAt  map[claimKey]time.Time // last call of Seen; used only by the goroutine of Run
	wake             chan struct{}          // buffered: wakes Run
	bindingsAdded    chan struct{}          // buffered: ends the pause of Run

	mu              sync.Mutex // also held while sending, so no packet for a removed binding follows Set
	transport       transport
	schedule        announceSchedule
	failingBindings map[model.Binding]bool
	probeSessions   []*probeSession
}

// New returns an Announcer that announces nothing yet. Sockets are opened when Run first sends.
func New(cfg Config) *Announcer {
	a := &Announcer{
		mayAnnounce: cfg.Allowed, onError: cfg.OnError, onClaim: cfg.Seen, transport: cfg.transport,
		holderMAC: cfg.Holder, ignoresMAC: cfg.Ignores, isForeignMAC: cfg.IsForeign, answersProbes: cfg.AnswersProbes,
		useFastSearch: cfg.FastSearch, successors: cfg.Successors, postponesRefresh: cfg.PostponesRefresh, withholds: cfg.Withholds,
		claimReportedAt: map[claimKey]time.Time{},
		wake:            make(chan struct{}, 1), bindingsAdded: make(chan struct{}, 1), schedule: newAnnounceSchedule(),
		failingBindings: map[model.Binding]bool{},
	}
	a.claimMonitor = newClaimMonitor(a.wakeUp)

	if a.transport == nil {
		a.transport = newSocketTransport(a.claimMonitor)
	}
	if a.onError == nil {
		a.onError = func(model.Binding, error) {}
	}
	if a.onClaim == nil {
		a.onClaim = func(model.AddressClaim) {}
	}
	if a.isForeignMAC == nil {
		a.isForeignMAC = func(string) bool { return true }
	}
	if a.holderMAC == nil {
		a.holderMAC = unknownHolder
	}
	if a.successors == nil {
		a.successors = func(model.Binding) []string { return nil }
	}
	if a.ignoresMAC == nil {
		a.ignoresMAC = func(string) bool { return false }
	}
	return a
}

// Set replaces the announced bindings. New bindings are announced at once. When Set returns, no
// more packets are sent for bindings that were removed.
func (a *Announcer) Set(bindings []model.Binding) {
	a.mu.Lock()
	defer a.mu.Unlock()
	removed, added := a.schedule.setBindings(bindings)
	for _, b := range removed {
		delete(a.failingBindings, b)
	}
	a.claimMonitor.unwatch(removed)
	a.claimMonitor.watch(added)
	if len(added) > 0 {
		model.Wake(a.bindingsAdded)
		a.wakeUp()
	}
}

// defendInterval is the minimum time between two defences of an address (RFC 5227, section 1.1,
// DEFEND_INTERVAL).
const defendInterval = 10 * time.Second

// Defend announces a binding once, immediately, because another host claims its address. Nothing happens if the binding
// is not announced, or was defended less than 10 s ago: two defending hosts must not flood the LAN. The Announcer never
// gives up defending an address, which RFC 5227, section 2.4 (c), allows for hosts with a well-known address.
//
// The defence takes the place of the binding's next scheduled announcement, and the wait for the following one starts
// from the defence. If the replaced announcement would have been followed by a probe for conflicts, that probe is
// skipped.
func (a *Announcer) Defend(b model.Binding) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.schedule.scheduleDefense(b, time.Now()) {
		a.wakeUp()
	}
}

// Repeat restarts the announcement burst of a binding. Call it when another node of the cluster
// still answers for the VIP or has just released it, because neighbours may have learnt the wrong
// MAC address. Nothing happens if the binding is not announced.
func (a *Announcer) Repeat(b model.Binding) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.schedule.restartBurst(b, time.Now()) {
		a.wakeUp()
	}
}

// Ask sends one ARP or NDP probe for each address that this node has just released. It does not wait for answers.
// The new holder reacts to the probe by announcing the address again (see Repeat). Without this announcement, a
// neighbour that resolved the address just before the release could use this node's MAC address for half a minute.
// If the new holder is known, the probe is a unicast, because EVPN leaves may drop broadcast probes.
func (a *Announcer) Ask(gone []model.Binding) {
	if len(gone) == 0 {
		return
	}
	once := newProbeSession(gone, unknownHolder)
	once.round = probeCount - 1
	for _, b := range gone {
		q := addressQuery{Binding: b}
		if text, certain := a.holderMAC(b); certain {
			q.unicastMAC, _ = parseMAC(text)
		}
		once.unsentQueries = append(once.unsentQueries, q)
	}
	a.startProbeSession(once)
}

func (a *Announcer) wakeUp() {
	model.Wake(a.wake)
}

// Run sends and listens until the context ends, then closes the sockets. Call it once, in the
// network namespace of the interfaces.
func (a *Announcer) Run(ctx context.Context) {
	defer a.close()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.wake:
		case <-timer.C:
		}
		select {
		case <-a.bindingsAdded: // this batch announces them
		default:
		}

		started := time.Now()
		a.processClaims()
		if next, scheduled := a.sendDuePackets(ctx); scheduled {
			timer.Reset(time.Until(next))
		}
		if pause := min(pauseFactor*time.Since(started), maxPause); pause > 0 {
			model.AwaitWake(ctx, a.bindingsAdded, pause)
		}
	}
}

// Run sends packets in batches, and these constants limit the time that it spends on them.
//
// After each batch, Run sleeps for pauseFactor times the duration of the batch, but at most for maxPause. Without the
// pause, every packet from another node would start a new batch while hundreds of VIPs move between nodes. That would
// be expensive, because each batch reads the state of the interfaces. A new binding ends the pause, because clients
// are waiting for its first announcement.
//
// Once a batch has lasted maxBatchTime, it sends only the first announcements of new VIPs. Otherwise a batch on a busy
// node might never end, which would delay the handling of received packets and the speaker's heartbeat.
const (
	maxBatchTime = 5 * time.Millisecond
	pauseFactor  = 20
	maxPause     = 10 * time.Millisecond
)

func (a *Announcer) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.transport.close()
	for _, s := range a.probeSessions {
		s.finish(errStopped)
	}
	a.probeSessions = nil
}

// sendDuePackets sends a batch of due packets and returns the time of the next one, or false if nothing is
// scheduled. Every interface's socket is checked once per call.
func (a *Announcer) sendDuePackets(ctx context.Context) (next time.Time, scheduled bool) {
	checked := map[string]error{}
	for until := time.Now().Add(maxBatchTime); ctx.Err() == nil; {
		if next, more := a.sendNextPacket(checked, until); !more {
			return next, !next.IsZero()
		}
	}
	return time.Time{}, false
}

// sendNextPacket sends the next announcement that is due or, if there is none, the next probe that is due. The parameter until
// is the deadline of the current batch of packets. After it, sendNextPacket sends only the first announcements of new
// bindings. If there is nothing to send now, it returns false and the time of the next packet (zero if there is none).
func (a *Announcer) sendNextPacket(checked map[string]error, until time.Time) (next time.Time, more bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	now := time.Now()
	if now.After(until) && !a.schedule.nextDueTime().Equal(dueFirst) {
		return a.nextDueTime(), false
	}
	b, ok := a.schedule.firstDue(now)
	if !ok {
		if a.sendProbe(now, checked) {
			return time.Time{}, true
		}
		return a.nextDueTime(), false
	}

	if wait := a.timeToWait(b, now); wait > 0 {
		a.schedule.postpone(b, now.Add(wait))
		return time.Time{}, true
	}

	changed, err := a.ensureSocket(b.Interface, now, checked)
	if changed {
		return time.Time{}, true // all bindings of this interface have become due
	}

	sent := false
	if err == nil {
		sent, err = a.transport.send(b, a.schedule.nextARPForm(b), a.mayAnnounce)
	}
	if !sent {
		a.schedule.retryLater(b, now)
	} else if a.schedule.markSent(b, now) {
		// Probe for a conflict, because a host that uses the address without announcing it is only found by asking.
		err = errors.Join(err, a.transport.sendQuery(addressQuery{Binding: b}))
	}
	a.reportError(b, err)
	return time.Time{}, true
}

// timeToWait returns how long the due announcement of a binding must wait, because another node may have taken the VIP.
func (a *Announcer) timeToWait(b model.Binding, now time.Time) time.Duration {
	hasPaused := now.Sub(a.schedule.nextDueTime()) > maxRefreshDelay
	postponesRefresh := hasPaused || (a.postponesRefresh != nil && a.postponesRefresh())
	switch {
	case postponesRefresh && a.schedule.isRefresh(b):
		return BurstInterval
	case a.withholds != nil && a.withholds(b.Addr):
		return withheldRetryInterval
	}
	return 0
}

// ensureSocket makes sure that an interface has working sockets. The map checked caches the result, so that each
// interface is checked only once per batch of packets. If the sockets had to be replaced, neighbours may have missed
// announcements. ensureSocket then schedules all bindings on the interface to be announced again, and returns true.
func (a *Announcer) ensureSocket(
	name string, now time.Time, checked map[string]error,
) (changed bool, err error) {
	err, known := checked[name]
	if known {
		return false, err
	}
	changed, err = a.transport.ensureSocket(name)
	checked[name] = err
	if changed {
		a.schedule.restartInterface(name, now)
	}
	return changed, err
}

// nextDueTime returns when the next packet or timeout is due, or the zero time.
func (a *Announcer) nextDueTime() time.Time {
	next := a.schedule.nextDueTime()
	for _, s := range a.probeSessions {
		if next.IsZero() || s.nextAt.Before(next) {
			next = s.nextAt
		}
	}
	return next
}

// reportError calls OnError when a binding starts to fail and when it works again.
func (a *Announcer) reportError(b model.Binding, err error) {
	if failed := err != nil; failed != a.failingBindings[b] {
		if failed {
			a.failingBindings[b] = true
		} else {
			delete(a.failingBindings, b)
		}
		a.onError(b, err)
	}
}
