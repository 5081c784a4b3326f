package scripts

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

// The timeouts of the sets in handover.nft. elementMargin is how long an element outlasts its handover.
const (
	unprovenTimeout, answerTimeout, orphanTimeout = 5 * time.Second, 2 * time.Second, 2 * time.Second
	elementMargin                                 = 20 * time.Second
)

// timedSet is a set of nftables with the time at which the kernel removes each element.
type timedSet[K comparable] map[K]time.Time

// noTimeout is the time of an element that has no timeout.
var noTimeout = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

func elementExpiry(deadline time.Time) time.Time {
	return cmp.Or(model.ShiftDeadline(deadline, elementMargin), noTimeout)
}

func (s timedSet[K]) deadline(key K) time.Time {
	if s[key].Equal(noTimeout) {
		return time.Time{}
	}
	return s[key].Add(-elementMargin)
}

func (s timedSet[K]) has(key K) bool { return time.Now().Before(s[key]) }

func (s timedSet[K]) list() []K {
	return slices.DeleteFunc(slices.Collect(maps.Keys(s)), func(key K) bool { return !s.has(key) })
}

// replace makes the set have the wanted elements. An element that stays keeps its timeout, unless it gains or loses one.
func (s timedSet[K]) replace(wanted timedSet[K]) {
	maps.DeleteFunc(s, func(key K, _ time.Time) bool { return wanted[key].IsZero() })
	for key, until := range wanted {
		if s[key].IsZero() || s[key].Equal(noTimeout) != until.Equal(noTimeout) {
			s[key] = until
		}
	}
}

type passingKey struct{ vip, to netip.Addr }

// handoverSets are the sets of handover.nft that have timeouts. The world's mu guards them.
type handoverSets struct {
	passing  timedSet[passingKey]
	kept     timedSet[netip.Addr]
	unproven timedSet[model.PassedClient]
	answered timedSet[uint32]
	orphans  timedSet[model.Connection]
}

func newHandoverSets() *handoverSets {
	return &handoverSets{timedSet[passingKey]{}, timedSet[netip.Addr]{}, timedSet[model.PassedClient]{}, timedSet[uint32]{}, timedSet[model.Connection]{}}
}

// follow applies a write of the table.
func (s *handoverSets) follow(written model.Handovers, wasDeleted bool) {
	if wasDeleted || written.IsEmpty() {
		*s = *newHandoverSets()
	}
	passing, kept := timedSet[passingKey]{}, timedSet[netip.Addr]{}
	for _, p := range written.Passing {
		if !p.Ending {
			passing[passingKey{p.VIP, p.To}] = elementExpiry(p.Until)
		}
	}
	for _, k := range written.Keeping {
		if !k.Ending {
			kept[k.VIP] = elementExpiry(k.Until)
		}
	}
	s.passing.replace(passing)
	s.kept.replace(kept)
}

// handoverKernel is a process's handover.Kernel. A frozen process stands still at its next reading.
type handoverKernel struct {
	kernel  *kernel
	process *process
}

func (h handoverKernel) whenRunning(do func()) {
	h.process.waitWhileFrozen()
	h.process.locked(func() {
		if !h.process.dead {
			do()
		}
	})
}

func (h handoverKernel) Handovers() (found model.Handovers, err error) {
	h.whenRunning(func() {
		written, sets := h.kernel.table.State().Handovers, h.kernel.handovers
		for _, p := range written.Passing {
			if key := (passingKey{p.VIP, p.To}); sets.passing.has(key) {
				found.Passing = append(found.Passing, model.Passing{VIP: p.VIP, To: p.To, Until: sets.passing.deadline(key), IsLast: p.IsLast})
			}
		}
		for _, k := range written.Keeping {
			if sets.kept.has(k.VIP) {
				found.Keeping = append(found.Keeping, model.Keeping{VIP: k.VIP, Via: k.Via, Slot: k.Slot, Until: sets.kept.deadline(k.VIP)})
			}
		}
	})
	return found, nil
}

func (h handoverKernel) UnprovenClients() (clients []model.PassedClient, err error) {
	h.whenRunning(func() { clients = model.Sorted(h.kernel.handovers.unproven.list(), model.PassedClient.Compare) })
	return clients, nil
}

func (h handoverKernel) Orphans() (orphans []model.Connection, err error) {
	h.whenRunning(func() { orphans = h.kernel.handovers.orphans.list() })
	return orphans, nil
}

func (h handoverKernel) AnsweredProbes() (numbers []uint32, err error) {
	h.whenRunning(func() { numbers = h.kernel.handovers.answered.list() })
	return numbers, nil
}

// Probe takes the path of a client's packet, and the LAN may lose it or its answer.
func (h handoverKernel) Probe(client model.PassedClient, to model.Predecessor, number uint32, lane int) error {
	n := h.process.node
	h.whenRunning(func() {
		h.process.countCost("probes of old holders")
		for range 2 { // the probe and its answer
			if n.loss > 0 && n.random.Float64() < n.loss {
				return
			}
		}
		s := segment{client: netip.AddrPortFrom(client.Addr, probePort+uint16(lane)), to: client.To, home: n.hostOf(client.Addr), probe: number}
		if entry, found := n.scheduleToOldHolder(s, to); found {
			n.kernel.connections.add(entry)
			n.sendToOldHolder(s, entry, clientTTL)
			n.kernel.connections.remove(func(e tableEntry) bool { return e.Client == s.client })
		}
	})
	return nil
}

func (h handoverKernel) Passed() (passed []model.Connection, err error) {
	h.whenRunning(func() {
		for _, e := range h.kernel.connections.entries {
			if e.Passed {
				passed = append(passed, e.Connection)
			}
		}
	})
	return passed, nil
}

// ProlongPassed only lists the VIPs, because entries have no timeout.
func (h handoverKernel) ProlongPassed(time.Duration) (map[netip.Addr]bool, error) {
	passed, err := h.Passed()
	return model.SetOf(model.Map(passed, func(c model.Connection) netip.Addr { return c.To.Addr() })), err
}

func (h handoverKernel) RecentlyPassed() ([]model.Connection, error) { return h.Passed() }

func (h handoverKernel) HasScheduler(name string) (bool, error) {
	return h.kernel.ipvs.HasScheduler(name)
}

func (h handoverKernel) OpenConnections(f model.Frontend) (map[netip.AddrPort]int, error) {
	h.process.waitWhileFrozen()
	return h.kernel.ipvs.OpenConnections(f)
}

// nodeSysctls are a process's sysctls, with the one that only the node's administrator sets.
type nodeSysctls struct {
	*sysctl.Fake
	node *node
}

func (s nodeSysctls) StrictConntrack() (strict bool) {
	s.node.locked(func() { strict = slices.Contains(s.node.strictConntrack, s.node.name) })
	return strict
}

// keepingOf returns the handovers that lead to the routes of a kernel.
func keepingOf(successors map[netip.Addr]int) (keeping []model.Keeping) {
	for via, slot := range successors {
		keeping = append(keeping, model.Keeping{Via: via, Slot: slot})
	}
	return keeping
}

// printHandovers prints all that the node's kernel has for handovers.
func (n *node) printHandovers(out *strings.Builder) {
	n.mu.Lock()
	defer n.mu.Unlock()
	k := n.kernel
	if k.table.HasPart("handover") {
		fmt.Fprintln(out, "has the rules")
	}
	for _, key := range k.handovers.passing.list() {
		fmt.Fprintln(out, "passes", key.vip, "to", key.to)
	}
	for _, p := range k.table.State().Handovers.Passing {
		for _, client := range p.Refused {
			fmt.Fprintln(out, "refuses", client.Addr)
		}
	}
	for _, vip := range k.handovers.kept.list() {
		fmt.Fprintln(out, "keeps", vip)
	}
	for via := range k.addresses.Successors() {
		fmt.Fprintln(out, "has a route through", via)
	}
	for _, server := range must(k.ipvs.VirtualServices()) {
		if server.Mark.IsHandover() {
			fmt.Fprintln(out, "has a service")
		}
	}
}

// printRemovedBackends prints the backends that IPVS has lost since the last time.
func (n *node) printRemovedBackends(out *strings.Builder) {
	for _, change := range n.kernel.ipvs.Writes() {
		if change.Op == ipvs.DeleteBackend {
			fmt.Fprintln(out, change.Frontend.Name(), "lost", change.Backend.Addr)
		}
	}
}
