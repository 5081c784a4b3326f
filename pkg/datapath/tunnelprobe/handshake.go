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

// minLostACKs is in how many attempts the SYN must pass without the ACK. One is too few: the partner may get source ranges
// between the two packets, and then drops both in all later attempts.
const minLostACKs = 2

// handshakeResult records whether a stateful firewall drops the SYN-ACK or the ACK of a tunnel probe.
type handshakeResult struct {
	// partnerIsEntry is true if client traffic for the frontend enters the cluster at the partner node.
	partnerIsEntry bool
	// failedBefore is true if the frontend's previous tunnel probe failed. Normally a handshake counts as working as
	// soon as nothing shows that it is blocked. After a failure that takes several attempts, so that one lost SYN does
	// not hide the failure.
	failedBefore bool
	synAck       packetOutcome // the SYN-ACK, from this node to the partner
	clientAck    packetOutcome // the ACK, through the partner's firewalls
	lostACKs     int           // the number of attempts in which the SYN has passed these firewalls, and the ACK has not
}

// packetOutcome is the result for one handshake packet of a tunnel probe (the SYN-ACK or the ACK). arrived is true if that packet
// has arrived. controlArrived is true if a SYN has arrived on the same path, which shows that the path is open to TCP in
// general.
type packetOutcome struct{ arrived, controlArrived bool }

func (l packetOutcome) isBlocked() bool { return l.controlArrived && !l.arrived }

func (l *packetOutcome) record(passed, control bool) {
	l.arrived = l.arrived || passed
	l.controlArrived = l.controlArrived || control
}

// isWorking reports whether the TCP handshake counts as working: its packets have arrived, or nothing shows that a stateful
// firewall blocks them. made is the number of attempts so far.
func (h handshakeResult) isWorking(made int) bool {
	proven := h.synAck.arrived && (h.clientAck.arrived || !h.partnerIsEntry)
	if proven {
		return true
	}
	blocked := h.synAck.isBlocked() || h.clientAck.isBlocked()
	return !blocked && (!h.failedBefore || made >= maxAttempts/2)
}

// packetToPartner returns a probe packet from the VIP to the partner node. The source port tells the partner what to do with
// it. With probePort, the partner records the packet's arrival. With the frontend's port, the partner rewrites the
// packet to look like a client's, to test whether the partner's own firewalls let it through.
func (p *frontendProbe) packetToPartner(port uint16, partner netip.Addr, proto model.Protocol, flags byte) packetSpec {
	return packetSpec{netip.AddrPortFrom(p.Addr, port), netip.AddrPortFrom(partner, probePort), proto, flags}
}

// replyPackets returns the packets that a probe sends to the partner in each attempt.
func (p *frontendProbe) replyPackets(partner netip.Addr) []packetSpec {
	if p.Proto != model.TCP {
		return p.controlDatagram(partner)
	}
	all := []packetSpec{p.packetToPartner(probePort, partner, model.TCP, syn|ack)}
	if p.handshake.partnerIsEntry && p.Port != probePort {
		all = append(all, p.packetToPartner(p.Port, partner, model.TCP, syn), p.packetToPartner(p.Port, partner, model.TCP, ack))
	}
	return all
}

// controlSYN returns a SYN to send after a SYN-ACK was lost. If the SYN arrives, a stateful firewall is dropping the
// SYN-ACK.
func (p *frontendProbe) controlSYN(partner netip.Addr) []packetSpec {
	return []packetSpec{p.packetToPartner(probePort, partner, model.TCP, syn)}
}

// controlDatagram returns a UDP packet from the VIP to the partner node. It arrives wherever speakers can reach each other,
// unless a filter drops packets that have the VIP as source.
func (p *frontendProbe) controlDatagram(partner netip.Addr) []packetSpec {
	return []packetSpec{p.packetToPartner(probePort, partner, model.UDP, 0)}
}
