package model

import (
	"net/netip"
	"slices"
)

// TunnelDevice returns the device that decapsulates a VIP's packets at a tunnel endpoint: the fallback device of the tunnel
// type. The device accepts packets from all senders. The kernel creates the device when it loads the tunnel module.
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

// TunnelFailure says why the tunnel probes to a node fail. Other nodes then masquerade connections to the
// backends of this node.
type TunnelFailure struct {
	IPv6 bool `json:"ipv6,omitempty"`
	// Frontends has the Name of each frontend that fails. Empty: all of the address family.
	Frontends []string `json:"frontends,omitempty"`
	Why       string   `json:"why"`
	// Cause and Remedy are the parts of Why. An error of the kernel has none.
	Cause  string `json:"cause,omitempty"`
	Remedy string `json:"remedy,omitempty"`
}

// NewTunnelFailure returns a failure of all frontends of an address family.
func NewTunnelFailure(ipv6 bool, cause, remedy string) TunnelFailure {
	return TunnelFailure{IPv6: ipv6, Why: cause + ": " + remedy, Cause: cause, Remedy: remedy}
}

// TunnelFailures are the tunnel failures of one node.
type TunnelFailures []TunnelFailure

// Of returns why the node takes no packets in tunnels for a frontend, or "".
func (l TunnelFailures) Of(f Frontend) string { return l.Find(f).Why }

// Find returns the failure of a frontend, or zero.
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

// ProbeStep is a place on the way of a packet through a tunnel, at which the kernel records the packets of
// tunnel probes: see pkg/datapath/nftables/rules/tunnel-probe.nft.
type ProbeStep string

// The steps, in the order of the way.
const (
	StepArrived      ProbeStep = "arrived"   // the encapsulated packet has reached the backend's node
	StepDecapsulated ProbeStep = "unwrapped" // it has left the tunnel device
	StepRouted       ProbeStep = "routed"    // it has passed the reverse path filters, and is a local packet
	StepAdmitted     ProbeStep = "admitted"  // it has passed the firewalls, and IPVS would get it next
	StepAnswered     ProbeStep = "answered"  // a packet with the VIP as source has reached the sender's node
	StepClientSYN    ProbeStep = "syn"       // a client's SYN has passed the firewalls of the sender's node
	StepClientACK    ProbeStep = "ack"       // so has the ACK that follows, although that node saw no SYN-ACK
)

// EthernetMTU is the largest MTU that tunnels use.
const EthernetMTU = 1500

// TunnelMTU limit the packets in tunnels.
type TunnelMTU struct {
	// MTU4 and MTU6 are the smallest MTU on the way from other nodes to this node and its pods. 0 means
	// EthernetMTU.
	MTU4, MTU6 int
	// FragmentFrom is the length of an IPv6 payload from which the speaker fragments a datagram from a tunnel. It is
	// a multiple of 8, and 0 if no pod gets such datagrams.
	FragmentFrom int
}
