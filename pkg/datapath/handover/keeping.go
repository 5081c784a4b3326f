package handover

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// keepLonger is how much later than the new holder the old holder ends a handover. The new holder resets the clients.
	keepLonger = 10 * time.Second
	// countEvery is how often the old holder counts the open connections of a VIP. countsPerTick spreads that over time,
	// so that it does not slow the move of many VIPs.
	countEvery, countsPerTick = time.Second, 100
	// closeWithin is how long the old holder stays after the last open connection. IPVS no longer counts a connection
	// after the backend's FIN, but the last data may still need a retransmission.
	closeWithin = 5 * time.Second
	// remindAfter is when, after the VIP has left, the old holder tickles the clients from which it has got no packet. By then
	// the new holder has either proven their path, or resets them.
	remindAfter = (maxMisses + 2) * tickEvery
	// listWithin is how long the connections of an ended handover stay in the kernel, so that their clients can be listed.
	listWithin = 2 * time.Second
	// vacantFor is how long a kept VIP may have no holder. A shorter time would reset connections while the VIP returns to
	// this node. A longer one may outlast a reboot of the new holder, which then drops this node's tickles.
	vacantFor = 2 * time.Second
	// rejoinWithin is how long a handover without a deadline waits for a new holder that has failed, and may only have paused too.
	// With a longer time, idle clients wait longer for their reset.
	rejoinWithin = 3 * time.Second
)

// keepingPhase is the phase of a handover on the old holder. doc.go has the transitions.
type keepingPhase int

const (
	// unconfirmed means that this node has failed, and does not know whether it has returned in time.
	unconfirmed keepingPhase = iota
	// confirmed means that the new holder passes the connections on.
	confirmed
	// ending means that the kernel accepts no more passed packets.
	ending
)

// keeping is the handover of a VIP on its old holder.
type keeping struct {
	model.Keeping
	phase   keepingPhase
	endedAt time.Time

	// These fields are from the last View. ports stay the same if one of them changes its forwarding mode.
	planned   *model.VIP
	ports     []keptPort
	isBound   bool
	unboundAt time.Time
	// vacantSince is zero while some node holds the VIP.
	vacantSince time.Time
	// failedSince is zero unless the new holder has failed.
	failedSince time.Time
	// isStranded is true if the VIP has moved on to a holder that starts no handover.
	isStranded bool
	doubt      doubt

	// used has the backends with open connections at the last count, and unreachable has those that this node has given up.
	used        []usedBackend
	unreachable map[model.PortBackend]bool
	// isOpen is true if the last count, at countedAt, has found open connections. openAt is when a count last did.
	isOpen            bool
	countedAt, openAt time.Time
	// isCutOff is true if this node did not reach the new holder at the last count.
	isCutOff bool
	// remindAt is zero before the VIP is unbound, and after the reminder.
	remindAt time.Time
}

// notPassedOn is a cause for the end of a handover on the old holder.
const notPassedOn = "the new holder does not pass them on"

// newKeeping returns a handover in the phase that its kernel state has.
func newKeeping(state model.Keeping) *keeping {
	k := &keeping{Keeping: state}
	if !state.Unconfirmed {
		k.enter(confirmed, time.Time{})
	}
	if state.Ending {
		k.enter(ending, time.Time{})
	}
	return k
}

// enter changes the phase, which never goes back.
func (k *keeping) enter(next keepingPhase, now time.Time) {
	if next <= k.phase {
		return
	}
	k.phase = next
	if next == confirmed {
		k.Unconfirmed = false
	} else {
		k.Ending, k.endedAt = true, now
	}
}

// startPeriod gives the handover a deadline, unless it has one.
func (k *keeping) startPeriod(now time.Time) {
	if k.Until.IsZero() {
		k.Until = now.Add(model.HandoverPeriod + keepLonger)
	}
}

// follow takes note of where the VIP is, and of the new holder's heartbeat.
func (k *keeping) follow(view View, now time.Time) {
	if view.IsCordoned {
		k.startPeriod(now)
	}
	if k.ports == nil {
		k.ports = portsOf(k.planned)
	}
	if !k.isBound && k.unboundAt.IsZero() {
		k.unboundAt, k.remindAt = now, now.Add(remindAfter)
	}
	if k.isBound || view.Holder(k.VIP) != "" {
		k.vacantSince = time.Time{}
	} else if k.vacantSince.IsZero() {
		k.vacantSince = now
	}

	successor := view.Peer(k.Via)
	// A node that has been cut off takes its peers for failed, until they answer again.
	if successor.Failed && (k.phase != unconfirmed || !k.isBound) {
		k.failedSince = cmp.Or(k.failedSince, now)
	} else {
		k.failedSince = time.Time{}
	}
	// If the VIP moves on after a port has changed its forwarding mode, its next holder starts no handover.
	needsPassing := k.isOpen && !k.isBound
	k.isStranded = needsPassing && k.hasLostPorts() && !slices.Contains([]string{"", successor.Node}, view.Holder(k.VIP))

	isReported := successor.Alive && (model.Has(successor.Report.Passing, k.VIP) || successor.Report.Truncated)
	if isReported {
		k.enter(confirmed, now)
	}
	k.doubt.update(now, isReported || view.LacksAPI || k.isBound, successor.Alive)
}

// isFinished reports whether the handover can be removed. New connections may arrive as long as the VIP is bound.
func (k *keeping) isFinished(now time.Time) bool {
	if k.phase == ending {
		return now.Sub(k.endedAt) >= listWithin
	}
	isCountFinal := !k.unboundAt.IsZero() && !k.countedAt.Before(k.unboundAt)
	return isCountFinal && !k.isOpen && now.Sub(k.openAt) >= closeWithin
}

func (k *keeping) hasLostPorts() bool { return len(k.planned.HandoverPorts()) < len(k.ports) }

// whyItEnds returns why the handover must end although connections may be open, or "".
func (k *keeping) whyItEnds(now time.Time) string {
	switch {
	case isOver(k.Until, now):
		return "the period has ended"
	case !k.failedSince.IsZero() && (!k.Until.IsZero() || now.Sub(k.failedSince) >= rejoinWithin):
		return "the new holder has failed"
	case k.isStranded:
		return notPassedOn
	case !k.vacantSince.IsZero() && now.Sub(k.vacantSince) >= vacantFor:
		return "no node holds the VIP"
	case k.doubt.isTooLong(now):
		return notPassedOn
	}
	return ""
}

// keptPort is a port, or the first port of a range, with the IPVS service that has its connections.
type keptPort struct {
	service model.Frontend
	number  uint16
}

func (t *Tracker) updateKeeping(view View, now time.Time) {
	slots := t.successorSlots()
	for _, move := range view.Departures {
		if len(view.VIPs.Find(move.VIP).HandoverPorts()) == 0 {
			continue
		}
		slot, found := slots.of(move.Peer)
		switch kept := t.keeping[move.VIP]; {
		case !found:
		case kept == nil:
			kept = newKeeping(model.Keeping{VIP: move.VIP, Via: move.Peer, Slot: slot, Unconfirmed: move.IsFailover})
			t.keeping[move.VIP] = kept
			if !move.IsFailover {
				kept.startPeriod(now)
			}
		case !move.IsFailover: // the end of every transfer looks like a failover
			kept.Via, kept.Slot = move.Peer, slot
		}
	}

	for vip, kept := range t.keeping {
		kept.planned, kept.isBound = view.VIPs.Find(vip), model.Binds(view.Bindings, vip)
		if hasReturned := kept.isBound && !view.Leaving[vip]; hasReturned || kept.planned == nil {
			delete(t.keeping, vip)
			continue
		}
		kept.follow(view, now)
	}
}

// slots maps the addresses of new holders to their slots.
type slots map[netip.Addr]int

func (t *Tracker) successorSlots() slots {
	used := slots{}
	for _, kept := range t.keeping {
		used[kept.Via] = kept.Slot
	}
	return used
}

// of returns the slot of a new holder, and assigns a free one if it has none.
func (s slots) of(successor netip.Addr) (slot int, found bool) {
	if slot, found := s[successor]; found {
		return slot, true
	}
	taken := map[int]bool{}
	for addr, slot := range s {
		taken[slot] = taken[slot] || addr.Is4() == successor.Is4()
	}
	for slot := range model.SuccessorSlots {
		if !taken[slot] {
			s[successor] = slot
			return slot, true
		}
	}
	return 0, false
}

// checkKeeping counts connections and ends handovers. It reports whether the state or the report has changed.
func (t *Tracker) checkKeeping(ctx context.Context) (changed bool) {
	now := time.Now()
	open, reachesHolder := map[*keeping]bool{}, map[*keeping]bool{}
	used := map[*keeping][]usedBackend{}
	for kept, ports := range t.dueForCount(now) {
		backends, err := t.usedBackends(ports)
		used[kept] = backends
		open[kept] = len(backends) > 0 || err != nil // connections that cannot be counted may be open
		reachesHolder[kept] = t.config.ReachesHolder(kept.VIP)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	var lost, reminded model.VIPs
	for kept, isOpen := range open {
		isOpen = isOpen || t.passesOpenConnections(kept.VIP)
		changed = changed || isOpen != kept.isOpen
		kept.isOpen, kept.countedAt, kept.used = isOpen, now, used[kept]
		if isOpen {
			kept.openAt = now
		}
		// The new holder resets the connections if the link fails, but the same failure may lose its tickles.
		wasCutOff := kept.isCutOff
		kept.isCutOff = isOpen && !kept.isBound && !reachesHolder[kept]
		if kept.isCutOff && !wasCutOff && kept.phase != ending {
			lost = append(lost, kept.planned)
		}
	}

	for vip, kept := range t.keeping {
		switch cause := kept.whyItEnds(now); {
		case kept.isFinished(now):
			delete(t.keeping, vip)
			changed = true
		case kept.phase == ending:
		case cause != "":
			kept.enter(ending, now)
			changed = true
			if kept.Unconfirmed && kept.doubt.isTooLong(now) {
				continue // this node has returned too late, and its tickles have already caused the resets
			}
			klog.FromContext(ctx).Info("No longer serving the connections from before a move", "vip", vip, "cause", cause)
			lost = append(lost, kept.planned)
		case kept.phase == confirmed && !kept.remindAt.IsZero() && !now.Before(kept.remindAt):
			kept.remindAt = time.Time{}
			reminded = append(reminded, kept.planned)
		}
	}

	t.config.Remind(reminded...)
	t.config.Lost(lost...)
	return changed
}

// Interrupted tickles the clients of all kept VIPs, after this node has lacked its nftables table for a moment. It may then
// have answered the backends with resets, of which their clients know nothing.
func (t *Tracker) Interrupted() {
	t.mu.Lock()
	defer t.mu.Unlock()
	var vips model.VIPs
	for _, kept := range t.keeping {
		if kept.planned != nil && !kept.isBound {
			vips = append(vips, kept.planned)
		}
	}
	t.config.Lost(vips...)
}

func (t *Tracker) dueForCount(now time.Time) map[*keeping][]keptPort {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := map[*keeping][]keptPort{}
	// A VIP that was never counted goes first, because the new holder waits for the report.
	for _, isNew := range []bool{true, false} {
		for _, kept := range t.keeping {
			if kept.planned == nil || kept.countedAt.IsZero() != isNew {
				continue
			}
			isDue := now.Sub(kept.countedAt) >= countEvery || kept.countedAt.Before(kept.unboundAt)
			if isDue && len(due) < countsPerTick {
				due[kept] = kept.ports
			}
		}
	}
	return due
}

// portsOf returns the ports whose connections an old holder finishes.
func portsOf(vip *model.VIP) (kept []keptPort) {
	for _, ports := range vip.HandoverPorts() {
		service := ports.Frontend
		if marked, isRange := vip.MarkedService(ports.Leader, model.Mark.IsRange); isRange {
			service = marked.Frontend
		}
		kept = append(kept, keptPort{service: service, number: ports.Port})
	}
	return kept
}

// usedBackends returns the backends that have open connections of some ports.
func (t *Tracker) usedBackends(ports []keptPort) (used []usedBackend, _ error) {
	for _, port := range ports {
		counts, err := t.config.Kernel.OpenConnections(port.service)
		if err != nil {
			return used, err
		}
		for backend, count := range counts {
			if count > 0 {
				used = append(used, usedBackend{
					PortBackend: model.PortBackend{Frontend: port.service, Backend: backend},
					checkAt:     netip.AddrPortFrom(backend.Addr(), cmp.Or(backend.Port(), port.number)), connections: count,
				})
			}
		}
	}
	return used, nil
}
