package layer2

import (
	"encoding/binary"
	"net"
	"net/netip"

	"github.com/mdlayher/arp"
)

var (
	broadcast = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	zeroMAC   = make(net.HardwareAddr, 6)
)

const (
	icmpv6        = 58  // IANA protocol number
	hopLimit      = 255 // of NDP packets; a lower value shows that a router forwarded one (RFC 4861, section 7.1.2)
	headerLen     = 14  // length of an Ethernet II header
	ipv6HeaderLen = 40  // RFC 8200, section 3
)

// announcementFrames returns the Ethernet frames that announce an address. For IPv4 these are a gratuitous ARP request
// and reply, because some hosts accept only one of the two. For IPv6 it is an unsolicited neighbor advertisement.
func announcementFrames(addr netip.Addr, mac net.HardwareAddr, router bool) ([][]byte, error) {
	if addr.Is6() {
		frame, err := unsolicitedNeighborAdvertisement(addr, mac, router)
		return [][]byte{frame}, err
	}
	// The request has an all-zero target hardware address (RFC 5227, section 2.3). The reply has
	// our own (RFC 5944, section 4.6).
	request, err := gratuitousARP(arp.OperationRequest, addr, mac, zeroMAC)
	if err != nil {
		return nil, err
	}
	reply, err := gratuitousARP(arp.OperationReply, addr, mac, mac)
	return [][]byte{request, reply}, err
}

// probeFrame returns the frame that asks for the user of an address without claiming the address. For IPv4 the frame
// is an ARP probe. Its sender IP address is zero, so neighbour tables ignore it (RFC 5227, section 2.1.1), and replies
// go to the sender's MAC address. For IPv6 the frame is the neighbor solicitation of duplicate address detection (RFC
// 4862, section 5.4.2), and replies go to all nodes.
func probeFrame(addr netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	if addr.Is6() {
		return dadSolicitation(addr, mac)
	}
	return arpFrame(arp.OperationRequest, netip.IPv4Unspecified(), mac, addr, zeroMAC, broadcast)
}

// ethernetHeader returns an Ethernet II header.
func ethernetHeader(to, from net.HardwareAddr, etherType uint16) []byte {
	h := make([]byte, 0, headerLen+ipv6HeaderLen+64)
	h = append(h, to...)
	h = append(h, from...)
	return binary.BigEndian.AppendUint16(h, etherType)
}

// arpForm selects which packets are sent for a gratuitous ARP: the request, the reply, or both.
type arpForm int

const (
	requestAndReply arpForm = iota
	requestOnly
	replyOnly
)

// selectFrames returns the frames that f selects from the result of announcementFrames. For IPv6 that is always the only frame.
func (f arpForm) selectFrames(frames [][]byte) [][]byte {
	switch f {
	case requestOnly:
		return frames[:1]
	case replyOnly:
		return frames[len(frames)-1:]
	default:
		return frames
	}
}

// buildFrame builds the ARP request or neighbor solicitation for q. sender is this host's own IP address, which an ordinary
// request needs. If sender is the zero Addr, frame builds a probe instead.
func (q addressQuery) buildFrame(mac net.HardwareAddr, sender netip.Addr) (frame []byte, err error) {
	switch {
	case !q.fromOwnIP || !sender.IsValid():
		frame, err = probeFrame(q.Addr, mac)
	case q.Addr.Is4():
		frame, err = arpFrame(arp.OperationRequest, sender, mac, q.Addr, zeroMAC, broadcast)
	default:
		frame, err = resolveSolicitation(q.Addr, sender, mac)
	}
	if q.unicastMAC != (macAddr{}) {
		// Set the destination MAC address. RFC 6085 allows a unicast MAC address for an IPv6 multicast packet too.
		copy(frame, q.unicastMAC[:])
	}
	return frame, err
}
