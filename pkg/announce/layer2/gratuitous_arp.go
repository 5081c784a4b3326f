package layer2

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/arp"
	"golang.org/x/sys/unix"
)

// gratuitousARP returns a broadcast ARP packet whose sender and target are both the VIP.
func gratuitousARP(
	op arp.Operation, addr netip.Addr, mac, target net.HardwareAddr,
) ([]byte, error) {
	return arpFrame(op, addr, mac, addr, target, broadcast)
}

// arpProbeReply returns the ARP reply to a probe. The reply goes to the prober's MAC address, because
// the prober has no IP address yet.
func arpProbeReply(addr netip.Addr, mac, to net.HardwareAddr) ([]byte, error) {
	return arpFrame(arp.OperationReply, addr, mac, netip.IPv4Unspecified(), to, to)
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
	return append(ethernetHeader(to, mac, unix.ETH_P_ARP), body...), nil
}
