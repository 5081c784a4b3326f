package tunnelprobe

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// A client's SYN and ACK enter the cluster at one node, and the SYN-ACK leaves at another. A stateful firewall sees
// only a part of the handshake, and may drop it. So the tunnel probe of a TCP frontend also sends a SYN-ACK and an ACK.
//
// A firewall may also block all TCP between nodes, or block the probe's simulated client address, and still allow real
// clients. So a lost SYN-ACK or ACK counts as a failure only if a SYN has passed on the same path.

// handshake records whether a stateful firewall drops the SYN-ACK or the ACK of a tunnel probe.
type handshake struct {
	// entry is true if client traffic for the frontend enters the cluster at the partner node.
	entry bool
	// failedBefore is true if the frontend failed in its last round. It then needs more attempts to pass without proof,
	// so that one lost SYN does not hide the failure.
	failedBefore bool
	answer       leg // the SYN-ACK, from this node to the partner
	client       leg // the ACK, through the partner's firewalls
}

// leg records whether a handshake packet (the SYN-ACK or the ACK) has arrived. control records whether a SYN has
// arrived on the same path, for comparison.
type leg struct{ passed, control bool }

func (l leg) blocked() bool { return l.control && !l.passed }

func (l *leg) record(passed, control bool) {
	l.passed = l.passed || passed
	l.control = l.control || control
}

// works reports whether the TCP handshake counts as working after made attempts: its packets have arrived, or nothing
// shows that a stateful firewall blocks them.
func (h handshake) works(made int) bool {
	proven := h.answer.passed && (h.client.passed || !h.entry)
	return proven || !h.answer.blocked() && !h.client.blocked() && (!h.failedBefore || made >= maxAttempts/2)
}

// toPartner returns a packet from the VIP to the partner node. If the source port is probePort, the partner records the
// packet's arrival. If it is the frontend's port, the partner rewrites the packet to look like a client's, to test its
// own firewalls.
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

// control returns a SYN to send after a SYN-ACK was lost. If the SYN arrives, a stateful firewall is dropping the
// SYN-ACK.
func (p *probe) control(partner netip.Addr) []packetSpec {
	return []packetSpec{p.toPartner(probePort, partner, model.TCP, syn)}
}

// datagram returns a UDP packet from the VIP to the partner node. It arrives wherever speakers can reach each other,
// unless a filter drops packets that have the VIP as source.
func (p *probe) datagram(partner netip.Addr) []packetSpec {
	return []packetSpec{p.toPartner(probePort, partner, model.UDP, 0)}
}
