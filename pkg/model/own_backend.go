package model

import (
	"net/netip"
	"slices"
)

// OwnBackend is a backend of a frontend that uses one of this node's own addresses.
type OwnBackend struct {
	Frontend
	Backend netip.AddrPort
	// MayBeHostPort is true if the port may be a pod's hostPort, which is served by another program's DNAT rule instead
	// of a socket.
	MayBeHostPort bool
	// GetsForwarded is true if other nodes forward packets to this backend by direct server return (DSR), while this
	// node also load-balances the VIP.
	GetsForwarded bool
}

// OwnBackend returns the address of the frontend's backend on this node, or the zero value if there is none.
func (v *VIP) OwnBackend(frontend Frontend) netip.AddrPort {
	if i, found := slices.BinarySearchFunc(v.OwnBackends, frontend, OwnBackend.Compare); found {
		return v.OwnBackends[i].Backend
	}
	return netip.AddrPort{}
}
