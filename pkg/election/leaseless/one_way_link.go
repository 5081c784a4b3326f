package leaseless

import (
	"context"
	"net/netip"
	"slices"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/election"
)

// A peer that hears no host may be behind a firewall, and serve its VIPs well. Or its link is one-way, and it receives
// no packets at all. Such a peer takes all other hosts for dead, and holds all VIPs. The other hosts probe the peer's
// address by ARP or NDP, which firewalls let pass. Without an answer they ignore which VIPs the peer says it holds.
// Some switches drop all probes, so that holds only for a peer that has answered one before.

// baseline tells whether probes reach a peer at all.
type baseline struct {
	answered bool
	nextAt   election.Instant // the earliest time of the next probe
}

// reception holds the results of the probes for the address of a peer that hears no host.
type reception struct {
	probing    netip.Addr       // the address in the open probe, if any. A peer may send from several.
	nextAt     election.Instant // the earliest time of the next probe
	answered   bool             // the peer answered, and has not missed maxUnanswered probes since
	unanswered int              // probes in a row
}

// hearsNobody reports whether the last message of the peer names no host.
func (p *peer) hearsNobody() bool { return len(p.heartbeat.Hears) == 0 }

// receivesNothing reports whether the peer only sends.
func (p *peer) receivesNothing() bool { return p.reception.unanswered >= maxUnanswered }

// receives reports whether the peer counts as receiving packets.
func (p *peer) receives() bool {
	return !p.hearsNobody() || p.reception.answered || !p.baseline.answered
}

// schedulePeerProbes schedules ARP or NDP probes for the addresses of the peers that hear no host.
func (s *state) schedulePeerProbes(now election.Instant, out *step) {
	s.scheduleBaselineProbe(now, out)
	for _, p := range s.peers {
		r := &p.reception
		isSuspect := s.alive(now, p) && p.hearsNobody() && p.baseline.answered
		if !isSuspect || r.probing.IsValid() {
			continue
		}
		if due := max(p.oneWaySince.Add(oneWayAfter), r.nextAt); now < due {
			out.wakeAt(due)
			continue
		}
		r.probing = p.from
		out.probePeers = append(out.probePeers, p.from)
	}
}

// scheduleBaselineProbe asks one peer that has never answered. Switches count ARP packets, so the next peer waits.
func (s *state) scheduleBaselineProbe(now election.Instant, out *step) {
	if now < s.baselineAt {
		return
	}
	for _, p := range s.living {
		if !p.baseline.answered && now >= p.baseline.nextAt {
			p.baseline.nextAt = now.Add(baselineInterval)
			s.baselineAt = now.Add(peerProbeInterval)
			out.probePeers = append(out.probePeers, p.from)
			return
		}
	}
}

// recordPeerProbeResult records the result of a probe for the address of a peer.
func (s *state) recordPeerProbeResult(now election.Instant, addr netip.Addr, answered bool) {
	for host, p := range s.peers {
		if answered && slices.Contains(p.heartbeat.Addresses, addr) {
			p.baseline.answered = true
		}
		r := &p.reception
		if r.probing != addr {
			continue
		}
		if answered {
			*r = reception{answered: true, nextAt: now.Add(peerProbeInterval)}
			continue
		}
		r.probing = netip.Addr{}
		r.unanswered++
		if p.receivesNothing() {
			r.answered = false
			r.nextAt = now.Add(peerProbeInterval)
		}
		if r.unanswered == maxUnanswered {
			s.logger.Info("Another host sends heartbeats but does not receive any traffic, so its claims to VIPs are ignored. "+
				"Check that host's network link", "peer", host)
		}
	}
}

// probePeer sends ARP or NDP probes for the address of a peer. If the probe fails, it counts as answered.
func (e *Elector) probePeer(ctx context.Context, addr netip.Addr) {
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	answered, err := e.config.Answers(limited, addr)
	if err != nil {
		klog.FromContext(ctx).V(2).Info("Cannot send an ARP or NDP probe to another host", "address", addr, "problem", err.Error())
	}
	e.update(func(now election.Instant) { e.state.recordPeerProbeResult(now, addr, answered || err != nil) })
}
