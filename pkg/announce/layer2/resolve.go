package layer2

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"
)

// resolveTimeout is how long Resolve waits for the reply.
const resolveTimeout = 250 * time.Millisecond

// Resolve broadcasts one ARP request on an Ethernet link (RFC 826), and returns the MAC address in the reply.
func Resolve(index int, sender, target netip.Addr) (net.HardwareAddr, error) {
	link, err := net.InterfaceByIndex(index)
	if err != nil {
		return nil, err
	}
	conn, err := packet.Listen(link, packet.Datagram, unix.ETH_P_ARP, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()

	header := []byte{0, unix.ARPHRD_ETHER, 8, 0, 6, 4, 0, byte(arp.OperationRequest)}
	request := slices.Concat(header, link.HardwareAddr, sender.AsSlice(), make([]byte, 6), target.AsSlice())
	_, err = conn.WriteTo(request, &packet.Addr{HardwareAddr: bytes.Repeat([]byte{0xff}, 6)})
	if err == nil {
		err = conn.SetReadDeadline(time.Now().Add(resolveTimeout))
	}

	for buffer := make([]byte, 128); err == nil; {
		var n int
		var reply arp.Packet
		n, _, err = conn.ReadFrom(buffer)
		isARP := err == nil && reply.UnmarshalBinary(buffer[:n]) == nil
		if isARP && reply.Operation == arp.OperationReply && reply.SenderIP == target {
			return reply.SenderHardwareAddr, nil
		}
	}
	return nil, err
}
