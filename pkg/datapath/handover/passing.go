package handover

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// resetFor is how long the new holder goes on resetting the connections of an ended handover. It outlasts the tickles.
const resetFor = 8 * time.Second

// Cause is why the connections of a handover were reset. It completes a sentence that names the old holder last.
type Cause string

// The causes.
const (
	PeriodEnded Cause = "five minutes have passed since the move"
	NoAnswer    Cause = "packets did not reach that node and return"
	NotKept     Cause = "that node no longer serves them"
	NoSpeaker   Cause = "the speaker of that node is not responding"
	NoBackend   Cause = "that node cannot reach their backends"
	// noReturn is the usual end of a failover, so it is not reported.
	noReturn Cause = "that node has failed"
)

// passing is the handover of a VIP from one old holder, on the new holder.
type passing struct {
	model.Passing
	node      string
	startedAt time.Time
	wasLoaded bool
	// isFailover is true if the old holder has failed. returnBy is its deadline to return, or zero once it has returned.
	isFailover bool
	returnBy   time.Time
	// isRevoked is true while the old holder is marked as failed, and has reported no connections since.
	isRevoked bool
	// isConfirmed is true once the old holder has reported open connections.
	isConfirmed bool
	doubt       doubt
	// isListed is true while the old holder reports open connections. mustPrompt is set when that ends. The clients that
	// this node still knows then need a tickle, because the old holder has lost their connections.
	isListed, mustPrompt bool
	// isPaused is true while the VIP is on its way back to the old holder, or is lost. The connections do not end then.
	isPaused bool
	// hasReturned is true once the old holder has had the VIP again. Later holders then pass its connections to it directly.
	hasReturned bool
	// cause is set when the handover must end. Ending follows once its clients are listed.
	cause       Cause
	endedAt     time.Time
	resetCount  int
	hasPrompted bool
	clients
}

func (p *passing) isRunning() bool { return p.cause == "" }

// lastPassing returns the handover that gets the unknown connections of a VIP, or nil.
func (t *Tracker) lastPassing(vip netip.Addr) (last *passing) {
	for _, p := range t.passing[vip] {
		if last == nil || last.Ending || !p.Ending {
			last = p
		}
	}
	return last
}

func (t *Tracker) passesOpenConnections(vip netip.Addr) bool {
	return slices.ContainsFunc(t.passing[vip], func(p *passing) bool { return p.isRunning() && p.isConfirmed && !p.isPaused })
}

// isReported reports whether the heartbeat lists the handover. After a failover the old holder waits for that.
func (p *passing) isReported() bool {
	mayHaveConnections := p.isConfirmed || (p.isFailover && !p.awaitsReturn())
	return p.isRunning() && !p.isPaused && mayHaveConnections
}

func (t *Tracker) startPassing(view View, vip netip.Addr, now time.Time) {
	from := view.From[vip]
	for other := range t.predecessors {
		if other != from && other.Is4() == from.Is4() && (model.Predecessor{Addr: other}).Mark() == (model.Predecessor{Addr: from}).Mark() {
			return // the IPVS service belongs to another node, so the connections are reset
		}
	}
	next := &passing{Passing: model.Passing{VIP: vip, To: from, Until: now.Add(model.HandoverPeriod)}, startedAt: now}
	if view.FailedOver[vip] {
		deadline, isTooLate := t.ReturnDeadline(view.Peer(from), now)
		if isTooLate {
			return
		}
		next.isFailover = true
		next.returnBy = deadline
	}

	others := slices.DeleteFunc(t.passing[vip], func(p *passing) bool {
		if p.To == from && !p.Ending {
			next.Until = p.Until // the kernel has this deadline
		}
		return p.To == from
	})
	t.passing[vip] = append(others, next)
	t.mustListClients = t.mustListClients || t.predecessors[from][vip]
	t.addPredecessor(from, vip)
}

func (t *Tracker) addPredecessor(addr, vip netip.Addr) {
	if t.predecessors[addr] == nil {
		t.predecessors[addr] = map[netip.Addr]bool{}
	}
	t.predecessors[addr][vip] = true
}

func (t *Tracker) updatePassing(view View, now time.Time) {
	for vip := range view.From {
		if len(view.VIPs.Find(vip).HandoverPorts()) > 0 {
			t.startPassing(view, vip, now)
		}
	}
	t.removePassing(func(p *passing) bool {
		isBound, kept := model.Binds(view.Bindings, p.VIP), t.keeping[p.VIP]
		p.Ports = view.VIPs.Find(p.VIP).HandoverPorts()
		p.follow(view.Peer(p.To), view.LacksAPI, now)
		isBypassed := !isBound && (kept == nil || kept.Via == p.To)
		hasReturned := !isBound && p.node != "" && view.Holder(p.VIP) == p.node // perhaps by way of other nodes
		p.hasReturned = p.hasReturned || hasReturned
		isMovingBack := kept != nil && kept.Via == p.To
		p.isPaused = isBypassed || hasReturned || isMovingBack
		// A standby may give the VIP back to a holder that it does not reach. The clients then still send to this node.
		if p.isPaused && p.isFailover && isBound {
			p.isPaused = t.config.ReachesHolder(p.VIP)
		}
		// A restarted speaker may not know yet that it holds the VIP.
		isStarting := p.wasLoaded && now.Sub(p.startedAt) < reportWithin
		return isBypassed && !isStarting
	})
}

// follow takes note of the old holder's heartbeat.
func (p *passing) follow(old Peer, lacksAPI bool, now time.Time) {
	p.node = cmp.Or(old.Node, p.node)
	_, isListed := old.Report.KeepsUntil(p.VIP)
	isReported := old.Alive && (isListed || old.Report.Truncated)
	p.isConfirmed = p.isConfirmed || isReported
	p.isRevoked = old.Failed && p.isFailover && !p.isConfirmed
	if old.Alive {
		p.mustPrompt = p.mustPrompt || (p.isListed && !isReported)
		p.isListed = isReported
	}
	// A node's kernel needs no speaker to finish its connections. findEnded limits how long the speaker may be away.
	p.doubt.update(now, isReported || lacksAPI || !old.Alive, old.Alive)
	hasLeft := !old.OnLink && !p.isFailover // it has lost its carrier, or its speaker is stopping
	if hasLeft && !p.isConfirmed && p.isRunning() {
		p.cause = NotKept
	}
}

// removePassing removes the handovers that match, and the old holders that no handover needs.
func (t *Tracker) removePassing(matches func(*passing) bool) (removed bool) {
	needed := map[netip.Addr]bool{}
	for vip, all := range t.passing {
		left := slices.DeleteFunc(all, matches)
		removed = removed || len(left) < len(all)
		t.passing[vip] = left
		for _, p := range left {
			needed[p.To] = true
		}
	}
	maps.DeleteFunc(t.passing, func(_ netip.Addr, all []*passing) bool { return len(all) == 0 })
	maps.DeleteFunc(t.predecessors, func(addr netip.Addr, _ map[netip.Addr]bool) bool { return !needed[addr] })
	return removed
}

// checkPassing probes the paths and ends handovers. It reports whether the state has changed.
func (t *Tracker) checkPassing(ctx context.Context) (changed bool) {
	t.mu.Lock()
	isIdle := len(t.passing) == 0
	t.mu.Unlock()
	if isIdle {
		return false
	}
	if t.checkReturns(ctx) {
		t.config.Notify() // at once, because a large conntrack table takes seconds to read
	}
	t.probe(ctx)
	var connections []model.Connection
	if t.findEnded(time.Now()) {
		// The clients are listed before the kernel resets them, because conntrack then forgets their connections.
		var err error
		if connections, err = t.config.Kernel.Passed(); err != nil {
			klog.FromContext(ctx).Error(err, "Cannot list the connections that this node passes to the previous holders of VIPs, so idle clients may hang")
		}
		changed = true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if changed {
		t.resetClients(connections, now)
	}
	removed := t.removePassing(func(p *passing) bool {
		hadNoClients := !p.hasPrompted && len(p.checks) == 0
		return p.Ending && (now.Sub(p.endedAt) >= resetFor || hadNoClients)
	})
	return removed || changed
}

// findEnded finds the handovers that must end, and reports whether there are connections to reset.
func (t *Tracker) findEnded(now time.Time) (found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	isAbsent := model.Memoize(func(node string) bool { return !t.config.HeardWithin(node, absentFor) })
	for _, all := range t.passing {
		for _, p := range all {
			switch {
			case !p.isRunning():
			case !now.Before(p.Until):
				p.cause = PeriodEnded
			case p.isPaused:
			case p.isBroken(now.Sub(p.startedAt)):
				p.cause = NoAnswer
			case p.doubt.isTooLong(now):
				p.cause = NotKept
			case now.Sub(p.startedAt) >= absentFor && isAbsent(p.node):
				p.cause = NoSpeaker
			}
			hasClientsToPrompt := !p.isRunning() || len(p.failed) > 0 || p.mustPrompt
			found = found || (!p.Ending && hasClientsToPrompt)
		}
	}
	return found
}

// resetClients lets the kernel reset the connections of ended handovers and of refused clients, and queues their tickles.
func (t *Tracker) resetClients(connections []model.Connection, now time.Time) {
	byVIP := model.IndexBy(connections, func(c model.Connection) netip.Addr { return c.To.Addr() })
	for vip, all := range t.passing {
		for _, p := range all {
			if p.Ending {
				continue
			}
			t.queuePrompts(p, byVIP[vip])
			p.Refused, p.failed = model.Sorted(slices.Concat(p.Refused, p.failed), model.PassedClient.Compare), nil
			if p.isRunning() {
				continue
			}
			p.Ending, p.endedAt, p.Refused = true, now, nil
			isExpected := p.isPaused || p.hasReturned
			if p.resetCount > 0 && !isExpected {
				t.config.Ended(Reset{VIP: vip, OldHolder: cmp.Or(p.node, p.To.String()), Cause: p.cause, Connections: p.resetCount})
			}
		}
	}
}

// queuePrompts queues the tickles for the connections that this node or the old holder is about to reset.
func (t *Tracker) queuePrompts(p *passing, connections []model.Connection) {
	failed := model.SetOf(p.failed)
	for _, c := range connections {
		isReset := failed[clientOf(c)] || !p.isRunning() && t.mayPass(p, clientOf(c))
		if isReset || p.mustPrompt && t.mayPass(p, clientOf(c)) {
			t.duePrompts, p.hasPrompted = append(t.duePrompts, c), true
		}
		// After the VIP has moved on, the new holder may have a connection itself, so that it never arrives here.
		if isReset && (c.Kept || t.keeping[p.VIP] == nil) {
			p.resetCount++
		}
	}
	p.mustPrompt = false
}

// mayPass reports whether the connections of a client may go to the old holder of p. Conntrack does not say to which of a
// VIP's old holders they go.
func (t *Tracker) mayPass(p *passing, client model.PassedClient) bool {
	return p.checks[client] != nil || !slices.ContainsFunc(t.passing[p.VIP], func(other *passing) bool { return other.checks[client] != nil })
}

func clientOf(c model.Connection) model.PassedClient {
	return model.PassedClient{Addr: c.Client.Addr(), To: c.To}
}
