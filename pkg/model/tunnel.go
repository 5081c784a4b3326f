package model

import (
	"net/netip"
	"slices"
)

// TunnelDevice returns the name of the device that decapsulates a VIP's packets at a tunnel endpoint. It is the
// fallback device of the tunnel type, which the kernel creates when it loads the module, and which accepts packets from
// all senders.
func TunnelDevice(vip, endpoint netip.Addr) string {
	switch {
	case endpoint.Is6():
		return "ip6tnl0"
	case vip.Is4():
		return "tunl0"
	default:
		return "sit0"
	}
}

// TunnelFailure explains why the tunnel probes to a node fail. Other nodes then masquerade the connections to that
// node's backends instead of tunneling them.
type TunnelFailure struct {
	IPv6 bool `json:"ipv6,omitempty"`
	// Frontends lists the failing frontends by Frontend.Name. If it is empty, all frontends of the IP family fail.
	Frontends []string `json:"frontends,omitempty"`
	Why       string   `json:"why"`
	// Cause and Remedy split the message in the field Why into the problem and its fix. Both are empty if the message
	// is a kernel error.
	Cause  string `json:"cause,omitempty"`
	Remedy string `json:"remedy,omitempty"`
}

// NewTunnelFailure returns a failure of all frontends of an address family.
func NewTunnelFailure(ipv6 bool, cause, remedy string) TunnelFailure {
	return TunnelFailure{IPv6: ipv6, Why: cause + ": " + remedy, Cause: cause, Remedy: remedy}
}

// TunnelFailures are the tunnel failures of one node.
type TunnelFailures []TunnelFailure

// Of returns the reason why the node cannot receive tunneled packets for a frontend, or "".
func (l TunnelFailures) Of(f Frontend) string { return l.Find(f).Why }

// Find returns the failure that applies to a frontend, or the zero value.
func (l TunnelFailures) Find(f Frontend) TunnelFailure {
	for _, c := range l {
		if c.IPv6 == f.Addr.Is6() && (len(c.Frontends) == 0 || slices.Contains(c.Frontends, f.Name())) {
			return c
		}
	}
	return TunnelFailure{}
}

// Name returns the address, port and protocol of a frontend, as in 192.0.2.1:80/TCP.
func (f Frontend) Name() string {
	return netip.AddrPortFrom(f.Addr, f.Port).String() + "/" + string(f.Proto)
}

// ProbeStep is a point on the path of a tunneled packet at which nftables records that a tunnel probe has passed (see
// pkg/datapath/nftables/rules/tunnel-probe.nft).
type ProbeStep string

// The steps, in the order in which packets pass them.
const (
	StepArrived      ProbeStep = "arrived"   // the encapsulated packet has reached the backend's node
	StepDecapsulated ProbeStep = "unwrapped" // the inner packet has left the tunnel device
	StepRouted       ProbeStep = "routed"    // the packet has passed the reverse path filter, and is delivered locally
	StepAdmitted     ProbeStep = "admitted"  // the packet has passed the firewalls, and would reach IPVS next
	StepAnswered     ProbeStep = "answered"  // a packet with the VIP as source has reached the sender's node
	StepClientSYN    ProbeStep = "syn"       // a client's SYN has passed the firewalls of the sender's node
	StepClientACK    ProbeStep = "ack"       // the client's ACK has passed them too, although that node saw no SYN-ACK
)

// EthernetMTU is the largest MTU that tunnels use until probes have shown that jumbo frames arrive.
const EthernetMTU = 1500

// TunnelMTU holds the size limits for tunneled packets.
type TunnelMTU struct {
	// MTU4 and MTU6 are the smallest MTU on the paths from other nodes to this node and its pods. 0 means EthernetMTU.
	MTU4, MTU6 int
	// FragmentFrom is the IPv6 payload length from which the speaker fragments datagrams that arrive through a tunnel.
	// It is a multiple of 8, or 0 if no pod receives such datagrams.
	FragmentFrom int
}
