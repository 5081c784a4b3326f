package layer2

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"golang.org/x/sys/unix"
)

// allNodes is the link-local all-nodes multicast address (RFC 4291, section 2.7.1), the
// destination of unsolicited neighbour advertisements (RFC 4861, section 7.2.6).
var allNodes = netip.MustParseAddr("ff02::1")

var (
	broadcast = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	zeroMAC   = make(net.HardwareAddr, 6)
)

const (
	icmpv6        = 58  // IANA protocol number
	hopLimit      = 255 // RFC 4861, section 7.1.2: a lower value means that a router forwarded it
	headerLen     = 14  // Ethernet II
	ipv6HeaderLen = 40  // RFC 8200, section 3
)

// frames returns the Ethernet frames that announce an address. For IPv4 these are a gratuitous ARP
// request and reply, because some hosts accept only one of the two. For IPv6 it is an unsolicited
// neighbour advertisement.
func frames(addr netip.Addr, mac net.HardwareAddr, router bool) ([][]byte, error) {
	if addr.Is6() {
		frame, err := advertisement(addr, mac, router)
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

func gratuitousARP(
	op arp.Operation, addr netip.Addr, mac, target net.HardwareAddr,
) ([]byte, error) {
	return arpFrame(op, addr, mac, addr, target, broadcast)
}

func arpFrame(
	op arp.Operation, sender netip.Addr, mac net.HardwareAddr, target netip.Addr, targetMAC,
	to net.HardwareAddr,
) ([]byte, error) {
	packet, err := arp.NewPacket(op, mac, sender, targetMAC, target)
	if err != nil {
		return nil, fmt.Errorf("build an ARP packet for %s from %s: %w", target, mac, err)
	}
	body, err := packet.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("build an ARP packet for %s from %s: %w", target, mac, err)
	}
	return append(header(to, mac, unix.ETH_P_ARP), body...), nil
}

// probeFrame returns the frame that asks for the user of an address without claiming the address.
// For IPv4 the frame is an ARP probe. Its sender IP address is zero, so neighbour tables ignore it
// (RFC 5227, section 2.1.1), and replies go to the sender's MAC address. For IPv6 the frame is the
// neighbour solicitation of duplicate address detection (RFC 4862, section 5.4.2), and replies go
// to all nodes.
func probeFrame(addr netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	if addr.Is6() {
		return solicitation(addr, mac)
	}
	return arpFrame(arp.OperationRequest, netip.IPv4Unspecified(), mac, addr, zeroMAC, broadcast)
}

// probeReply returns the ARP reply to a probe. The reply goes to the prober's MAC address, because
// the prober has no IP address yet.
func probeReply(addr netip.Addr, mac, to net.HardwareAddr) ([]byte, error) {
	return arpFrame(arp.OperationReply, addr, mac, netip.IPv4Unspecified(), to, to)
}

func solicitation(addr netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	group, err := ndp.SolicitedNodeMulticast(addr)
	if err != nil {
		return nil, fmt.Errorf("build a neighbour solicitation for %s from %s: %w", addr, mac, err)
	}
	// A solicitation from the unspecified address must not have a source link-layer option (RFC
	// 4861, section 4.3).
	return icmpFrame(&ndp.NeighborSolicitation{TargetAddress: addr}, netip.IPv6Unspecified(),
		group,
		mac, groupMAC(group))
}

// groupMAC returns the Ethernet address of an IPv6 multicast group (RFC 2464, section 7).
func groupMAC(group netip.Addr) net.HardwareAddr {
	bytes := group.As16()
	return append(net.HardwareAddr{0x33, 0x33}, bytes[12:]...)
}

// advertisement returns an unsolicited neighbour advertisement (RFC 4861, section 7.2.6). It goes
// to all nodes, without the solicited flag. The override flag makes neighbours replace the known
// MAC address with the one in the option.
func advertisement(addr netip.Addr, mac net.HardwareAddr, router bool) ([]byte, error) {
	return icmpFrame(&ndp.NeighborAdvertisement{
		Router:        router,
		Override:      true,
		TargetAddress: addr,
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: mac}},
	}, addr, allNodes, mac, groupMAC(allNodes))
}

func icmpFrame(
	message ndp.Message, from, to netip.Addr, mac, toMAC net.HardwareAddr,
) ([]byte, error) {
	body, err := ndp.MarshalMessageChecksum(message, from, to)
	if err != nil {
		return nil, fmt.Errorf("build a neighbour discovery message from %s (%s) to %s: %w",
			from, mac, to, err)
	}
	frame := header(toMAC, mac, unix.ETH_P_IPV6)
	frame = append(frame, 0x60, 0, 0, 0) // version 6
	frame = binary.BigEndian.AppendUint16(frame, uint16(len(body)))
	frame = append(frame, icmpv6, hopLimit)
	frame = append(frame, from.AsSlice()...)
	frame = append(frame, to.AsSlice()...)
	return append(frame, body...), nil
}

// header returns an Ethernet II header.
func header(to, from net.HardwareAddr, etherType uint16) []byte {
	h := make([]byte, 0, headerLen+ipv6HeaderLen+64)
	h = append(append(h, to...), from...)
	return binary.BigEndian.AppendUint16(h, etherType)
}
