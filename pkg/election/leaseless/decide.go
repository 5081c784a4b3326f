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
	beat     *beat        // to send to all other hosts; nil: none is due
	ask      []string     // VIPs to ask for on the LAN: see state.answered
	ping     []string     // VIPs to ping: see state.answered
	askPeers []netip.Addr // addresses of peers to ask for on the LAN: see state.peerAnswered
	changed  bool         // the status changed
	wake     election.Instant
}

func (s *step) wakeAt(at election.Instant) { s.wake = min(s.wake, at) }

// next decides the actions of the host. Call next again at the time wake, or after an event.
func (s *state) next(now election.Instant) step {
	if !s.informed {
		return step{wake: now.Add(beatEvery)} // setInfo makes Elector decide again
	}
	s.begin(now)
	s.findLiving(now)
	out := step{wake: now.Add(beatEvery)}
	s.askPeers(now, &out)
	for _, name := range s.names {
		v := s.vips[name]
		if v.held {
			s.keep(now, name, v, &out)
		}
		if !v.held {
			s.take(now, name, v, &out)
		}
	}
	if present := s.countPresent(now); present != s.present {
		s.present, s.changed = present, true
	}
	out.changed, s.changed = s.changed, false
	if out.changed || now >= s.beatAt {
		s.beatAt = now.Add(beatEvery)
		message := s.message(now)
		out.beat = &message
	}
	out.wakeAt(s.beatAt)
	return out
}

// begin starts to listen after the start of the process, or after a stall in which the right to its
// VIPs ended.
func (s *state) begin(now election.Instant) {
	last := s.steppedAt
	s.steppedAt = now
	if last == 0 {
		s.began, s.changed = now, true
		for _, name := range s.names {
			if s.bound[name] {
				s.hold(now, name, s.vips[name], "an earlier process of this host had it")
			}
		}
		return
	}
	if now >= last.Add(stallMost) {
		s.drainedAt = now.Add(drainFor)
	}
	if now < last.Add(rightLasts) {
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

// findLiving lists the living peers that can serve, and their news about silent hosts.
func (s *state) findLiving(now election.Instant) {
	s.living, s.says = s.living[:0], s.says[:0]
	for host, p := range s.peers {
		if s.alive(now, p) && !p.receivesNothing() {
			s.living = append(s.living, living{host, p})
		}
	}
	slices.SortFunc(s.living, func(a, b living) int { return cmp.Compare(a.host, b.host) })
	for _, p := range s.living {
		for other, holds := range p.beat.Hears {
			if len(holds) > 0 && other != s.host && !s.alive(now, s.peers[other]) {
				s.says = append(s.says, hearsay{by: p, host: other, holds: holds})
			}
		}
	}
}

// hold makes the host the holder of a VIP.
func (s *state) hold(now election.Instant, name string, v *vip, why string) {
	s.logger.Info("Taking VIP", "vip", addressOf(name), "reason", why)
	v.held, v.since, v.why, v.move, v.question, v.rivalAt = true, now, why, move{}, question{}, 0
	s.changed = true
}

// release ends the host's time as the holder of a VIP.
func (s *state) release(now election.Instant, name string, v *vip, why string) {
	s.logger.Info("Releasing VIP", "vip", addressOf(name), "reason", why)
	v.held, v.since, v.why, v.move = false, now, why, move{}
	s.changed = true
}

// keep decides whether the host keeps a held VIP.
func (s *state) keep(now election.Instant, name string, v *vip, out *step) {
	if v.move.To != "" {
		s.continueMove(now, name, v, out)
	} else if why := s.reasonToYield(now, name, v, out); why != "" {
		s.release(now, name, v, why)
	} else {
		s.beginMove(now, name, v, out)
	}
}

// reasonToYield returns the reason to release a VIP to another holder, or "". Both holders compare
// the same claims, so only the worse holder yields.
func (s *state) reasonToYield(now election.Instant, name string, v *vip, out *step) string {
	mine := s.claim(v)
	for _, p := range s.living {
		claim, holds := p.beat.Holds[name]
		switch {
		case !holds:
		case !p.receives(): // not known yet
		case p.isDeaf(now):
			return p.host + " has the VIP and does not hear this host"
		case p.deaf > 0:
			out.wakeAt(p.deaf.Add(deafFor))
		case better(claim, p.host, mine, s.host):
			return p.host + " has the VIP too"
		}
	}
	// After a takeover, the news may be outdated: the silent holder may hear the host, and may have
	// released the VIP already. If both released the VIP, no host would have the VIP.
	if current := v.since.Add(recently); v.held && now < current {
		out.wakeAt(current)
		return ""
	}
	for _, news := range s.says {
		if claim, holds := news.holds[name]; holds && better(claim, news.host, mine, s.host) {
			return fmt.Sprintf("%s has the VIP too, says %s", news.host, news.by.host)
		}
	}
	return ""
}

// farFromBackends is added to the claim of a host that reaches no backend.
const farFromBackends = 1 << 16

// claim rates how well the host serves a VIP. The lowest claim is the best.
func (s *state) claim(v *vip) int {
	claim := position(v.order, s.own)
	if v.unreachedAt > 0 {
		claim += farFromBackends
	}
	return claim
}

// better reports whether the first claim is lower. The host names decide between equal claims.
func better(claim int, host string, than int, other string) bool {
	return cmp.Or(cmp.Compare(claim, than), cmp.Compare(host, other)) < 0
}

// take decides whether the host takes a VIP.
func (s *state) take(now election.Instant, name string, v *vip, out *step) {
	s.followHolder(now, name, v)
	if s.barrier(name, v) != "" {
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
	if now < due.Add(-questionTime) {
		out.wakeAt(due.Add(-questionTime))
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
	q := &v.question
	answered := q.freeAt > 0 && now < q.freeAt.Add(answerLasts)
	askAt := max(due.Add(-questionTime), q.nextAt)
	switch {
	case q.asking:
	case answered && now >= due:
		s.hold(now, name, v, s.reasonToTake(now, v))
	case answered:
		out.wakeAt(due)
	case now < askAt:
		out.wakeAt(askAt)
	default:
		q.asking, q.freeAt = true, 0
		q.ping = s.maybeOutdated(now, name, v)
		if q.ping {
			out.ping = append(out.ping, name)
		} else {
			out.ask = append(out.ask, name)
		}
	}
}

// maybeOutdated reports whether the last answer for a VIP may come from a switch instead of the
// host that the answer names. Some switches answer for dead hosts (ARP suppression of EVPN, RFC
// 9161). Only the last known holder counts as dead, because any other machine may use the VIP for a
// purpose of its own. A host that announced the VIP after its last message lives behind a firewall.
func (s *state) maybeOutdated(now election.Instant, name string, v *vip) bool {
	q := &v.question
	_, p := s.hostOf(q.usedBy)
	return q.usedAt > 0 && p != nil && p.had(name) && p.at > v.rivalAt &&
		now >= max(q.pingedAt, p.at).Add(outdatedAfter)
}

// barrier returns why the host may not hold a VIP, or "".
func (s *state) barrier(name string, v *vip) string {
	reason, barred := s.barred[name]
	switch {
	case s.stopping:
		return "its process ends"
	case barred:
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
		_, holds := p.beat.Holds[name]
		if _, leaving := p.beat.Leaving[name]; holds || leaving {
			until, v.lastHost = max(until, p.at.Add(silence)), p.host
		}
	}
	for _, news := range s.says {
		if _, holds := news.holds[name]; holds {
			until, v.lastHost = max(until, news.by.at.Add(silence)), news.host
		}
	}
	if until > 0 {
		v.freeAt, v.question.usedAt = until, 0
	} else {
		v.freeAt = min(v.freeAt, now)
	}
}

// namedBy returns why the host is the successor of a holder, or "".
func (s *state) namedBy(name string) (why string) {
	for _, p := range s.living {
		if _, holds := p.beat.Holds[name]; holds {
			return ""
		}
		if leaving := p.beat.Leaving[name]; leaving.To == s.host {
			why = fmt.Sprintf("%s handed it over: %s", p.host, leaving.Why)
		}
	}
	return why
}

// rank counts the peers that should take a VIP before the host. The last holder does not count: if
// the host waits for a takeover, the last holder is silent.
func (s *state) rank(name string, v *vip) (rank int) {
	mine := s.claim(v)
	for _, p := range s.living {
		_, holds := p.beat.Holds[name]
		claim, fit := claimOf(name, v, p)
		if fit && !holds && better(claim, p.host, mine, s.host) {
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
	case v.question.ping:
		return v.lastHost + " was silent, and nobody answered a ping"
	}
	return v.lastHost + " was silent, and nobody answered"
}

// isCompetitor reports whether a user of a VIP is only a living peer that asks for the VIP, too. The
// messages then decide which of the two hosts takes the VIP. A peer that has just started has not
// told its MAC addresses yet.
func (s *state) isCompetitor(now election.Instant, user model.AddressClaim) bool {
	_, p := s.hostOf(user.MAC)
	unnamed := slices.ContainsFunc(s.living, func(l living) bool { return len(l.beat.MACs) == 0 })
	return user.Probing && (s.alive(now, p) || p == nil && unnamed)
}

// answered records the result of a question. used says that a neighbour answers for the VIP. mac is
// the neighbour's MAC address, if known.
func (s *state) answered(now election.Instant, name string, used bool, mac string) {
	v := s.vips[name]
	if v == nil {
		return
	}
	q := &v.question
	q.asking = false
	switch {
	case !used:
		*q = question{ping: q.ping, freeAt: now}
		return
	case q.ping:
		q.pingedAt = now
	case q.usedAt == 0 || q.usedBy != mac:
		q.usedAt, q.usedBy, q.told = now, mac, false
	case !q.told && now >= q.usedAt.Add(tellAfter):
		q.told = true
		s.logger.Info("Not taking VIP", "vip", addressOf(name), "reason", s.reason(now, name))
	}
	stagger := time.Duration(position(v.order, s.own)) * askStagger
	v.freeAt, q.nextAt = now, now.Add(askAgainAfter+stagger)
}
