package nftables

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// clusterPrefixes begin the names of the tables and chains of Fairlead, kube-proxy and network plugins. They are
// large, and no person puts a rule there.
var clusterPrefixes = []string{DefaultTable, "kube-", "KUBE-", "cali", "CILIUM_", "CNI-"}

// blockerChains limits the chains that Blockers reads.
const blockerChains = 512

// BlockedVIPs finds the firewall rules that drop or reject a single address, and returns the chain for each address.
// BlockedVIPs reads the network namespace of the calling thread. No packet may ever match such a rule. Rules for
// networks and sets, and those of iptables-legacy, are missed.
func BlockedVIPs(context.Context) (map[netip.Addr]string, error) {
	k, err := openKernel("")
	if err != nil {
		return nil, err
	}
	defer k.close()
	found := map[netip.Addr]string{}
	for family, familyName := range map[byte]string{unix.NFPROTO_INET: "inet", unix.NFPROTO_IPV4: "ip", unix.NFPROTO_IPV6: "ip6"} {
		chains, err := k.firewallChains(family)
		if err != nil {
			return nil, err
		}
		for _, chain := range chains {
			name := fmt.Sprintf("table %s %s, chain %s", familyName, chain[0], chain[1])
			err := k.query(unix.NFT_MSG_GETRULE, family, netlink.Dump, func(rule []byte) {
				addr := blockedBy(attribute(rule, unix.NFTA_RULE_EXPRESSIONS))
				if addr.IsValid() && name > found[addr] { // the same result in any order
					found[addr] = name
				}
			}, text{unix.NFTA_RULE_TABLE, chain[0]}, text{unix.NFTA_RULE_CHAIN, chain[1]})
			if err != nil {
				return nil, fmt.Errorf("list %s of nftables: %w", name, err)
			}
		}
	}
	return found, nil
}

// firewallChains returns table and name of the chains that do not belong to the cluster.
func (k *kernel) firewallChains(family byte) (chains [][2]string, err error) {
	ofCluster := func(name string) bool {
		return slices.ContainsFunc(clusterPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	}
	err = k.query(unix.NFT_MSG_GETCHAIN, family, netlink.Dump, func(chain []byte) {
		table, name := textOf(attribute(chain, unix.NFTA_CHAIN_TABLE)), textOf(attribute(chain, unix.NFTA_CHAIN_NAME))
		if !ofCluster(table) && !ofCluster(name) && len(chains) < blockerChains {
			chains = append(chains, [2]string{table, name})
		}
	})
	if err != nil {
		return nil, fmt.Errorf("list the chains of nftables: %w", err)
	}
	return chains, nil
}

// blockedBy returns the single destination of a rule that drops or rejects, or an invalid address.
func blockedBy(expressions []byte) (addr netip.Addr) {
	loaded, refuses := false, false // the last expression has loaded the destination
	eachAttribute(expressions, func(_ uint16, expression []byte) {
		name, data := textOf(attribute(expression, unix.NFTA_EXPR_NAME)), attribute(expression, unix.NFTA_EXPR_DATA)
		switch name {
		case "cmp":
			if loaded && numberOf(attribute(data, unix.NFTA_CMP_OP)) == unix.NFT_CMP_EQ {
				addr, _ = netip.AddrFromSlice(attribute(data, unix.NFTA_CMP_DATA, unix.NFTA_DATA_VALUE))
			}
		case "reject":
			refuses = true
		case "target": // of iptables
			refuses = textOf(attribute(data, unix.NFTA_TARGET_NAME)) == "REJECT"
		case "immediate":
			refuses = isDrop(attribute(data, unix.NFTA_IMMEDIATE_DATA, unix.NFTA_DATA_VERDICT, unix.NFTA_VERDICT_CODE))
		}
		loaded = name == "payload" && loadsDestination(data)
	})
	if !refuses {
		return netip.Addr{}
	}
	return addr
}

// loadsDestination reports whether an expression payload reads the destination of IPv4 (RFC 791) or IPv6 (RFC 8200).
func loadsDestination(payload []byte) bool {
	offset, size := numberOf(attribute(payload, unix.NFTA_PAYLOAD_OFFSET)), numberOf(attribute(payload, unix.NFTA_PAYLOAD_LEN))
	return numberOf(attribute(payload, unix.NFTA_PAYLOAD_BASE)) == unix.NFT_PAYLOAD_NETWORK_HEADER &&
		(offset == 16 && size == 4 || offset == 24 && size == 16)
}
