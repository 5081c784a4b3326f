package nftables

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Names of the sets of rules/untracked.nft.
const untracked4, untracked6 = "untracked4", "untracked6"

func appendUntracked(elements []element, frontends []model.Frontend) []element {
	for _, f := range frontends {
		elements = append(elements, frontendElement(f, untracked4, untracked6))
	}
	return elements
}

// NATedFrontends returns the addresses and ports with TCP connections from outside the cluster that went to
// another address, and so would break without conntrack. It reads the whole conntrack table of the calling
// thread's namespace, and may run at the same time as the other methods.
func (t *Table) NATedFrontends(s model.Shared) (map[netip.AddrPort]bool, error) {
	found, senders := map[netip.AddrPort]bool{}, model.SetOf(s.TunnelPeers)
	return found, t.forget(func(f flow) bool {
		client := f.src.Addr()
		if f.proto == unix.IPPROTO_TCP && f.replySrc != f.dst && !found[f.dst] && !senders[client] &&
			!slices.ContainsFunc(s.MasqueradedNetworks, func(network netip.Prefix) bool { return network.Contains(client) }) {
			found[f.dst] = true
		}
		return false
	})
}

// FirewallUsesConntrack reports whether a firewall in the calling thread's namespace may ask conntrack about packets on
// their way to IPVS. Its rules for new connections, such as limits, would miss untracked packets. FirewallUsesConntrack may
// run at the same time as the other methods.
func (t *Table) FirewallUsesConntrack() (bool, error) {
	for _, file := range []string{"ip_tables_names", "ip6_tables_names"} {
		// Nobody can read the rules of iptables-legacy by netlink. Without its module the file is missing.
		if tables, _ := os.ReadFile("/proc/thread-self/net/" + file); bytes.Contains(tables, []byte("filter")) {
			return true, nil
		}
	}
	f, err := OpenFirewalls(t.name)
	if err != nil {
		return true, err
	}
	defer f.Close()
	// The rules of Kubernetes concern other addresses, and so do those of a speaker beside fairlead-lb.
	read := map[chainName]bool{}
	for _, chain := range f.chains {
		table := chainName{family: chain.family, table: chain.table}
		if chain.hook > unix.NF_INET_LOCAL_IN || read[table] || chain.table == "kube-proxy" ||
			strings.HasPrefix(chain.table, DefaultTable) {
			continue
		}
		read[table] = true
		asks := false
		if err := f.kernel.query(unix.NFT_MSG_GETRULE, chain.family, netlink.Dump, func(rule []byte) {
			asks = asks || !isKubernetes(rule) && asksConntrack(attribute(rule, unix.NFTA_RULE_EXPRESSIONS))
		}, text{unix.NFTA_RULE_TABLE, chain.table}); err != nil {
			return true, fmt.Errorf("list table %s of nftables: %w", chain.table, err)
		}
		if asks {
			return true, nil
		}
	}
	return false, nil
}

// isKubernetes reports whether a rule of iptables is in a chain of kube-proxy or kubelet, or jumps there.
func isKubernetes(rule []byte) bool {
	chains := [][]byte{attribute(rule, unix.NFTA_RULE_CHAIN)}
	eachAttribute(attribute(rule, unix.NFTA_RULE_EXPRESSIONS), func(_ uint16, expression []byte) {
		if textOf(attribute(expression, unix.NFTA_EXPR_NAME)) == "immediate" {
			chains = append(chains, attribute(expression, unix.NFTA_EXPR_DATA, unix.NFTA_IMMEDIATE_DATA,
				unix.NFTA_DATA_VERDICT, unix.NFTA_VERDICT_CHAIN))
		}
	})
	return slices.ContainsFunc(chains, func(name []byte) bool { return bytes.HasPrefix(name, []byte("KUBE-")) })
}

// asksConntrack reports whether the expressions of a rule need the connection of a packet. Matches and targets
// of iptables have names such as conntrack, connlimit and CONNMARK. A meter may count connections.
func asksConntrack(expressions []byte) (asks bool) {
	eachAttribute(expressions, func(_ uint16, expression []byte) {
		name := textOf(attribute(expression, unix.NFTA_EXPR_NAME))
		if name == "match" || name == "target" {
			name = strings.ToLower(textOf(attribute(expression, unix.NFTA_EXPR_DATA, unix.NFTA_MATCH_NAME)))
		}
		asks = asks || strings.HasPrefix(name, "conn") ||
			slices.Contains([]string{"ct", "state", "synproxy", "dynset"}, name)
	})
	return asks
}
