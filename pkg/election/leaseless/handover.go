package leaseless

import (
	"fmt"
	"slices"

	"github.com/fairlead/fairlead/pkg/election"
)

// costOf returns a peer's cost for a VIP, and whether the peer may hold the VIP at all.
func costOf(name string, v *vip, p living) (cost int, fit bool) {
	cost = position(v.order, p.heartbeat.Addresses)
	fit = cost < len(v.order) && !p.heartbeat.Stopping && !slices.Contains(p.heartbeat.FailedVIPs, name)
	if slices.Contains(p.heartbeat.BackendsUnreachable, name) {
		cost += noBackendCost
	}
	return cost, fit
}

// beginMove names a successor if a peer should have the VIP.
func (s *state) beginMove(now election.Instant, name string, v *vip, out *step) {
	why := s.whyIneligible(name, v)
	worst := 2 * noBackendCost
	if why == "" {
		if v.noBackendSince == 0 {
			return
		}
		if at := v.noBackendSince.Add(noBackendFor); now < at {
			out.wakeAt(at)
			return
		}
		why, worst = "it reaches no backend", noBackendCost
	}
	if to := s.successor(name, v, worst); to != "" {
		s.handOver(now, name, v, handOver{To: to, Why: why})
	} else if !s.stopping && worst > noBackendCost {
		s.release(now, name, v, why)
	}
}

// successor returns the peer that should have a VIP next, or "". The successor's cost is lower than worst. A peer that
// failed as the last successor is the last choice.
func (s *state) successor(name string, v *vip, worst int) (best string) {
	lowest := 0
	for _, p := range s.living {
		cost, fit := costOf(name, v, p)
		if !fit || cost >= worst || p.deafSince > 0 {
			continue
		}
		if p.host == v.move.failed {
			cost += 2 * noBackendCost
		}
		if best == "" || better(cost, p.host, lowest, best) {
			best, lowest = p.host, cost
		}
	}
	return best
}

// handOver names the successor of the host for a VIP.
func (s *state) handOver(now election.Instant, name string, v *vip, to handOver) {
	s.logger.Info("Handing VIP over", "vip", addressOf(name), "successor", to.To, "reason", to.Why)
	v.move = move{handOver: to, namedAt: now}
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
		if end := m.takenAt.Add(handOverMax); now < end {
			out.wakeAt(end)
		} else {
			s.release(now, name, v, m.To+" has taken the VIP over")
		}
		return
	}
	if end := m.namedAt.Add(acceptWithin); m.takenAt == 0 && now < end {
		out.wakeAt(end)
		return
	}
	s.logger.Info("Keeping VIP, the successor does not hold it", "vip", addressOf(name),
		"successor", m.To)
	v.move = move{failed: m.To}
	s.changed = true
}

// hasTaken reports whether the successor of the host has a VIP, or has handed the VIP on.
func (s *state) hasTaken(now election.Instant, name, successor string) bool {
	p := s.peers[successor]
	if !s.alive(now, p) {
		return false
	}
	_, holds := p.heartbeat.Holds[name]
	next := p.heartbeat.Leaving[name].To
	return holds || next != "" && next != s.host
}

// moveTo hands a VIP of the host over to a peer, or to the best successor if no peer is named.
func (s *state) moveTo(now election.Instant, name, host string) error {
	v := s.vips[name]
	switch {
	case v == nil:
		return fmt.Errorf("the file has no VIP %s", name)
	case !v.held:
		holder, _ := s.holder(now, name)
		if holder == "" {
			return fmt.Errorf("no host holds VIP %s: %s", name, s.reason(now, name))
		}
		return fmt.Errorf("host %s holds VIP %s: run the command there", holder, name)
	case v.move.To != "":
		return fmt.Errorf("VIP %s is moving to host %s: wait some seconds", name, v.move.To)
	case host == s.host:
		return fmt.Errorf("host %s holds VIP %s already", host, name)
	case host == "":
		host = s.successor(name, v, 2*noBackendCost)
		if host == "" {
			return fmt.Errorf("no other host can take VIP %s now", name)
		}
	}
	p := living{host, s.peers[host]}
	if !s.alive(now, p.peer) {
		return fmt.Errorf("host %s cannot take VIP %s: it is silent", host, name)
	}
	if _, fit := costOf(name, v, p); !fit || p.deafSince > 0 {
		return fmt.Errorf("host %s cannot take VIP %s: see the log of %s", host, name, host)
	}
	s.handOver(now, name, v, handOver{To: host, Why: "a command moved it"})
	return nil
}

// canHandOver reports whether a peer could take a VIP of the host.
func (s *state) canHandOver() bool {
	return slices.ContainsFunc(s.names, func(name string) bool {
		v := s.vips[name]
		return v.held && s.successor(name, v, 2*noBackendCost) != ""
	})
}
