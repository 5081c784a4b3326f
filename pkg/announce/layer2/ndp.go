package layer2

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/ndp"
	"golang.org/x/sys/unix"
)

// allNodes is the link-local all-nodes multicast address (RFC 4291, section 2.7.1), the destination of unsolicited
// neighbor advertisements (RFC 4861, section 7.2.6).
var allNodes = netip.MustParseAddr("ff02::1")

// unsolicitedNeighborAdvertisement returns an unsolicited neighbor advertisement (RFC 4861, section 7.2.6). It goes to
// all nodes, without the solicited flag. The override flag makes neighbours replace the known MAC address with the one
// in the option.
func unsolicitedNeighborAdvertisement(addr netip.Addr, mac net.HardwareAddr, router bool) ([]byte, error) {
	return ndpFrame(&ndp.NeighborAdvertisement{
		Router:        router,
		Override:      true,
		TargetAddress: addr,
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: mac}},
	}, addr, allNodes, mac, multicastMAC(allNodes))
}

// dadSolicitation returns the neighbor solicitation of duplicate address detection (RFC 4862, section 5.4.2).
func dadSolicitation(addr netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	group, err := ndp.SolicitedNodeMulticast(addr)
	if err != nil {
		return nil, fmt.Errorf("build a neighbour solicitation for %s from %s: %w", addr, mac, err)
	}
	// A solicitation from the unspecified address must not have a source link-layer option (RFC
	// 4861, section 4.3).
	return ndpFrame(&ndp.NeighborSolicitation{TargetAddress: addr}, netip.IPv6Unspecified(),
		group,
		mac, multicastMAC(group))
}

// resolveSolicitation returns the neighbor solicitation of address resolution (RFC 4861, section 7.2.2).
func resolveSolicitation(addr, sender netip.Addr, mac net.HardwareAddr) ([]byte, error) {
	group, err := ndp.SolicitedNodeMulticast(addr)
	if err != nil {
		return nil, fmt.Errorf("build a neighbour solicitation for %s from %s: %w", addr, sender, err)
	}
	options := []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: mac}}
	return ndpFrame(&ndp.NeighborSolicitation{TargetAddress: addr, Options: options}, sender, group, mac, multicastMAC(group))
}

// multicastMAC returns the Ethernet address of an IPv6 multicast group (RFC 2464, section 7).
func multicastMAC(group netip.Addr) net.HardwareAddr {
	bytes := group.As16()
	return append(net.HardwareAddr{0x33, 0x33}, bytes[12:]...)
}

func ndpFrame(
	message ndp.Message, from, to netip.Addr, mac, toMAC net.HardwareAddr,
) ([]byte, error) {
	body, err := ndp.MarshalMessageChecksum(message, from, to)
	if err != nil {
		return nil, fmt.Errorf("build a neighbour discovery message from %s (%s) to %s: %w",
			from, mac, to, err)
	}
	frame := ethernetHeader(toMAC, mac, unix.ETH_P_IPV6)
	frame = append(frame, 0x60, 0, 0, 0) // version 6
	frame = binary.BigEndian.AppendUint16(frame, uint16(len(body)))
	frame = append(frame, icmpv6, hopLimit)
	frame = append(frame, from.AsSlice()...)
	frame = append(frame, to.AsSlice()...)
	return append(frame, body...), nil
}
