// Package layer2 announces VIPs in Layer 2 mode: it tells the neighbours on a link which interface answers for a VIP.
// IPv4 uses gratuitous ARP (GARP), IPv6 uses the unsolicited neighbor advertisements of NDP. The package also detects
// address conflicts. It sends ARP or NDP probes before the VIP is bound (Probe), probes again with every refresh, and
// listens all the time (Config.Seen).
//
// The package owns the packet sockets for sending and listening. It never touches addresses,
// neighbour tables or sysctls. The kernel answers requests for a bound address.
//
// Nothing confirms that a neighbour received an announcement, so announcements are repeated. The package does not
// decide who may announce: it calls Config.Allowed before every single packet, because the permit to announce can
// lapse at any moment. It does not judge address claims either: only the caller knows whether another host belongs to
// the cluster.
package layer2

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// The schedule of a VIP's announcements. The first announcement is sent at once. Linux neighbours
// ignore updates that follow within 1 s (neigh/default/locktime), so a neighbour may have just
// learnt the old holder. The next announcements therefore follow every 1.1 s, as in MetalLB (see
// its issue 172). After five announcements a slow refresh repairs omissions, for example when a
// switch restarted.
const (
	burstCount = 5
	// BurstInterval also times the tickles of a handover.
	BurstInterval   = 1100 * time.Millisecond
	refreshInterval = 30 * time.Second
)

// Config holds the callbacks of an Announcer.
type Config struct {
	// Allowed reports whether this node may announce the address now. The Announcer calls it
	// immediately before every packet. If the answer is no, the Announcer sends nothing and
	// retries later. Allowed must not block or call the Announcer. Any goroutine may call it.
	Allowed func(netip.Addr) bool
	// OnError is called when announcing a binding starts to fail, and with a nil error when
	// announcing works again. OnError must not call the Announcer. Optional.
	OnError func(model.Binding, error)
	// Seen is called when another host uses or probes an address of this Announcer. The goroutine
	// of Run calls Seen at most twice a second per host and address. Seen must not block. Optional.
	Seen func(model.AddressClaim)
	// Holder returns the MAC address of the other node that should have an address, or "". certain says that Search need
	// not ask any other host. Optional.
	Holder func(model.Binding) (mac string, certain bool)
	// Ignores reports whether the packets of a host count for nothing. It must not block. Optional.
	Ignores func(mac string) bool
	// IsForeign reports whether a host is no node of the cluster. It must not block. Without it all hosts are foreign.
	IsForeign func(mac string) bool
	// AnswersProbes makes the Announcer answer ARP probes for its addresses. The kernel does so for its own addresses and
	// for proxy NDP, but not for proxy ARP, which an isolated datapath uses (net/ipv4/arp.c, arp_process).
	AnswersProbes bool
	// FastSearch reports whether a Search takes half the time. The packets stay the same. Optional.
	FastSearch func() bool

	link link // nil: the kernel's network interfaces
}

// Announcer announces a set of VIPs. The goroutine of Run sends for all of them; each listening
// socket has a goroutine of its own.
type Announcer struct {
	allowed   func(netip.Addr) bool
	onError   func(model.Binding, error)
	seen      func(model.AddressClaim)
	holder    func(model.Binding) (string, bool)
	ignores   func(string) bool
	isForeign func(string) bool
	answers   bool
	fast      func() bool
	monitor   *monitor
	reported  map[claimKey]time.Time // last call of Seen; used only by the goroutine of Run
	wake      chan struct{}          // buffered: wakes Run

	mu       sync.Mutex // held while a packet is sent, so that none is in flight after Set
	link     link
	schedule schedule
	failing  map[model.Binding]bool
	sessions []*probeSession
}

// New returns an Announcer that announces nothing yet. Sockets are opened when Run first sends.
func New(cfg Config) *Announcer {
	a := &Announcer{
		allowed: cfg.Allowed, onError: cfg.OnError, seen: cfg.Seen, link: cfg.link,
		holder: cfg.Holder, ignores: cfg.Ignores, isForeign: cfg.IsForeign, answers: cfg.AnswersProbes,
		fast:     cfg.FastSearch,
		reported: map[claimKey]time.Time{},
		wake:     make(chan struct{}, 1), schedule: newSchedule(),
		failing: map[model.Binding]bool{},
	}
	a.monitor = newMonitor(a.wakeUp)
	if a.link == nil {
		a.link = newPacketLink(a.monitor)
	}
	if a.onError == nil {
		a.onError = func(model.Binding, error) {}
	}
	if a.seen == nil {
		a.seen = func(model.AddressClaim) {}
	}
	if a.isForeign == nil {
		a.isForeign = func(string) bool { return true }
	}
	if a.holder == nil {
		a.holder = noHolder
	}
	if a.ignores == nil {
		a.ignores = func(string) bool { return false }
	}
	return a
}

// Set replaces the announced bindings. New bindings are announced at once. When Set returns, no
// more packets are sent for bindings that were removed.
func (a *Announcer) Set(bindings []model.Binding) {
	a.mu.Lock()
	defer a.mu.Unlock()
	removed, added := a.schedule.set(bindings)
	for _, b := range removed {
		delete(a.failing, b)
	}
	a.monitor.unwatch(removed)
	a.monitor.watch(added)
	if len(added) > 0 {
		a.wakeUp()
	}
}

// defendInterval is the minimum time between two defences of an address (RFC 5227, section 1.1,
// DEFEND_INTERVAL).
const defendInterval = 10 * time.Second

// Defend announces a binding once, immediately, because another host claims its address. Nothing
// happens if the binding is not announced, or was defended less than 10 s ago: two defending hosts
// must not flood the LAN. Defence continues for as long as the binding is announced. RFC 5227,
// section 2.4 (c), allows this for hosts with a well-known address. The regular schedule is not
// affected.
func (a *Announcer) Defend(b model.Binding) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.schedule.defend(b, time.Now()) {
		a.wakeUp()
	}
}

// Repeat restarts the announcement burst of a binding. Call it when another node of the cluster
// still answers for the VIP or has just released it, because neighbours may have learnt the wrong
// MAC address. Nothing happens if the binding is not announced.
func (a *Announcer) Repeat(b model.Binding) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.schedule.repeat(b, time.Now()) {
		a.wakeUp()
	}
}

// Ask probes once for addresses that were just released, without waiting for answers. A neighbour whose requests this node
// answered until the release may not send a new request for half a minute. The new holder hears the probe, learns
// about the release, and announces the address again: see Repeat.
func (a *Announcer) Ask(gone []model.Binding) {
	if len(gone) == 0 {
		return
	}
	once := newProbeSession(gone, noHolder)
	once.round = probeCount - 1
	a.start(once)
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
		started := time.Now()
		a.processClaims()
		if next, scheduled := a.sendDue(ctx); scheduled {
			timer.Reset(time.Until(next))
		}
		time.Sleep(min(pauseFactor*time.Since(started), maxPause))
	}
}

// After each batch Run pauses for pauseFactor times the time of the batch, and for maxPause at most. Each batch reads
// all interfaces of the node. While hundreds of VIPs move, each packet of the other holder would otherwise cause a
// batch. Repetitions and probes end a batch after maxBatchTime. On a busy node they would never end, and would keep
// the speaker from address claims and from its heartbeat.
const (
	maxBatchTime = 5 * time.Millisecond
	pauseFactor  = 20
	maxPause     = 10 * time.Millisecond
)

func (a *Announcer) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.link.close()
	for _, s := range a.sessions {
		s.finish(errStopped)
	}
	a.sessions = nil
}

// sendDue sends a batch of due packets and returns the time of the next one, or false if nothing is
// scheduled. Every interface's socket is checked once per call.
func (a *Announcer) sendDue(ctx context.Context) (next time.Time, scheduled bool) {
	checked := map[string]error{}
	for until := time.Now().Add(maxBatchTime); ctx.Err() == nil; {
		if next, more := a.sendOne(checked, until); !more {
			return next, !next.IsZero()
		}
	}
	return time.Time{}, false
}

// sendOne announces the first due binding, or else sends the next due probe. After until it sends
// only first announcements. If it sent nothing, it returns false and the time of the next packet (zero
// if there is none).
func (a *Announcer) sendOne(checked map[string]error, until time.Time) (next time.Time, more bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if now.After(until) && !a.schedule.next().Equal(dueFirst) {
		return a.nextTime(), false
	}
	b, ok := a.schedule.due(now)
	if !ok {
		if a.sendProbe(now, checked) {
			return time.Time{}, true
		}
		return a.nextTime(), false
	}
	changed, err := a.ensureSocket(b.Interface, now, checked)
	if changed {
		return time.Time{}, true // all bindings of this interface have become due
	}
	sent := false
	if err == nil {
		sent, err = a.link.send(b, a.schedule.formOf(b), a.allowed)
	}
	if !sent {
		a.schedule.retryLater(b, now)
	} else if a.schedule.markSent(b, now) {
		// A host that uses the address silently answers only a probe.
		err = errors.Join(err, a.link.ask(question{Binding: b}))
	}
	a.reportError(b, err)
	return time.Time{}, true
}

// ensureSocket checks the sockets of an interface, once per batch of packets. If it had to open
// new sockets, it reports a change and restarts the bursts of all bindings on the interface.
func (a *Announcer) ensureSocket(
	name string, now time.Time, checked map[string]error,
) (changed bool, err error) {
	err, known := checked[name]
	if known {
		return false, err
	}
	changed, err = a.link.ensureSocket(name)
	checked[name] = err
	if changed {
		a.schedule.restart(name, now)
	}
	return changed, err
}

// nextTime returns when the next packet or timeout is due, or the zero time.
func (a *Announcer) nextTime() time.Time {
	next := a.schedule.next()
	for _, s := range a.sessions {
		if next.IsZero() || s.nextAt.Before(next) {
			next = s.nextAt
		}
	}
	return next
}

// reportError calls OnError when a binding starts to fail and when it works again.
func (a *Announcer) reportError(b model.Binding, err error) {
	if failed := err != nil; failed != a.failing[b] {
		if failed {
			a.failing[b] = true
		} else {
			delete(a.failing, b)
		}
		a.onError(b, err)
	}
}
