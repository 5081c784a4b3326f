package model

import (
	"net/netip"
	"slices"
)

// Closure says why the trials of a node's tunnels fail. Other nodes then masquerade connections to the
// backends of this node.
type Closure struct {
	IPv6 bool `json:"ipv6,omitempty"`
	// Frontends has the Name of each frontend that fails. Empty: all of the address family.
	Frontends []string `json:"frontends,omitempty"`
	Why       string   `json:"why"`
}

// Closures are the closures of one node.
type Closures []Closure

// Of returns why the node takes no packets in tunnels for a frontend, or "".
func (l Closures) Of(f Frontend) string {
	for _, c := range l {
		if c.IPv6 == f.Addr.Is6() && (len(c.Frontends) == 0 || slices.Contains(c.Frontends, f.Name())) {
			return c.Why
		}
	}
	return ""
}

// Name returns the address, port and protocol of a frontend, as in 192.0.2.1:80/TCP.
func (f Frontend) Name() string {
	return netip.AddrPortFrom(f.Addr, f.Port).String() + "/" + string(f.Proto)
}

// Step is a place on the way of a packet through a tunnel, at which the kernel records the packets of
// trials: see pkg/datapath/nftables/rules/trial.nft.
type Step string

// The steps, in the order of the way.
const (
	Arrived   Step = "arrived"   // the wrapped packet has reached the backend's node
	Unwrapped Step = "unwrapped" // it has left the tunnel device
	Routed    Step = "routed"    // it has passed the reverse path filters, and is a local packet
	Admitted  Step = "admitted"  // it has passed the firewalls, and IPVS would get it next
	Answered  Step = "answered"  // a packet with the VIP as source has reached the sender's node
	ClientSYN Step = "syn"       // a client's SYN has passed the firewalls of the sender's node
	ClientACK Step = "ack"       // so has the ACK that follows, although that node saw no SYN-ACK
)

// EthernetMTU is the largest MTU that tunnels use.
const EthernetMTU = 1500

// Sizes limit the packets in tunnels.
type Sizes struct {
	// MTU4 and MTU6 are the smallest MTU on the way from other nodes to this node and its pods. 0 means
	// EthernetMTU.
	MTU4, MTU6 int
	// Split is the length of an IPv6 payload from which the speaker splits a datagram from a tunnel. It is
	// a multiple of 8, and 0 if no pod gets such datagrams.
	Split int
}
