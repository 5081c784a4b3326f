// Package firewall reads the nftables and iptables-nft rules of other programs, such as firewalld, ufw and Docker,
// to name the chain that drops packets for VIPs. It changes no rule and sends no packet. It reads the network
// namespace of the calling thread, and cannot see iptables-legacy or eBPF.
//
//   - DropChains finds the chains that drop by default.
//   - BlockedVIPs finds the rules that drop or reject a single address.
//   - Open returns a Ruleset, which evaluates the rules for a given packet.
//   - Flowtables finds the flowtables, which may offload connections past IPVS.
//   - UsesConntrack finds rules that would miss untracked packets.
package firewall

import (
	"fmt"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// families are the families of tables that see IP packets.
var families = []byte{unix.NFPROTO_INET, unix.NFPROTO_IPV4, unix.NFPROTO_IPV6}

// chainID identifies a chain. With an empty name it stands for all chains of the table.
type chainID struct {
	family      byte
	table, name string
}

// toDropChain converts c to the exported type DropChain.
func (c chainID) toDropChain() DropChain {
	return DropChain{Family: nfnetlink.FamilyName(c.family), Table: c.table, Chain: c.name}
}

// chainInfo describes a chain. Only a base chain has a type, a hook, a priority and a policy.
type chainInfo struct {
	chainID
	isBase     bool
	chainType  string // the type: filter, nat or route
	hook       uint64
	priority   int32
	policyDrop bool
}

// listChains returns the chains of all tables, in the order of families.
func listChains(conn *nfnetlink.Conn) (chains []chainInfo, err error) {
	for _, family := range families {
		err := conn.Query(unix.NFT_MSG_GETCHAIN, family, netlink.Dump, func(attributes []byte) {
			chains = append(chains, parseChain(family, attributes))
		})
		if err != nil {
			return nil, fmt.Errorf("list the chains of nftables: %w", err)
		}
	}
	return chains, nil
}

func parseChain(family byte, attributes []byte) chainInfo {
	hook := nfnetlink.Attribute(attributes, unix.NFTA_CHAIN_HOOK)
	return chainInfo{
		chainID: chainID{
			family: family,
			table:  nfnetlink.String(attributes, unix.NFTA_CHAIN_TABLE),
			name:   nfnetlink.String(attributes, unix.NFTA_CHAIN_NAME),
		},
		isBase:     hook != nil,
		chainType:  nfnetlink.String(attributes, unix.NFTA_CHAIN_TYPE),
		hook:       nfnetlink.Number(hook, unix.NFTA_HOOK_HOOKNUM),
		priority:   int32(nfnetlink.Number(hook, unix.NFTA_HOOK_PRIORITY)),
		policyDrop: nfnetlink.IsDrop(nfnetlink.Attribute(attributes, unix.NFTA_CHAIN_POLICY)),
	}
}

// eachRule calls visit with the attributes of each rule of a chain, in their order.
func eachRule(conn *nfnetlink.Conn, chain chainID, visit func(rule []byte)) error {
	filter := []netlink.Attribute{nfnetlink.StringAttr(unix.NFTA_RULE_TABLE, chain.table)}
	if chain.name != "" {
		filter = append(filter, nfnetlink.StringAttr(unix.NFTA_RULE_CHAIN, chain.name))
	}
	return conn.Query(unix.NFT_MSG_GETRULE, chain.family, netlink.Dump, visit, filter...)
}

// dropsOrRejects reports whether a rule drops or rejects the packets that it matches.
func dropsOrRejects(rule []nfnetlink.Expression) (drops bool) {
	for _, e := range rule {
		switch e.Name {
		case "reject":
			drops = true
		case "target": // an iptables-nft target
			drops = nfnetlink.String(e.Data, unix.NFTA_TARGET_NAME) == "REJECT"
		case "immediate":
			code := nfnetlink.Attribute(e.Data, unix.NFTA_IMMEDIATE_DATA, unix.NFTA_DATA_VERDICT, unix.NFTA_VERDICT_CODE)
			drops = nfnetlink.IsDrop(code)
		}
	}
	return drops
}

// dropsAll reports whether a rule drops or rejects without a condition, as "counter drop" does.
func dropsAll(rule []nfnetlink.Expression) bool {
	for _, e := range rule {
		switch e.Name {
		case "counter", "log", "reject", "target", "immediate":
		case "match": // an iptables-nft match
			if nfnetlink.String(e.Data, unix.NFTA_MATCH_NAME) != "comment" {
				return false
			}
		default:
			return false
		}
	}
	return dropsOrRejects(rule)
}
