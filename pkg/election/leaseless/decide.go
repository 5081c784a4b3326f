package leaseless

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// step lists the actions that follow from a decision.
type step struct {
	heartbeat  *heartbeat   // to send to all other hosts; nil: none is due
	probe      []string     // VIPs to probe by ARP or NDP: see state.recordProbeResult
	ping       []string     // VIPs to ping: see state.recordProbeResult
	probePeers []netip.Addr // addresses of peers to probe by ARP or NDP: see state.recordPeerProbeResult
	changed    bool         // the status changed
	wake       election.Instant
}

func (s *step) wakeAt(at election.Instant) { s.wake = min(s.wake, at) }

// next decides the actions of the host. Call next again at the time wake, or after an event.
func (s *state) next(now election.Instant) step {
	if !s.informed {
		return step{wake: now.Add(heartbeatInterval)} // setInfo makes Elector decide again
	}
	s.handleStartOrStall(now)
	s.findLiving(now)
	out := step{wake: now.Add(heartbeatInterval)}
	s.schedulePeerProbes(now, &out)
	if s.staysAtRest(now, &out) {
		s.skipped = true
	} else {
		s.decideVIPs(now, &out)
	}
	if present := s.countPresent(now); present != s.present {
		s.present = present
		s.changed = true
	}
	out.changed = s.changed
	s.changed = false
	if out.changed || now >= s.heartbeatAt {
		s.heartbeatAt = now.Add(heartbeatInterval)
		message := s.nextHeartbeat(now)
		out.heartbeat = &message
	}
	out.wakeAt(s.heartbeatAt)
	return out
}

// decideVIPs keeps, yields or takes each VIP.
func (s *state) decideVIPs(now election.Instant, out *step) {
	settled := len(s.indirectReports) == 0
	for _, name := range s.names {
		v := s.vips[name]
		if s.skipped {
			s.catchUp(v)
		}
		if v.held {
			s.keepOrYield(now, name, v, out)
		}
		if !v.held {
			s.takeIfFree(now, name, v, out)
		}
		settled = settled && s.isSettled(name, v)
	}
	s.skipped = false
	s.rest = rest{began: settled, peers: len(s.living)}
}

// handleStartOrStall starts to listen after the start of the process, or after a stall in which the permit to its VIPs
// ended.
func (s *state) handleStartOrStall(now election.Instant) {
	last := s.steppedAt
	s.steppedAt = now
	if last == 0 {
		s.began = now
		s.changed = true
		for _, name := range s.names {
			if s.bound[name] {
				s.hold(now, name, s.vips[name], "an earlier process of this host had it")
			}
		}
		return
	}
	if now >= last.Add(maxStall) {
		s.drainedAt = now.Add(drainFor)
	}
	if now < last.Add(permitLasts) {
		return
	}
	s.began = now
	for _, name := range s.names {
		if v := s.vips[name]; v.held {
			stood := now.Sub(last).Round(time.Second)
			s.release(now, name, v, fmt.Sprintf("this process stood still for %v", stood))
		}
	}
}

// findLiving lists the living peers that can serve, and what they report about hosts that this host does not hear.
func (s *state) findLiving(now election.Instant) {
	s.living = s.living[:0]
	s.indirectReports = s.indirectReports[:0]
	for host, p := range s.peers {
		if s.alive(now, p) && !p.receivesNothing() {
			s.living = append(s.living, living{host, p})
		}
	}
	slices.SortFunc(s.living, func(a, b living) int { return cmp.Compare(a.host, b.host) })
	for _, p := range s.living {
		for other, holds := range p.heartbeat.Hears {
			if len(holds) > 0 && other != s.host && !s.alive(now, s.peers[other]) {
				s.indirectReports = append(s.indirectReports, indirectReport{by: p, host: other, holds: holds})
			}
		}
	}
}

// hold makes the host the holder of a VIP.
func (s *state) hold(now election.Instant, name string, v *vip, why string) {
	s.logger.Info("Taking VIP", "vip", addressOf(name), "reason", why)
	v.held = true
	v.since = now
	v.why = why
	v.move = move{}
	v.probe = lanProbe{}
	v.conflictAt = 0
	s.changed = true
}

// release ends the host's time as the holder of a VIP.
func (s *state) release(now election.Instant, name string, v *vip, why string) {
	s.logger.Info("Releasing VIP", "vip", addressOf(name), "reason", why)
	v.held = false
	v.since = now
	v.why = why
	v.move = move{}
	s.changed = true
}

// keepOrYield decides whether the host keeps a held VIP.
func (s *state) keepOrYield(now election.Instant, name string, v *vip, out *step) {
	if v.move.To != "" {
		s.continueMove(now, name, v, out)
	} else if why := s.reasonToYield(now, name, v, out); why != "" {
		s.release(now, name, v, why)
	} else {
		s.beginMove(now, name, v, out)
	}
}

// reasonToYield resolves a split brain: it returns the reason to release a VIP to another holder, or "". Both holders
// compare the same costs, so only the worse holder yields.
func (s *state) reasonToYield(now election.Instant, name string, v *vip, out *step) string {
	mine := s.cost(v)
	for _, p := range s.living {
		cost, holds := p.heartbeat.Holds[name]
		switch {
		case !holds:
		case !p.receives(): // not known yet
		case p.isDeaf(now):
			return p.host + " has the VIP and does not hear this host"
		case p.deafSince > 0:
			out.wakeAt(p.deafSince.Add(deafFor))
		case better(cost, p.host, mine, s.host):
			return p.host + " has the VIP too"
		}
	}
	// After a takeover, an indirect report may be outdated: the silent holder may hear the host, and may have released
	// the VIP already. If both released the VIP, no host would have the VIP.
	if current := v.since.Add(heardWindow); v.held && now < current {
		out.wakeAt(current)
		return ""
	}
	for _, report := range s.indirectReports {
		if cost, holds := report.holds[name]; holds && better(cost, report.host, mine, s.host) {
			return fmt.Sprintf("%s has the VIP too, says %s", report.host, report.by.host)
		}
	}
	return ""
}

// noBackendCost is added to the cost of a host that reaches no backend.
const noBackendCost = 1 << 16

// cost rates how well the host serves a VIP: its place in the VIP's list of hosts, plus noBackendCost if it reaches
// no backend. The lowest cost is the best.
func (s *state) cost(v *vip) int {
	cost := position(v.order, s.own)
	if v.noBackendSince > 0 {
		cost += noBackendCost
	}
	return cost
}

// better reports whether the first cost is lower. The host names decide between equal costs.
func better(cost int, host string, than int, other string) bool {
	return cmp.Or(cmp.Compare(cost, than), cmp.Compare(host, other)) < 0
}

// takeIfFree decides whether the host takes a VIP.
func (s *state) takeIfFree(now election.Instant, name string, v *vip, out *step) {
	s.followHolder(now, name, v)
	if s.whyIneligible(name, v) != "" {
		return
	}
	if why := s.namedBy(name); why != "" {
		// Take no VIP that a third host holds: the next step would release the VIP, and the step
		// after would take the VIP again. The last holder soon gives up the move.
		if s.reasonToYield(now, name, v, out) == "" {
			s.hold(now, name, v, why)
		}
		return
	}
	due := max(v.freeAt, s.began.Add(listenFor))
	if now < due.Add(-probeTime) {
		out.wakeAt(due.Add(-probeTime))
		return
	}
	delay := time.Duration(s.rank(name, v)) * rankDelay
	if p := s.peers[v.lastHost]; p != nil && p.refusedAt > p.at && p.had(name) {
		ended := max(due, p.at.Add(endedFor)).Add(delay)
		if now >= ended {
			s.hold(now, name, v, "the program of "+v.lastHost+" has ended")
			return
		}
		out.wakeAt(ended)
	}
	due = due.Add(delay)
	probe := &v.probe
	answered := probe.freeAt > 0 && now < probe.freeAt.Add(answerLasts)
	askAt := max(due.Add(-probeTime), probe.nextAt)
	switch {
	case probe.running:
	case answered && now >= due:
		s.hold(now, name, v, s.reasonToTake(now, v))
	case answered:
		out.wakeAt(due)
	case now < askAt:
		out.wakeAt(askAt)
	default:
		probe.running = true
		probe.freeAt = 0
		probe.ping = s.maybeOutdated(now, name, v)
		if probe.ping {
			out.ping = append(out.ping, name)
		} else {
			out.probe = append(out.probe, name)
		}
	}
}

// maybeOutdated reports whether the last answer for a VIP may come from a switch instead of the host that the answer
// names. Some switches answer for dead hosts (ARP suppression of EVPN, RFC 9161). Only the last known holder counts as
// dead, because any other host may use the VIP for a purpose of its own. A host that announced the VIP after its last
// message lives behind a firewall.
func (s *state) maybeOutdated(now election.Instant, name string, v *vip) bool {
	probe := &v.probe
	_, p := s.hostOf(probe.usedBy)
	return probe.usedAt > 0 && p != nil && p.had(name) && p.at > v.conflictAt &&
		now >= max(probe.pingedAt, p.at).Add(outdatedAfter)
}

// whyIneligible returns why the host may not hold a VIP, or "".
func (s *state) whyIneligible(name string, v *vip) string {
	reason, ineligible := s.ineligible[name]
	switch {
	case s.stopping:
		return "its process ends"
	case ineligible:
		return cmp.Or(reason, "it is no candidate")
	case position(v.order, s.own) == len(v.order):
		return "the file lists none of its addresses for the VIP"
	case s.isOwn(name):
		return "another program of this host has the address"
	}
	return ""
}

// followHolder computes freeAt: the time when the last holder released the VIP, or will have been
// silent for too long.
func (s *state) followHolder(now election.Instant, name string, v *vip) {
	until := election.Instant(0)
	for _, p := range s.living {
		_, holds := p.heartbeat.Holds[name]
		if _, leaving := p.heartbeat.Leaving[name]; holds || leaving {
			until = max(until, p.at.Add(peerTimeout))
			v.lastHost = p.host
		}
	}
	for _, report := range s.indirectReports {
		if _, holds := report.holds[name]; holds {
			until = max(until, report.by.at.Add(peerTimeout))
			v.lastHost = report.host
		}
	}
	if until > 0 {
		v.freeAt = until
		v.probe.usedAt = 0
	} else {
		v.freeAt = min(v.freeAt, now)
	}
}

// namedBy returns why the host is the successor of a holder, or "".
func (s *state) namedBy(name string) (why string) {
	for _, p := range s.living {
		if _, holds := p.heartbeat.Holds[name]; holds {
			return ""
		}
		if leaving := p.heartbeat.Leaving[name]; leaving.To == s.host {
			why = fmt.Sprintf("%s handed it over: %s", p.host, leaving.Why)
		}
	}
	return why
}

// rank counts the peers that should take a VIP before the host. The last holder does not count: if
// the host waits for a takeover, the last holder is silent.
func (s *state) rank(name string, v *vip) (rank int) {
	mine := s.cost(v)
	for _, p := range s.living {
		_, holds := p.heartbeat.Holds[name]
		cost, fit := costOf(name, v, p)
		if fit && !holds && better(cost, p.host, mine, s.host) {
			rank++
		}
	}
	return rank
}

// reasonToTake says why a VIP was free.
func (s *state) reasonToTake(now election.Instant, v *vip) string {
	switch {
	case v.lastHost == "":
		return "it was free"
	case s.alive(now, s.peers[v.lastHost]) && s.peers[v.lastHost].receivesNothing():
		return v.lastHost + " sends but receives nothing"
	case s.alive(now, s.peers[v.lastHost]):
		return v.lastHost + " released it"
	case v.probe.ping:
		return v.lastHost + " was silent, and nobody answered a ping"
	}
	return v.lastHost + " was silent, and nobody answered"
}

// isCompetitor reports whether an address claim is only the probe of a living peer that wants the VIP, too. The
// messages then decide which of the two hosts takes the VIP. A peer that has just started has not sent its MAC
// addresses yet.
func (s *state) isCompetitor(now election.Instant, user model.AddressClaim) bool {
	_, p := s.hostOf(user.MAC)
	unnamed := slices.ContainsFunc(s.living, func(l living) bool { return len(l.heartbeat.MACs) == 0 })
	return user.Probing && (s.alive(now, p) || p == nil && unnamed)
}

// recordProbeResult records the result of a probe. used says that a neighbour answers for the VIP. mac is the
// neighbour's MAC address, if known.
func (s *state) recordProbeResult(now election.Instant, name string, used bool, mac string) {
	v := s.vips[name]
	if v == nil {
		return
	}
	probe := &v.probe
	probe.running = false
	switch {
	case !used:
		*probe = lanProbe{ping: probe.ping, freeAt: now}
		return
	case probe.ping:
		probe.pingedAt = now
	case probe.usedAt == 0 || probe.usedBy != mac:
		probe.usedAt = now
		probe.usedBy = mac
		probe.logged = false
	case !probe.logged && now >= probe.usedAt.Add(logConflictAfter):
		probe.logged = true
		s.logger.Info("Not taking VIP", "vip", addressOf(name), "reason", s.reason(now, name))
	}
	stagger := time.Duration(position(v.order, s.own)) * probeStagger
	v.freeAt = now
	probe.nextAt = now.Add(reprobeAfter + stagger)
}
