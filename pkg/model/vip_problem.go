package model

import "net/netip"

// VIPProblem says why a node does not serve or announce a VIP, or what harms the VIP there.
type VIPProblem struct {
	// VIP is unspecified if the node announces no route of this family.
	VIP    netip.Addr `json:"vip"`
	Reason string     `json:"reason"`
}

// ProblemOf returns the problem of a VIP, or "" if the list does not have the VIP.
func ProblemOf(list []VIPProblem, vip netip.Addr) string {
	for _, w := range list {
		if w.VIP == vip || w.VIP.IsUnspecified() && w.VIP.Is4() == vip.Is4() {
			return w.Reason
		}
	}
	return ""
}

// AddressConflict is a machine on a link of a node that answers for the address of a VIP by BGP.
type AddressConflict struct {
	VIP       netip.Addr `json:"vip"`
	MAC       string     `json:"mac"`
	Interface string     `json:"interface"`
}
