package tunnelprobe

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// A client's SYN and ACK enter the cluster at one node, and the SYN-ACK leaves at another. A stateful firewall
// sees only a part of the handshake, and may drop it. So the probe of a TCP frontend has these packets, too.
//
// A firewall may also close TCP between nodes, or the VIP for simulated clients, and still pass real clients. So a lost
// SYN-ACK or ACK counts only if a SYN has passed on the same path.

// handshake is what the attempts of a probe have shown about stateful firewalls.
type handshake struct {
	// entry says that clients of the frontend enter the cluster at the partner.
	entry bool
	// failedBefore says that the frontend has failed in its last round. One lost SYN must not make it pass.
	failedBefore bool
	answer       leg // the SYN-ACK, from this node to the partner
	client       leg // the ACK, through the partner's firewalls
}

// leg says whether a packet of the handshake has passed, and whether a SYN in its place has.
type leg struct{ passed, control bool }

func (l leg) blocked() bool { return l.control && !l.passed }

func (l *leg) record(passed, control bool) {
	l.passed = l.passed || passed
	l.control = l.control || control
}

// works reports whether the handshake counts as working after some attempts: it has passed, or nothing shows that
// a firewall blocks it.
func (h handshake) works(made int) bool {
	proven := h.answer.passed && (h.client.passed || !h.entry)
	return proven || !h.answer.blocked() && !h.client.blocked() && (!h.failedBefore || made >= maxAttempts/2)
}

// toPartner returns a packet with the VIP as source. The partner records one from probePort on arrival. It takes one
// from the frontend's port for a client's.
func (p *probe) toPartner(port uint16, partner netip.Addr, proto model.Protocol, flags byte) packetSpec {
	return packetSpec{netip.AddrPortFrom(p.Addr, port), netip.AddrPortFrom(partner, probePort), proto, flags}
}

// answers returns the packets that a probe sends to the partner in each attempt.
func (p *probe) answers(partner netip.Addr) []packetSpec {
	if p.Proto != model.TCP {
		return p.datagram(partner)
	}
	all := []packetSpec{p.toPartner(probePort, partner, model.TCP, syn|ack)}
	if p.handshake.entry && p.Port != probePort {
		all = append(all, p.toPartner(p.Port, partner, model.TCP, syn), p.toPartner(p.Port, partner, model.TCP, ack))
	}
	return all
}

// control returns a SYN in the place of a lost SYN-ACK.
func (p *probe) control(partner netip.Addr) []packetSpec {
	return []packetSpec{p.toPartner(probePort, partner, model.TCP, syn)}
}

// datagram returns an answer that passes wherever speakers reach each other, unless its source is filtered.
func (p *probe) datagram(partner netip.Addr) []packetSpec {
	return []packetSpec{p.toPartner(probePort, partner, model.UDP, 0)}
}
