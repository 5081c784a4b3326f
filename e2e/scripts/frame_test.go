package scripts

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
)

const (
	etherTypeARP, etherTypeIPv6 = 0x0806, 0x86dd
	ethernetHeader, ipv6Header  = 14, 40
	// broadcastMAC stands for the broadcast address and all multicast groups.
	broadcastMAC = "ff:ff:ff:ff:ff:ff"
)

// frame is an ARP or NDP packet on a link.
type frame struct {
	link     string
	from, to string // MAC addresses
	// A question asks who has addr. Any other frame says that the sender has it.
	isRequest bool
	addr      netip.Addr
	// requesterIP is the IP address of the host that asks, or has asked. A probe has the unspecified address.
	requesterIP netip.Addr
	// overrides says that neighbours replace the MAC address that they know.
	overrides bool
	data      []byte
}

func (f frame) isProbe() bool { return f.isRequest && f.requesterIP.IsUnspecified() }

func parseFrame(link string, data []byte) frame {
	f := frame{link: link, from: net.HardwareAddr(data[6:12]).String(), to: broadcastMAC, data: data}
	if isUnicast := data[0]&1 == 0; isUnicast {
		f.to = net.HardwareAddr(data[:6]).String()
	}
	payload := data[ethernetHeader:]
	if binary.BigEndian.Uint16(data[12:]) == etherTypeARP {
		var packet arp.Packet
		mustSucceed(packet.UnmarshalBinary(payload))
		f.overrides = packet.SenderIP == packet.TargetIP
		f.isRequest = packet.Operation == arp.OperationRequest && !f.overrides
		f.addr, f.requesterIP = packet.SenderIP, packet.TargetIP
		if f.isRequest {
			f.addr, f.requesterIP = packet.TargetIP, packet.SenderIP
		}
		return f
	}
	switch message := must(ndp.ParseMessage(payload[ipv6Header:])).(type) {
	case *ndp.NeighborSolicitation:
		f.isRequest, f.addr, f.requesterIP = true, message.TargetAddress, netip.AddrFrom16([16]byte(payload[8:]))
	case *ndp.NeighborAdvertisement:
		f.addr, f.overrides = message.TargetAddress, message.Override
	}
	return f
}

// reply returns the reply of a host to a question. The reply to an IPv6 probe goes to all hosts. Proxy NDP answers without
// the flag Override, so the client keeps the MAC address that it knows.
func (f frame) reply(mac string) frame {
	reply := frame{link: f.link, from: mac, to: f.from, addr: f.addr, requesterIP: f.requesterIP}
	if f.addr.Is6() && f.isProbe() {
		reply.to = broadcastMAC
	}
	return reply.encoded()
}

// encoded returns the frame with its data.
func (f frame) encoded() frame {
	from, to := must(net.ParseMAC(f.from)), must(net.ParseMAC(f.to))
	etherType, payload := uint16(etherTypeIPv6), f.ndpPacket
	if f.addr.Is4() {
		etherType, payload = etherTypeARP, f.arpPacket
	}
	f.data = append(binary.BigEndian.AppendUint16(slices.Concat(to, from), etherType), payload(from, to)...)
	return f
}

func (f frame) arpPacket(from, to net.HardwareAddr) []byte {
	if f.isRequest {
		return must(must(arp.NewPacket(arp.OperationRequest, from, f.requesterIP, to, f.addr)).MarshalBinary())
	}
	return must(must(arp.NewPacket(arp.OperationReply, from, f.addr, to, f.requesterIP)).MarshalBinary())
}

func (f frame) ndpPacket(from, _ net.HardwareAddr) []byte {
	source, destination := f.addr, f.requesterIP
	var message ndp.Message = &ndp.NeighborAdvertisement{
		TargetAddress: f.addr, Solicited: f.to != broadcastMAC,
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: from}},
	}
	if f.isRequest {
		source, destination = f.requesterIP, must(ndp.SolicitedNodeMulticast(f.addr))
		message = &ndp.NeighborSolicitation{TargetAddress: f.addr}
	} else if f.to == broadcastMAC {
		destination = netip.IPv6LinkLocalAllNodes()
	}
	body := must(ndp.MarshalMessageChecksum(message, source, destination))
	const version, icmpv6, hopLimit = 0x60, 58, 255
	header := []byte{version, 0, 0, 0, 0, byte(len(body)), icmpv6, hopLimit}
	return slices.Concat(header, source.AsSlice(), destination.AsSlice(), body)
}
