package model

import "net/netip"

// Withheld is a route that a node should announce by BGP, and does not.
type Withheld struct {
	// VIP is unspecified if the node announces no route of this family.
	VIP    netip.Addr `json:"vip"`
	Reason string     `json:"reason"`
}

// WhyWithheld returns why a node has no route for a VIP, or "" if the list does not have the VIP.
func WhyWithheld(list []Withheld, vip netip.Addr) string {
	for _, w := range list {
		if w.VIP == vip || w.VIP.IsUnspecified() && w.VIP.Is4() == vip.Is4() {
			return w.Reason
		}
	}
	return ""
}

// Occupant is a machine on a link of a node that answers for the address of a VIP by BGP.
type Occupant struct {
	VIP       netip.Addr `json:"vip"`
	MAC       string     `json:"mac"`
	Interface string     `json:"interface"`
}
