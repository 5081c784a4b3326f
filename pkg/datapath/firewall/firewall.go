// Package firewall reads the nftables rules of other programs, to name a rule that drops packets for VIPs.
package firewall

import "github.com/fairlead/fairlead/pkg/datapath/nftables"

// The types of package nftables that concern other programs.
type (
	// DropChain is a chain of another program that drops packets by default.
	DropChain = nftables.Dropper
	// Packet is the first packet of a client's connection, or the answer to it.
	Packet = nftables.Packet
	// Verdict tells what firewalls do with a Packet.
	Verdict = nftables.Screening
)

// The functions of package nftables that concern other programs.
var (
	DropChains  = nftables.Droppers
	BlockedVIPs = nftables.BlockedVIPs
	Open        = nftables.OpenFirewalls
)
