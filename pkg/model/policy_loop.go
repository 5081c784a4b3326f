package model

import "net/netip"

// Network plugins enforce NetworkPolicies in the forward hook, and IPVS sends packets by the output hook.
// So the first packets of a connection to a pod of this node take the policy loop through a veth pair, and are
// then forwarded to the pod. pkg/datapath/nftables/rules/loop.nft has the rules, with the same names and marks.

// The ends of the loop. Network plugins and network managers ignore names that begin with veth.
const (
	LoopOut = "veth-fl-out"
	LoopIn  = "veth-fl-in"
)

// Marks by which the kernel finds routes, and the bits that count. The other bits belong to kube-proxy and
// to network plugins.
const (
	LoopLeaves  Mark = 0xfa000071 // leads into the loop
	LoopReturns Mark = 0xfa000073 // a packet from the loop
	RouteMask   Mark = 0xff0000ff
)

// PolicyLoop describes the pods whose first packets take the loop.
type PolicyLoop struct {
	Pods []netip.Addr
	// SourceIPs has the address from which the node reaches a pod, if there is a route.
	SourceIPs map[netip.Addr]netip.Addr
}
