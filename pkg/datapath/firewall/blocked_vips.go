package firewall

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// clusterPrefixes are the name prefixes of the tables and chains of Fairlead, kube-proxy and network plugins.
// BlockedVIPs skips those, because they are large and administrators do not add rules to them.
var clusterPrefixes = []string{nfnetlink.DefaultTable, "kube-", "KUBE-", "cali", "CILIUM_", "CNI-"}

// maxChainsPerFamily limits the chains that BlockedVIPs reads.
const maxChainsPerFamily = 512

// BlockedVIPs finds the firewall rules that drop or reject a single address, such as "ip daddr 192.0.2.1 reject", and
// returns the chain for each address. It does not check that any packet reaches the rule, and it misses rules for
// subnets and sets.
func BlockedVIPs(context.Context) (map[netip.Addr]string, error) {
	conn, err := nfnetlink.Dial()
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	chains, err := listChains(conn)
	if err != nil {
		return nil, err
	}

	found := map[netip.Addr]string{}
	chainsRead := map[byte]int{}
	for _, chain := range chains {
		if hasClusterPrefix(chain.table) || hasClusterPrefix(chain.name) || chainsRead[chain.family] >= maxChainsPerFamily {
			continue
		}

		chainsRead[chain.family]++
		name := chain.toDropChain().String()
		err := eachRule(conn, chain.chainID, func(rule []byte) {
			addr := blockedDestination(nfnetlink.Expressions(rule))
			if addr.IsValid() && name > found[addr] { // the greatest name wins, so the order of the chains does not matter
				found[addr] = name
			}
		})
		if err != nil {
			return nil, fmt.Errorf("list %s of nftables: %w", name, err)
		}
	}
	return found, nil
}

func hasClusterPrefix(name string) bool {
	return slices.ContainsFunc(clusterPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// blockedDestination returns the single destination of a rule that drops or rejects, or an invalid address.
func blockedDestination(rule []nfnetlink.Expression) (addr netip.Addr) {
	if !dropsOrRejects(rule) {
		return netip.Addr{}
	}
	loaded := false // the previous expression has loaded the destination
	for _, e := range rule {
		if loaded && e.Name == "cmp" && nfnetlink.Number(e.Data, unix.NFTA_CMP_OP) == unix.NFT_CMP_EQ {
			addr, _ = netip.AddrFromSlice(nfnetlink.Attribute(e.Data, unix.NFTA_CMP_DATA, unix.NFTA_DATA_VALUE))
		}
		loaded = e.Name == "payload" && loadsDestination(e.Data)
	}
	return addr
}

// loadsDestination reports whether a "payload" expression loads the destination address of an IPv4 (RFC 791) or IPv6
// (RFC 8200) header.
func loadsDestination(payload []byte) bool {
	offset := nfnetlink.Number(payload, unix.NFTA_PAYLOAD_OFFSET)
	size := nfnetlink.Number(payload, unix.NFTA_PAYLOAD_LEN)
	isDestination4 := offset == 16 && size == 4
	isDestination6 := offset == 24 && size == 16
	return nfnetlink.Number(payload, unix.NFTA_PAYLOAD_BASE) == unix.NFT_PAYLOAD_NETWORK_HEADER && (isDestination4 || isDestination6)
}
