package model

import (
	"net/netip"
	"time"
)

// AddressClaim is an ARP or NDP packet of another host that uses an address, or is about to use it.
type AddressClaim struct {
	Addr      netip.Addr
	Interface string // of this host, where the packet arrived
	MAC       string // of the other host, such as 02:00:00:00:00:01
	// Probing says that the host does not use the address yet, but probes for other users.
	Probing bool
	// Unconfirmed says that the answer may come from the ARP cache of a switch. Another probe must decide that.
	Unconfirmed bool
	At          time.Time
}
