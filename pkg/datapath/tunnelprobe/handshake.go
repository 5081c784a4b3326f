package tunnelprobe

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// A client's SYN and ACK enter the cluster at one node, and the SYN-ACK leaves at another. A stateful firewall
// sees only a part of the handshake, and may drop it. So a trial of a TCP frontend has these packets, too.
//
// A firewall may also close TCP between nodes, or the VIP for strangers, and still pass real clients. So a lost
// SYN-ACK or ACK counts only if a SYN has passed on the same way.

// handshake is what the attempts of a probe have shown about stateful firewalls.
type handshake struct {
	// entry says that clients of the frontend enter the cluster at the partner.
	entry bool
	// failedBefore says that the frontend has failed its last trial. One lost SYN must not open it.
	failedBefore bool
	answer       leg // the SYN-ACK, from this node to the partner
	client       leg // the ACK, through the partner's firewalls
}

// leg says whether a packet of the handshake has passed, and whether a SYN in its place has.
type leg struct{ passed, control bool }

func (l leg) blocked() bool { return l.control && !l.passed }

func (l *leg) note(passed, control bool) {
	l.passed, l.control = l.passed || passed, l.control || control
}

// holds reports whether nothing speaks against the handshake after some attempts.
func (h handshake) holds(made int) bool {
	proven := h.answer.passed && (h.client.passed || !h.entry)
	return proven || !h.answer.blocked() && !h.client.blocked() && (!h.failedBefore || made >= attempts/2)
}

// toPartner returns a packet with the VIP as source. The partner records one from trialPort on arrival. It takes one
// from the frontend's port for a client's.
func (p *probe) toPartner(port uint16, partner netip.Addr, proto model.Protocol, flags byte) shape {
	return shape{netip.AddrPortFrom(p.Addr, port), netip.AddrPortFrom(partner, trialPort), proto, flags}
}

// answers returns the packets that a probe sends to the partner in each attempt.
func (p *probe) answers(partner netip.Addr) []shape {
	if p.Proto != model.TCP {
		return p.datagram(partner)
	}
	all := []shape{p.toPartner(trialPort, partner, model.TCP, syn|ack)}
	if p.handshake.entry && p.Port != trialPort {
		all = append(all, p.toPartner(p.Port, partner, model.TCP, syn), p.toPartner(p.Port, partner, model.TCP, ack))
	}
	return all
}

// control returns a SYN in the place of a lost SYN-ACK.
func (p *probe) control(partner netip.Addr) []shape {
	return []shape{p.toPartner(trialPort, partner, model.TCP, syn)}
}

// datagram returns an answer that passes wherever speakers reach each other, unless its source is the obstacle.
func (p *probe) datagram(partner netip.Addr) []shape {
	return []shape{p.toPartner(trialPort, partner, model.UDP, 0)}
}
