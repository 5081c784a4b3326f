package model

import (
	"cmp"
	"net/netip"
)

// Egress is the SNAT of a pod of this node: its connections to some networks outside the cluster get a VIP as source IP.
type Egress struct {
	Pod, VIP     netip.Addr
	Destinations Networks
}

// Compare orders by pod and VIP.
func (e Egress) Compare(other Egress) int {
	return cmp.Or(e.Pod.Compare(other.Pod), e.VIP.Compare(other.VIP))
}
