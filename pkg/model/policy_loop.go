package model

import "net/netip"

// Network plugins enforce NetworkPolicies in netfilter's forward hook, but IPVS sends its packets through the output
// hook. So the first packets of a connection to a pod on this node take a detour through a veth pair, the "policy
// loop", and are then forwarded to the pod. The rules in pkg/datapath/nftables/rules/loop.nft use the same names and
// marks as this file.

// The two ends of the policy loop's veth pair. Network plugins and network managers ignore interfaces whose names start
// with veth.
const (
	LoopOut = "veth-fl-out"
	LoopIn  = "veth-fl-in"
)

// The packet marks that routing rules match for the policy loop. Only the bits in RouteMask are compared, because
// kube-proxy and network plugins use the others.
const (
	LoopLeaves  Mark = 0xfa000071 // routes a packet into the loop
	LoopReturns Mark = 0xfa000073 // marks a packet that has come back from the loop
	RouteMask   Mark = 0xff0000ff
)

// PolicyLoop lists the local pods whose connections start with the detour that makes NetworkPolicies apply (see
// LoopOut).
type PolicyLoop struct {
	Pods []netip.Addr
	// SourceIPs maps each pod to the source IP that the node uses to reach it. Pods without a route have no entry.
	SourceIPs map[netip.Addr]netip.Addr
}
