package model

import (
	"net/netip"
	"time"
)

// AddressClaim is an ARP or NDP packet in which another host uses an address, or probes whether it is free.
type AddressClaim struct {
	Addr      netip.Addr
	Interface string // the local interface on which the packet arrived
	MAC       string // the other host's MAC address, such as 02:00:00:00:00:01
	// Probing is true if the host does not use the address yet, and is only checking whether it is free.
	Probing bool
	// Unconfirmed is true if the reply may have come from a switch's ARP cache instead of a live host. The caller must
	// probe again.
	Unconfirmed bool
	At          time.Time
}
