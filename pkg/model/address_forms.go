package model

import (
	"net/netip"
	"slices"
)

// AddressForms lists the VIPs that must not simply be an address of their interface, because another program would react
// to that. The node answers ARP and NDP for a VIP in every form.
type AddressForms struct {
	// Unbound are the sorted VIPs that must not be local addresses at all: see VIP.Unbound.
	Unbound []netip.Addr
	// Unlisted is true if VIPs should stay out of the output of "hostname -I": see Shared.UnlistsVIPs.
	Unlisted bool
	// LooseARP names the interfaces that answer ARP for the addresses of other devices. Only their IPv4 VIPs can be unlisted.
	LooseARP []string
}

// Equal reports whether both values give each VIP the same form.
func (f AddressForms) Equal(other AddressForms) bool {
	return f.Unlisted == other.Unlisted && slices.Equal(f.Unbound, other.Unbound) && slices.Equal(f.LooseARP, other.LooseARP)
}
