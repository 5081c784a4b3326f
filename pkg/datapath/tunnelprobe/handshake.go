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
	// failedBefore is true if the frontend's previous tunnel probe failed. Normally a handshake counts as working as
	// soon as nothing shows that it is blocked. After a failure that takes several attempts, so that one lost SYN does
	// not hide the failure.
	failedBefore bool
	answer       leg // the SYN-ACK, from this node to the partner
	client       leg // the ACK, through the partner's firewalls
}

// leg is the result for one handshake packet of a tunnel probe (the SYN-ACK or the ACK). passed is true if that packet
// has arrived. control is true if a SYN has arrived on the same path, which shows that the path is open to TCP in
// general.
type leg struct{ passed, control bool }

func (l leg) blocked() bool { return l.control && !l.passed }

func (l *leg) record(passed, control bool) {
	l.passed = l.passed || passed
	l.control = l.control || control
}

// works reports whether the TCP handshake counts as working: its packets have arrived, or nothing shows that a stateful
// firewall blocks them. made is the number of attempts so far.
func (h handshake) works(made int) bool {
	proven := h.answer.passed && (h.client.passed || !h.entry)
	return proven || !h.answer.blocked() && !h.client.blocked() && (!h.failedBefore || made >= maxAttempts/2)
}

// toPartner returns a probe packet from the VIP to the partner node. The source port tells the partner what to do with
// it. With probePort, the partner records the packet's arrival. With the frontend's port, the partner rewrites the
// packet to look like a client's, to test whether the partner's own firewalls let it through.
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
