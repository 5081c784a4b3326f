package model

import "net/netip"

// Connection is an established TCP connection that passes a node.
type Connection struct {
	// Client has connected to To, and reaches Backend. Without NAT, Backend is To for conntrack.
	Client, To, Backend netip.AddrPort

	// Only conntrack knows the other fields.

	// SourceIP is the address that the backend sees.
	SourceIP netip.Addr
	// Replied says that this node has seen a packet of the backend.
	Replied bool
	// DNAT says that a rule has chosen the backend, and not IPVS.
	DNAT bool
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
