package leaseless

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/fairlead/fairlead/pkg/election"
)

// beginMove starts a transfer if a peer should have the VIP and the move is due. If no peer qualifies, it releases a
// VIP that this host may no longer hold.
func (s *state) beginMove(now election.Instant, name string, v *vip, out *step) {
	to, due := s.plannedMove(now, name, v)
	if to.To == "" {
		// No peer should get the VIP now, so restart the preemption delay, unless the preferred peer has only lost a
		// few heartbeats. Otherwise, on a lossy LAN, the delay would keep restarting, and a holder whose priority a
		// failed check has lowered would keep the VIP for a long time
		// (TestOnlyARealFailureRestartsTheDelayOfAPreemption).
		if !s.hasShortGap(now, v.outrankedBy) {
			v.outrankedSince = 0
		}
		s.releaseIfIneligible(now, name, v)
		return
	}

	v.outrankedSince = cmp.Or(v.outrankedSince, now)
	v.outrankedBy = to.To
	due = max(due, s.leavesAt(v))
	// If this host is degraded (for example, it reaches no backend), wait until the peer's heartbeats have been
	// arriving for steadyAfter. When a switch comes back, heartbeats arrive before this kernel reports the carrier and
	// before the peer has checked its backends. The peer then only seems healthier, and a move would break connections
	// (TestALossOfCarrierLeavesTheVIPWithItsConnections). A stopping process has no time to wait.
	if v.degradedSince > 0 && !s.stopping {
		due = max(due, s.peers[to.To].since.Add(steadyAfter))
	}

	if now < due {
		out.wakeAt(due)
		return
	}
	s.startTransfer(now, name, v, to)
}

// hasShortGap reports whether heartbeats from or to a peer are currently being lost, but its last one arrived within
// presentFor.
func (s *state) hasShortGap(now election.Instant, host string) bool {
	p := s.peers[host]
	if p == nil || now >= p.at.Add(presentFor) {
		return false
	}
	return !s.alive(now, p) || p.oneWaySince > 0
}

// releaseIfIneligible releases a VIP that this host may no longer hold, although no peer can take it. There are two
// exceptions. A host without a carrier keeps the VIP, because the whole switch may be down. A stopping host keeps
// serving, because a peer may only have missed a few heartbeats and soon qualify again. But a stopping host does
// release a VIP that has required checks: the peer may fail these checks for hours, and waiting would only slow down
// the restart.
func (s *state) releaseIfIneligible(now election.Instant, name string, v *vip) {
	awaitsSuccessor := s.stopping && !s.reports[v.leader].Required
	if why := s.whyIneligible(name, v); why != "" && !awaitsSuccessor && !v.carrier.lost {
		s.release(now, name, v, why)
	}
}

// plannedMove returns the peer that should get a held VIP, if any, and the earliest time for the transfer.
func (s *state) plannedMove(now election.Instant, name string, v *vip) (to transfer, due election.Instant) {
	home := s.hostOfLeader(name, v)
	if s.canTake(now, name, v, home) {
		return transfer{To: home, Why: "it moves with " + addressOf(v.leader)}, 0
	}

	if why := s.whyIneligible(name, v); why != "" {
		return transfer{To: s.successor(name, v, anyPeer), Why: why}, 0
	}
	// This host also holds the leading VIP of the group, so keep this VIP. Any other host would return it at once
	// to keep the group together.
	if home == s.host {
		return transfer{}, 0
	}

	mine := s.ownRating(v)
	healthier := s.successor(name, v, func(_ living, r rating) bool { return r.health < mine.health })
	switch {
	case healthier == "":
		return s.plannedPreemption(now, name, v)
	case mine.health == faulty:
		// One of this host's checks fails. Move without a delay, because a check is only reported as failed after it
		// has reached its failure threshold.
		return transfer{To: healthier, Why: "its " + s.reports[v.leader].Failure}, 0
	}
	return transfer{To: healthier, Why: v.whyDegraded}, v.degradedSince.Add(degradedFor)
}

// plannedPreemption returns the preferred peer that should get a VIP by preemption, and when. It applies when no peer
// is healthier than this holder.
func (s *state) plannedPreemption(now election.Instant, name string, v *vip) (to transfer, due election.Instant) {
	mine, report := s.ownRating(v), s.reports[v.leader]
	host := s.successor(name, v, func(p living, r rating) bool { return s.preempts(v, r, mine, p.heartbeat.File == s.digest) })
	// Do not move while a check has no result, as after a restart, because this host's priority does not include that
	// check's weight yet (TestACheckWithoutAResultMovesNothing).
	if host == "" || report.Pending {
		return transfer{}, 0
	}
	to = transfer{To: host, Why: host + " is preferred"}
	if report.Failure != "" {
		to.Why = "its " + report.Failure
	}
	due = cmp.Or(v.outrankedSince, now).Add(s.settings.Preempt[v.leader].Delay)
	return to, max(due, s.peers[host].since.Add(steadyAfter))
}

// canTake reports whether host is a live peer that would accept a VIP. A peer that does not receive this host's
// heartbeats does not qualify: it would never learn of the transfer, and meanwhile nobody would announce the VIP.
func (s *state) canTake(now election.Instant, name string, v *vip, host string) bool {
	p := s.peers[host]
	if !s.alive(now, p) {
		return false
	}
	_, fit := ratingOf(name, v, living{host, p})
	return fit && p.oneWaySince == 0
}

func anyPeer(living, rating) bool { return true }

// successor returns the best peer for a VIP among those that qualify, or "". A peer that did not take the VIP in the
// last transfer is the last choice. Otherwise it would be chosen again forever
// (TestHolderKeepsTheVIPIfNoSuccessorAcceptsIt).
func (s *state) successor(name string, v *vip, qualifies func(living, rating) bool) (best string) {
	lowest := 0
	for _, p := range s.living {
		r, fit := ratingOf(name, v, p)
		if !fit || p.oneWaySince > 0 || !qualifies(p, r) {
			continue
		}
		cost := r.cost()
		if p.host == v.move.failed {
			cost += doubtCost
		}
		if best == "" || better(cost, p.host, lowest, best) {
			best, lowest = p.host, cost
		}
	}
	return best
}

// startTransfer starts to transfer a VIP. The next heartbeat tells the successor to take it.
func (s *state) startTransfer(now election.Instant, name string, v *vip, to transfer) {
	s.logger.Info("Handing VIP over", "vip", addressOf(name), "successor", to.To, "reason", to.Why)
	v.move = move{transfer: to, namedAt: now, demotes: s.promoted[v.leader]}
	s.changed = true
}

// continueMove serves a VIP until the successor has taken the VIP over. If the successor dies or
// does not take the VIP, the host keeps the VIP.
func (s *state) continueMove(now election.Instant, name string, v *vip, out *step) {
	m := &v.move
	if s.hasTaken(now, name, m.To) {
		if m.takenAt == 0 {
			m.takenAt = now
		}

		// This host usually releases the VIP when the successor's gratuitous ARP arrives (see heardAnnouncement). Some
		// switches drop that packet, so release the VIP at this deadline at the latest.
		end := m.takenAt.Add(transferMax)
		if m.demotes {
			end = m.takenAt.Add(demoteWithin)
		}
		if now < end {
			out.wakeAt(end)
		} else {
			s.release(now, name, v, m.To+" has taken the VIP over")
		}
		return
	}

	// Wait up to acceptWithin for the successor to take the VIP. But do not wait if it took the VIP and lost it again:
	// the clients now send to the successor, so this host must announce the VIP at once.
	if end := m.namedAt.Add(acceptWithin); m.takenAt == 0 && now < end {
		out.wakeAt(end)
		return
	}

	s.logger.Info("Keeping the VIP on this host, because the host that it was moving to did not take it over", "vip", addressOf(name),
		"successor", m.To)
	v.move = move{failed: m.To}
	s.changed = true
}

// hasTaken reports whether the successor holds a VIP, or is already transferring it to a third host. Returning it to
// this host does not count, because each host would wait for the other, and then both would release the VIP
// (TestAMoveFollowsWhatTheSuccessorDoes).
func (s *state) hasTaken(now election.Instant, name, successor string) bool {
	p := s.peers[successor]
	if !s.alive(now, p) {
		return false
	}
	_, holds := p.heartbeat.Holds[name]
	next := p.heartbeat.Leaving[name].To
	return holds || (next != "" && next != s.host)
}

// moveTo transfers a VIP of the host to a peer, or to the best successor if no peer is named.
func (s *state) moveTo(now election.Instant, name, host string) error {
	v := s.vips[name]
	switch {
	case v == nil:
		return fmt.Errorf("VIP %s is not in the configuration file", name)
	case s.hostOfLeader(name, v) == s.host:
		return s.moveTo(now, v.leader, host)
	case !v.held:
		holder, _ := s.holder(now, name)
		if holder == "" {
			return fmt.Errorf("no host holds VIP %s: %s", name, s.reason(now, name))
		}
		return fmt.Errorf("host %s holds VIP %s. Run the command on that host", holder, name)
	case v.move.To != "":
		return fmt.Errorf("VIP %s is already moving to host %s. Try again in a few seconds", name, v.move.To)
	case host == s.host:
		return fmt.Errorf("host %s already holds VIP %s", host, name)
	case host == "":
		host = s.successor(name, v, anyPeer)
		if host == "" {
			return fmt.Errorf("no other host can take VIP %s now", name)
		}
	}

	if why := s.whyNoMove(now, name, v, host); why != "" {
		return fmt.Errorf("host %s cannot take VIP %s: %s", host, name, why)
	}
	s.startTransfer(now, name, v, transfer{To: host, Why: "a user requested the move"})
	return nil
}

// whyNoMove returns why a peer would not take a VIP, or would return it. Otherwise the result is "".
func (s *state) whyNoMove(now election.Instant, name string, v *vip, host string) string {
	p := living{host, s.peers[host]}
	if !s.alive(now, p.peer) {
		return "it is not responding"
	}

	theirs, _ := ratingOf(name, v, p)
	mine, report := s.ownRating(v), p.heartbeat.Reports[v.leader]
	switch {
	case report.Fault && mine.health != faulty:
		return "its " + report.Failure
	case !s.canTake(now, name, v, host):
		return cmp.Or(p.heartbeat.obstaclesByVIP()[name].Cause, "see the log of "+host)
	case s.preempts(v, mine, theirs, p.heartbeat.File == s.digest):
		return "preempt is enabled, so the VIP would move back. Stop fairlead-lb on this host, or " +
			"make " + host + " the preferred host in the " +
			"configuration file"
	}
	return ""
}

// canTransfer reports whether a peer could take one of this host's VIPs, so that a stopping process must not leave them
// bound for the next process. A peer with required checks counts even while it fails them: it would take the VIP once
// they pass, and two hosts would then answer. But such a peer does not count if a check cannot be started on this host,
// because the next process here could not take the VIP again once it was released.
func (s *state) canTransfer() bool {
	return slices.ContainsFunc(s.names, func(name string) bool {
		v := s.vips[name]
		mayRecover := slices.ContainsFunc(s.living, func(p living) bool { return p.heartbeat.Reports[v.leader].Required })
		letsGo := mayRecover && !s.reports[v.leader].Untested
		return v.held && (letsGo || s.successor(name, v, anyPeer) != "")
	})
}
