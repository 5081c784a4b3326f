package firewall

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// UsesConntrack reports whether a firewall may have rules that use conntrack for packets on their way to IPVS. Such
// rules, for example rate limits for new connections, would miss untracked packets. The table ownTable is skipped, as
// in Open. After an error the result is true, which is the safe answer.
func UsesConntrack(ownTable string) (bool, error) {
	if hasLegacyFilterTable() {
		return true, nil
	}

	ruleset, err := Open(ownTable)
	if err != nil {
		return true, err
	}
	defer ruleset.Close()

	seen := map[chainID]bool{}
	for _, chain := range ruleset.filterChains {
		table := chainID{family: chain.family, table: chain.table}
		if chain.hook > unix.NF_INET_LOCAL_IN || seen[table] {
			continue
		}
		// Skip the tables of kube-proxy, and of a speaker that runs beside fairlead-lb. Their rules apply to other
		// addresses.
		if chain.table == "kube-proxy" || strings.HasPrefix(chain.table, nfnetlink.DefaultTable) {
			continue
		}

		seen[table] = true
		uses := false
		err := eachRule(ruleset.conn, table, func(rule []byte) {
			if !uses && !isKubernetesRule(rule) {
				uses = ruleUsesConntrack(rule)
			}
		})
		if err != nil {
			return true, fmt.Errorf("list table %s of nftables: %w", chain.table, err)
		}
		if uses {
			return true, nil
		}
	}
	return false, nil
}

// hasLegacyFilterTable reports whether iptables-legacy has a filter table. Its rules cannot be read by netlink, so they
// may use conntrack.
func hasLegacyFilterTable() bool {
	for _, file := range []string{"ip_tables_names", "ip6_tables_names"} {
		tables, _ := os.ReadFile("/proc/thread-self/net/" + file) // without the module the file is missing
		if bytes.Contains(tables, []byte("filter")) {
			return true
		}
	}
	return false
}

// isKubernetesRule reports whether a rule of iptables is in a chain of kube-proxy or kubelet, or jumps there.
func isKubernetesRule(rule []byte) bool {
	if strings.HasPrefix(nfnetlink.String(rule, unix.NFTA_RULE_CHAIN), "KUBE-") {
		return true
	}
	return slices.ContainsFunc(nfnetlink.Expressions(rule), func(e nfnetlink.Expression) bool {
		if e.Name != "immediate" {
			return false
		}
		target := nfnetlink.String(e.Data, unix.NFTA_IMMEDIATE_DATA, unix.NFTA_DATA_VERDICT, unix.NFTA_VERDICT_CHAIN)
		return strings.HasPrefix(target, "KUBE-")
	})
}

// ruleUsesConntrack reports whether a rule needs the packet's conntrack entry. It recognises iptables matches and
// targets by their names, such as conntrack, connlimit and CONNMARK. A rule with an nftables meter (dynset) also
// counts, because a meter may count connections.
func ruleUsesConntrack(rule []byte) bool {
	return slices.ContainsFunc(nfnetlink.Expressions(rule), func(e nfnetlink.Expression) bool {
		name := e.Name
		if name == "match" || name == "target" {
			name = strings.ToLower(nfnetlink.String(e.Data, unix.NFTA_MATCH_NAME))
		}
		return strings.HasPrefix(name, "conn") || slices.Contains([]string{"ct", "state", "synproxy", "dynset"}, name)
	})
}
