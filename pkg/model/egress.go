package model

import (
	"cmp"
	"net/netip"
)

// Egress is the SNAT for one pod on this node: its connections to Destinations outside the cluster use the VIP as
// source IP.
type Egress struct {
	Pod, VIP     netip.Addr
	Destinations Networks
}

// Compare orders by pod and VIP.
func (e Egress) Compare(other Egress) int {
	return cmp.Or(e.Pod.Compare(other.Pod), e.VIP.Compare(other.VIP))
}
