package model

import "net/netip"

// Connection is an established TCP connection that passes through a node.
type Connection struct {
	// Client has connected to the address To, and is forwarded to Backend. If the connection was read from conntrack
	// and has no NAT, Backend equals To.
	Client, To, Backend netip.AddrPort

	// The remaining fields are set only if the connection was read from conntrack.

	// SourceIP is the address that the backend sees.
	SourceIP netip.Addr
	// Replied is true if this node has seen a packet from the backend.
	Replied bool
	// DNAT is true if a netfilter DNAT rule, rather than IPVS, has chosen the backend.
	DNAT bool
	// Passed is true if this node passes the connection to an old holder of the VIP.
	Passed bool
	// Kept is true if a new holder of the VIP has passed a packet of the connection to this node.
	Kept bool
}

// Frontend returns the port to which the client has connected.
func (c Connection) Frontend() Frontend {
	return Frontend{Addr: c.To.Addr(), Port: c.To.Port(), Proto: TCP}
}

// Socket is a connected TCP socket of a node.
type Socket struct {
	Local, Remote netip.AddrPort
	User          uint32
}
