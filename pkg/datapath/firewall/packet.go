package firewall

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Packet is the first packet of a client's connection to a frontend, or the answer to it.
type Packet struct {
	To model.Frontend
	// LastPort is the last port of a port range that begins at To. It is only used in remedies.
	LastPort uint16
	// Exposed is true if all ports of the VIP are open (see model.VIP), so that a remedy must open only this port.
	Exposed bool
	// ToServer is true if the port has no frontend, so that a program on this host gets the packet instead of IPVS.
	ToServer bool
	// ProxyProtocol is set if the packet is DNATed to the relay, the local proxy that adds PROXY protocol headers.
	// Chains that run after the DNAT see the relay's port as the destination.
	ProxyProtocol model.ProxyProtocol
	// In and Index are the name and index of the interface on which the packet arrives. They are zero if unknown.
	In    string
	Index int
	// Out is the interface to which the node forwards the packet. It is empty if the VIP is a local address.
	Out string
	// AnswerOf, if set, is the address of a backend. The packet is then that backend's reply, which the node forwards,
	// and Out may be empty because it is unknown.
	AnswerOf netip.AddrPort
	// NotFrom reports whether a subnet is known not to contain clients, for ClosedBy. It may be nil.
	NotFrom func(netip.Prefix) bool
	// OtherPorts are ports that the clients may use instead of this one. ClosedBy requires that they are closed, too.
	OtherPorts []uint16

	client        netip.Addr // the source address; the zero value stands for any client
	stateAfterSYN LaterState // if set, this packet follows the SYN of a DSR connection and has this state
	sentToRelay   bool       // true if DNAT has changed the port to that of the PROXY protocol relay
}

const (
	// ipvsPriority is the netfilter priority at which IPVS takes clients' packets from the input hook. IPVS takes the
	// answers of backends from the forward hook at ipvsPriority+1 (ip_vs_ops4 in the kernel).
	ipvsPriority = 99
	// dnatPriority is the netfilter priority at which the kernel runs all DNAT chains (NF_IP_PRI_NAT_DST).
	dnatPriority = -100
	// conntrackPriority is the netfilter priority at which a packet gets its conntrack state in the prerouting hook
	// (NF_IP_PRI_CONNTRACK).
	conntrackPriority = -200
)

// protocolNumbers has the IANA protocol numbers.
var protocolNumbers = map[model.Protocol]uint8{
	model.TCP: unix.IPPROTO_TCP, model.UDP: unix.IPPROTO_UDP, model.SCTP: unix.IPPROTO_SCTP,
}

// asSeenByChain returns the packet as a chain sees it.
func (p Packet) asSeenByChain(chain chainInfo) Packet {
	if p.ProxyProtocol != 0 && (chain.hook != unix.NF_INET_PRE_ROUTING || chain.priority > dnatPriority) {
		p.To.Port = p.ProxyProtocol.RelayPort()
		p.sentToRelay = true
	}
	return p
}

// traverses reports whether the packet passes through chain before it reaches IPVS or the PROXY protocol relay.
func (p Packet) traverses(chain chainInfo) bool {
	if chain.family != unix.NFPROTO_INET && chain.family != p.family() {
		return false
	}
	if p.AnswerOf.IsValid() {
		return chain.hook == unix.NF_INET_FORWARD && chain.priority <= ipvsPriority
	}

	switch chain.hook {
	case unix.NF_INET_PRE_ROUTING:
		return true
	case unix.NF_INET_FORWARD:
		return p.Out != ""
	case unix.NF_INET_LOCAL_IN:
		goesToSocket := p.ProxyProtocol != 0 || p.ToServer
		return p.Out == "" && (chain.priority < ipvsPriority || goesToSocket)
	default:
		return false
	}
}

// portsInInputHook returns the port or the range that a rule in the input hook must accept, such as 80 or 100-200.
func (p Packet) portsInInputHook() string {
	switch {
	case p.ProxyProtocol != 0:
		return fmt.Sprint(p.ProxyProtocol.RelayPort())
	case p.LastPort > p.To.Port:
		return fmt.Sprintf("%d-%d", p.To.Port, p.LastPort)
	}
	return fmt.Sprint(p.To.Port)
}

func (p Packet) family() byte {
	if p.To.Addr.Is4() {
		return unix.NFPROTO_IPV4
	}
	return unix.NFPROTO_IPV6
}

// stateAndFlags returns the packet's state in conntrack, and its flags if it is TCP.
func (p Packet) stateAndFlags() (state uint16, flags byte) {
	if p.AnswerOf.IsValid() {
		return stateEstablished, flagSYN | flagACK
	}
	if p.stateAfterSYN != 0 {
		return uint16(p.stateAfterSYN), flagACK
	}
	return stateNew, flagSYN
}

// headerBytes returns the first 40 bytes of the packet's IP header or transport header, as selected by base. Bytes that the
// Packet does not determine are unknown.
func (p Packet) headerBytes(base uint64) []packetByte {
	header := make([]packetByte, 40)
	protocol := protocolNumbers[p.To.Proto]
	from := knownBytes(false, p.client.AsSlice()...)
	if !p.client.IsValid() {
		from = slices.Repeat([]packetByte{{clientMask: 0xff}}, p.To.Addr.BitLen()/8)
	}
	to := knownBytes(true, p.To.Addr.AsSlice()...)
	port := p.To.Port
	portAt := 2

	if p.AnswerOf.IsValid() {
		to = from
		from = knownBytes(true, p.AnswerOf.Addr().AsSlice()...)
		port = p.AnswerOf.Port()
		portAt = 0
	}

	switch base {
	case unix.NFT_PAYLOAD_NETWORK_HEADER:
		protocolAt, sourceAt := 6, 8
		if p.To.Addr.Is4() {
			protocolAt, sourceAt = 9, 12
		}
		copy(header[protocolAt:], knownBytes(false, protocol))
		copy(header[sourceAt:], from)
		copy(header[sourceAt+p.To.Addr.BitLen()/8:], to)
	case unix.NFT_PAYLOAD_TRANSPORT_HEADER:
		copy(header[portAt:], knownBytes(true, byte(port>>8), byte(port)))
		if _, flags := p.stateAndFlags(); protocol == unix.IPPROTO_TCP {
			copy(header[13:], knownBytes(false, flags))
		}
	}
	return header
}

// metaValue returns what the nftables expression "meta" loads for key, or nil if the value is unknown.
func (p Packet) metaValue(key uint64) []byte {
	switch {
	case key == unix.NFT_META_NFPROTO:
		return []byte{p.family()}
	case key == unix.NFT_META_L4PROTO:
		return []byte{protocolNumbers[p.To.Proto]}
	case key == unix.NFT_META_PKTTYPE:
		return []byte{unix.PACKET_HOST}
	case key == unix.NFT_META_IIF && p.Index != 0:
		return binary.NativeEndian.AppendUint32(nil, uint32(p.Index))
	case key == unix.NFT_META_IIFNAME && p.In != "":
		return append([]byte(p.In), make([]byte, unix.IFNAMSIZ)...)[:unix.IFNAMSIZ]
	case key == unix.NFT_META_OIFNAME && p.Out != "":
		return append([]byte(p.Out), make([]byte, unix.IFNAMSIZ)...)[:unix.IFNAMSIZ]
	}
	return nil
}

// conntrackValue returns what the nftables expression "ct" loads for key, or nil if the value is unknown.
func (p Packet) conntrackValue(key uint64) []byte {
	state, _ := p.stateAndFlags()
	switch {
	case key == unix.NFT_CT_STATE:
		return binary.NativeEndian.AppendUint32(nil, uint32(state))
	case key == unix.NFT_CT_STATUS && p.sentToRelay:
		return binary.NativeEndian.AppendUint32(nil, statusDNAT)
	case key == unix.NFT_CT_STATUS && state != stateEstablished:
		return make([]byte, 4)
	}
	return nil
}
