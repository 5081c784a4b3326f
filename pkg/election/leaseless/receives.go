package leaseless

import (
	"context"
	"net/netip"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/election"
)

// A peer that hears no host may be behind a firewall, and serve its VIPs well. Or the peer may receive
// no packets at all. Such a peer takes all other hosts for dead, and holds all VIPs. The other hosts
// ask for the peer's address by ARP or NDP, which firewalls let pass. Without an answer they ignore
// the peer's claims.

// reception holds the results of the questions for the address of a peer that hears no host.
type reception struct {
	asking     netip.Addr       // the address in the open question, if any. A peer may send from several.
	nextAt     election.Instant // the earliest time of the next question
	answered   bool             // the peer answered, and has not missed unansweredMost questions since
	unanswered int              // questions in a row
}

// hearsNobody reports whether the last message of the peer names no host.
func (p *peer) hearsNobody() bool { return len(p.beat.Hears) == 0 }

// receivesNothing reports whether the peer only sends.
func (p *peer) receivesNothing() bool { return p.reception.unanswered >= unansweredMost }

// receives reports whether the peer is known to receive packets.
func (p *peer) receives() bool { return !p.hearsNobody() || p.reception.answered }

// askPeers asks for the addresses of the peers that hear no host.
func (s *state) askPeers(now election.Instant, out *step) {
	for _, p := range s.peers {
		r := &p.reception
		if !s.alive(now, p) || !p.hearsNobody() || r.asking.IsValid() {
			continue
		}
		if due := max(p.deaf.Add(deafFor), r.nextAt); now < due {
			out.wakeAt(due)
			continue
		}
		r.asking = p.from
		out.askPeers = append(out.askPeers, p.from)
	}
}

// peerAnswered records the result of a question for the address of a peer.
func (s *state) peerAnswered(now election.Instant, addr netip.Addr, answered bool) {
	for host, p := range s.peers {
		r := &p.reception
		if r.asking != addr {
			continue
		}
		if answered {
			*r = reception{answered: true, nextAt: now.Add(askPeerEvery)}
			continue
		}
		r.asking = netip.Addr{}
		r.unanswered++
		if p.receivesNothing() {
			r.answered, r.nextAt = false, now.Add(askPeerEvery)
		}
		if r.unanswered == unansweredMost {
			s.logger.Info("Ignoring the VIPs of a host that sends but receives nothing: check its link", "peer", host)
		}
	}
}

// askPeer asks on the LAN for the address of a peer. If the question fails, it counts as answered.
func (e *Elector) askPeer(ctx context.Context, addr netip.Addr) {
	limited, cancel := context.WithTimeout(ctx, questionLimit)
	defer cancel()
	answered, err := e.config.Answers(limited, addr)
	if err != nil {
		klog.FromContext(ctx).V(2).Info("Cannot ask on the LAN for a host", "address", addr, "problem", err.Error())
	}
	e.update(func(now election.Instant) { e.state.peerAnswered(now, addr, answered || err != nil) })
}
