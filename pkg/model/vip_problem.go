package model

import "net/netip"

// VIPProblem explains why a node does not serve or announce a VIP, or describes another problem of the VIP on that
// node.
type VIPProblem struct {
	// VIP is 0.0.0.0 or :: if the problem applies to all BGP routes of that IP family.
	VIP    netip.Addr `json:"vip"`
	Reason string     `json:"reason"`
}

// ProblemOf returns the problem of a VIP, or "" if the list does not have the VIP.
func ProblemOf(list []VIPProblem, vip netip.Addr) string {
	for _, w := range list {
		coversFamily := w.VIP.IsUnspecified() && w.VIP.Is4() == vip.Is4()
		if w.VIP == vip || coversFamily {
			return w.Reason
		}
	}
	return ""
}

// AddressConflict is a host on one of a node's links that answers ARP or NDP for the address of a BGP VIP.
type AddressConflict struct {
	VIP       netip.Addr `json:"vip"`
	MAC       string     `json:"mac"`
	Interface string     `json:"interface"`
}
