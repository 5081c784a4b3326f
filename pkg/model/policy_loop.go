package model

import "net/netip"

// Network plugins enforce NetworkPolicies in netfilter's forward hook, but IPVS sends its packets through the output
// hook. So the first packets of a connection to a pod on this node take a detour through a veth pair, the "policy
// loop", and are then forwarded to the pod. The rules in pkg/datapath/nftables/rules/loop.nft use the same names and
// marks as this file.

// The names of the two ends of the policy loop, a veth pair through which packets to local pods are routed so that
// NetworkPolicies apply to them. The names start with veth, because network plugins and network managers ignore such
// interfaces.
const (
	LoopOut = "veth-fl-out"
	LoopIn  = "veth-fl-in"
)

// The packet marks that route packets through the policy loop, the veth pair that makes NetworkPolicies apply to local
// pods. Routing rules compare only the bits in RouteMask, because kube-proxy and network plugins use the other bits.
const (
	LoopLeaves  Mark = 0xfa000071 // routes a packet into the loop
	LoopReturns Mark = 0xfa000073 // marks a packet that has come back from the loop
	RouteMask   Mark = 0xff0000ff
)

// PolicyLoop lists the pods on this node that are reached through the policy loop. That is a veth pair through which
// the first packets of each connection are routed, so that they pass netfilter's forward hook, where NetworkPolicies
// are enforced.
type PolicyLoop struct {
	Pods []netip.Addr
	// SourceIPs maps each pod to the source IP that the node uses to reach it. Pods without a route have no entry.
	SourceIPs map[netip.Addr]netip.Addr
}
