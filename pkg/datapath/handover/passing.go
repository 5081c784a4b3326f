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
	PeriodEnded Cause = "five minutes have passed since the move or the cordon"
	NoAnswer    Cause = "packets did not reach that node and return"
	Lossy       Cause = "too many packets were lost on their way through that node"
	NotKept     Cause = "that node no longer serves them"
	NoSpeaker   Cause = "the speaker of that node is not responding"
	NoBackend   Cause = "that node cannot reach their backends"
	// noReturn is the usual end of a failover, so it is not reported.
	noReturn Cause = "that node has failed"
)

// passingPhase is the phase of a handover on the new holder. doc.go has the transitions.
type passingPhase int

const (
	// waiting means that the old holder has failed, and may still return.
	waiting passingPhase = iota
	// serving means that the old holder serves the passed packets, as far as this node knows.
	serving
	// bypassed means that the clients send to another node, so this node cannot judge their connections.
	bypassed
	// listing means that the handover must end, and the kernel passes packets only until their clients are listed.
	listing
	// resetting means that the kernel resets the connections.
	resetting
)

// origin is how a handover began on the new holder.
type origin int

const (
	afterTransfer origin = iota
	afterFailover
	afterRestart
)

// report is what the old holder's heartbeat says about the open connections of a VIP.
type report int

const (
	neverListed report = iota
	// revoked is neverListed while the old holder is marked as failed.
	revoked
	listed
	noLongerListed
)

// passing is the handover of a VIP from one old holder, on the new holder.
type passing struct {
	model.Passing
	phase passingPhase
	// wanted is serving or bypassed, by the last View. The phase follows it unless the handover is waiting or has ended.
	wanted             passingPhase
	startedAt, endedAt time.Time
	origin             origin
	absence            Absence

	node   string
	report report
	doubt  doubt

	// hasReturned is true once the old holder has had the VIP again. Later holders then pass its connections to it directly.
	hasReturned bool
	// cause is why the handover has ended.
	cause      Cause
	resetCount int
	// mustPrompt is true if the old holder has lost its connections, so that the clients that this node knows need a tickle.
	mustPrompt, hasPrompted bool
	clients
}

// loadedPassing continues a handover of the previous speaker.
func loadedPassing(found model.Passing, now time.Time) *passing {
	p := &passing{Passing: found, phase: serving, wanted: serving, startedAt: now, origin: afterRestart, report: noLongerListed}
	if found.Ending {
		p.enter(resetting, "", time.Time{})
	}
	return p
}

// enter changes the phase. An ended handover never runs again, and keeps its first cause.
func (p *passing) enter(next passingPhase, cause Cause, now time.Time) {
	if !p.isRunning() && next <= p.phase {
		return
	}
	p.cause = cmp.Or(p.cause, cause)
	if next == resetting {
		p.Ending, p.endedAt, p.Refused = true, now, nil
	}
	p.phase = next
}

func (p *passing) isRunning() bool { return p.phase < listing }

// isConfirmed reports whether the old holder has ever reported open connections.
func (p *passing) isConfirmed() bool { return p.report == listed || p.report == noLongerListed }

// isReported reports whether the heartbeat lists the handover. After a failover the old holder waits for that.
func (p *passing) isReported() bool {
	mayHaveConnections := p.isConfirmed() || (p.origin == afterFailover && p.phase != waiting)
	return p.isRunning() && p.wanted == serving && mayHaveConnections
}

// follow takes note of the old holder's heartbeat.
func (p *passing) follow(old Peer, lacksAPI bool, now time.Time) {
	p.node = cmp.Or(old.Node, p.node)
	_, isListed := old.Report.KeepsUntil(p.VIP)
	isReported := old.Alive && (isListed || old.Report.MayOmit(p.VIP))
	if isReported && old.Report.HasDeadline(p.VIP) {
		p.startPeriod(now)
	}

	switch {
	case isReported:
		p.report = listed
	case p.report == listed && old.Alive:
		p.report, p.mustPrompt = noLongerListed, true
	case p.isConfirmed():
	case old.Failed && p.origin == afterFailover:
		p.report = revoked
	default:
		p.report = neverListed
	}

	// A node's kernel needs no speaker to finish its connections. whyItEnds limits how long the speaker may be away.
	p.doubt.update(now, isReported || lacksAPI || !old.Alive, old.Alive)
	hasLeft := !old.OnLink && p.origin != afterFailover // it has lost its carrier, or its speaker is stopping
	if hasLeft && !p.isConfirmed() {
		p.enter(listing, NotKept, now)
	}
}

// startPeriod gives the handover a deadline, unless it has one.
func (p *passing) startPeriod(now time.Time) {
	if p.Until.IsZero() {
		p.Until = now.Add(model.HandoverPeriod)
	}
}

// whyItEnds returns why a running handover must end, or "".
func (p *passing) whyItEnds(now time.Time, isAbsent func(node string) bool) Cause {
	switch {
	case isOver(p.Until, now):
		return PeriodEnded
	case p.phase == bypassed:
	case p.isBroken(now.Sub(p.startedAt)):
		return NoAnswer
	case p.doubt.isTooLong(now):
		return NotKept
	case now.Sub(p.startedAt) >= absentFor && isAbsent(p.node):
		return NoSpeaker
	}
	return ""
}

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
	return slices.ContainsFunc(t.passing[vip], func(p *passing) bool { return p.isReported() && p.isConfirmed() })
}

func (t *Tracker) startPassing(move Move, now time.Time) {
	vip, from := move.VIP, move.Peer
	if (move.IsFailover && move.Absence.IsTooLong()) || t.isServiceTaken(from) {
		return // the connections are reset
	}

	next := &passing{Passing: model.Passing{VIP: vip, To: from}, phase: serving, startedAt: now}
	if move.IsFailover {
		next.origin, next.absence = afterFailover, move.Absence
	} else {
		next.startPeriod(now)
	}
	if next.absence.IsSilent() {
		next.enter(waiting, "", now)
	}

	others := slices.DeleteFunc(t.passing[vip], func(p *passing) bool {
		if bothHaveDeadlines := !p.Until.IsZero() && !next.Until.IsZero(); p.To == from && !p.Ending && bothHaveDeadlines {
			next.Until = p.Until // the kernel has this deadline
		}
		return p.To == from
	})
	t.passing[vip] = append(others, next)
	t.mustListClients = t.mustListClients || t.predecessors[from][vip]
	t.addPredecessor(from, vip)
}

// isServiceTaken reports whether the IPVS service for an old holder belongs to another node.
func (t *Tracker) isServiceTaken(addr netip.Addr) bool {
	service := model.Predecessor{Addr: addr}.Service().Frontend
	for other := range t.predecessors {
		if other != addr && (model.Predecessor{Addr: other}).Service().Frontend == service {
			return true
		}
	}
	return false
}

func (t *Tracker) addPredecessor(addr, vip netip.Addr) {
	if t.predecessors[addr] == nil {
		t.predecessors[addr] = map[netip.Addr]bool{}
	}
	t.predecessors[addr][vip] = true
}

func (t *Tracker) updatePassing(view View, now time.Time) {
	for _, move := range view.Arrivals {
		if len(view.VIPs.Find(move.VIP).HandoverPorts()) > 0 {
			t.startPassing(move, now)
		}
	}

	t.removePassing(func(p *passing) bool {
		p.Ports = view.VIPs.Find(p.VIP).HandoverPorts()
		p.follow(view.Peer(p.To), view.LacksAPI, now)
		isNeeded := t.followClients(view, p, now)
		// A restarted speaker may not know yet that it holds the VIP.
		isStarting := p.origin == afterRestart && now.Sub(p.startedAt) < reportWithin
		return !isNeeded && !isStarting
	})
}

// followClients finds out whether the clients of a handover bypass this node. It reports whether they may still need it.
func (t *Tracker) followClients(view View, p *passing, now time.Time) (isNeeded bool) {
	isBound, kept := model.Binds(view.Bindings, p.VIP), t.keeping[p.VIP]
	isMovingBack := kept != nil && kept.Via == p.To
	isNeeded = isBound || (kept != nil && !isMovingBack)
	hasReturned := !isBound && p.node != "" && view.Holder(p.VIP) == p.node // perhaps by way of other nodes
	if hasReturned {
		p.hasReturned = true
		p.startPeriod(now) // the handovers of a VIP that goes round in a circle would otherwise keep each other alive
	}

	isBypassed := !isNeeded || hasReturned || isMovingBack
	// A standby may give the VIP back to a holder that it does not reach. The clients then still send to this node.
	if isBypassed && p.origin == afterFailover && isBound {
		isBypassed = t.config.ReachesHolder(p.VIP)
	}

	p.wanted = serving
	if isBypassed {
		p.wanted = bypassed
	}
	if p.phase != waiting {
		p.enter(p.wanted, "", now)
	}
	return isNeeded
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
	t.checkUsage(ctx)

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
			if cause := p.whyItEnds(now, isAbsent); cause != "" && p.isRunning() {
				p.enter(listing, cause, now)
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

			p.enter(resetting, "", now)
			isExpected := p.wanted == bypassed || p.hasReturned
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
		isOwn := t.mayPass(p, clientOf(c))
		isReset := failed[clientOf(c)] || (isOwn && !p.isRunning())
		if isReset || (isOwn && p.mustPrompt) {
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
