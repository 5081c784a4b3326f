package model

import (
	"net/netip"
	"slices"
)

// OwnBackend is the backend of a frontend at an address of this node.
type OwnBackend struct {
	Frontend
	Backend netip.AddrPort
	// MayBeHostPort says that the DNAT of another program may serve the port, instead of a socket.
	MayBeHostPort bool
	// GetsForwarded says that other nodes send it packets by DSR while this node balances, too.
	GetsForwarded bool
}

// OwnBackend returns this node's backend of a frontend, or an invalid address.
func (v *VIP) OwnBackend(frontend Frontend) netip.AddrPort {
	if i, found := slices.BinarySearchFunc(v.OwnBackends, frontend, OwnBackend.Compare); found {
		return v.OwnBackends[i].Backend
	}
	return netip.AddrPort{}
}
