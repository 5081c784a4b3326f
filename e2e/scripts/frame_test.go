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
	// everybody stands for the broadcast address and all multicast groups.
	everybody = "ff:ff:ff:ff:ff:ff"
)

// frame is an ARP or NDP packet on a link.
type frame struct {
	link     string
	from, to string // MAC addresses
	// A question asks who has addr. Any other frame says that the sender has it.
	question bool
	addr     netip.Addr
	// asker is the IP address of the host that asks, or has asked. A probe has the unspecified address.
	asker netip.Addr
	// overrides says that neighbours replace the MAC address that they know.
	overrides bool
	data      []byte
}

func (f frame) isProbe() bool { return f.question && f.asker.IsUnspecified() }

func parseFrame(link string, data []byte) frame {
	f := frame{link: link, from: net.HardwareAddr(data[6:12]).String(), to: everybody, data: data}
	if isUnicast := data[0]&1 == 0; isUnicast {
		f.to = net.HardwareAddr(data[:6]).String()
	}
	payload := data[ethernetHeader:]
	if binary.BigEndian.Uint16(data[12:]) == etherTypeARP {
		var packet arp.Packet
		check(packet.UnmarshalBinary(payload))
		f.overrides = packet.SenderIP == packet.TargetIP
		f.question = packet.Operation == arp.OperationRequest && !f.overrides
		f.addr, f.asker = packet.SenderIP, packet.TargetIP
		if f.question {
			f.addr, f.asker = packet.TargetIP, packet.SenderIP
		}
		return f
	}
	switch message := must(ndp.ParseMessage(payload[ipv6Header:])).(type) {
	case *ndp.NeighborSolicitation:
		f.question, f.addr, f.asker = true, message.TargetAddress, netip.AddrFrom16([16]byte(payload[8:]))
	case *ndp.NeighborAdvertisement:
		f.addr, f.overrides = message.TargetAddress, message.Override
	}
	return f
}

// answer returns the reply of a host to a question. The reply to an IPv6 probe goes to all hosts. Proxy NDP answers without
// the flag Override, so the client keeps the MAC address that it knows.
func (f frame) answer(mac string) frame {
	reply := frame{link: f.link, from: mac, to: f.from, addr: f.addr, asker: f.asker}
	if f.addr.Is6() && f.isProbe() {
		reply.to = everybody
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
	if f.question {
		return must(must(arp.NewPacket(arp.OperationRequest, from, f.asker, to, f.addr)).MarshalBinary())
	}
	return must(must(arp.NewPacket(arp.OperationReply, from, f.addr, to, f.asker)).MarshalBinary())
}

func (f frame) ndpPacket(from, _ net.HardwareAddr) []byte {
	source, destination := f.addr, f.asker
	var message ndp.Message = &ndp.NeighborAdvertisement{
		TargetAddress: f.addr, Solicited: f.to != everybody,
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: from}},
	}
	if f.question {
		source, destination = f.asker, must(ndp.SolicitedNodeMulticast(f.addr))
		message = &ndp.NeighborSolicitation{TargetAddress: f.addr}
	} else if f.to == everybody {
		destination = netip.IPv6LinkLocalAllNodes()
	}
	body := must(ndp.MarshalMessageChecksum(message, source, destination))
	const version, icmpv6, hopLimit = 0x60, 58, 255
	header := []byte{version, 0, 0, 0, 0, byte(len(body)), icmpv6, hopLimit}
	return slices.Concat(header, source.AsSlice(), destination.AsSlice(), body)
}
