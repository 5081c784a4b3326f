package tests

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// hasIPVSMode reports whether kube-proxy runs in ipvs mode.
func hasIPVSMode(t *testing.T, s *scenario.Scenario) bool {
	t.Helper()
	_, err := s.Output(t.Context(), "n1", "ip", "link", "show", "kube-ipvs0")
	return err == nil
}

// rejectsTable keeps the source ports of connections whose first SYN enters the INPUT chain of iptables, and does not
// leave it. That chain has priority 0. Fairlead's own chains come earlier and later.
const rejectsTable = `table %[1]s rejects {
	set ports { type inet_service; flags dynamic; }
	set retransmitted { type inet_service; flags dynamic; }
	chain before {
		type filter hook input priority -1;
		%[1]s daddr %[2]s tcp dport 80 ct state new tcp sport @ports add @retransmitted { tcp sport }
		%[1]s daddr %[2]s tcp dport 80 ct state new add @ports { tcp sport }
	}
	chain after {
		type filter hook input priority 1;
		%[1]s daddr %[2]s tcp dport 80 tcp sport != @retransmitted delete @ports { tcp sport }
	}
}`

// watchRejects counts the connections to a VIP that kube-proxy rejects on a node. The count explains a failed test.
// Only kube-proxy in ipvs mode beside an isolated datapath rejects connections. In other labs the count is zero.
func watchRejects(t *testing.T, s *scenario.Scenario, node string, addr netip.Addr) (stop func() int) {
	t.Helper()
	if !isIsolated(t, s) || !hasIPVSMode(t, s) {
		return func() int { return 0 }
	}
	family := "ip6"
	if addr.Is4() {
		family = "ip"
	}
	nft := func(command string) string {
		out, err := s.Output(context.Background(), node, "nft", command)
		must(t, err)
		return out
	}
	nft(fmt.Sprintf(rejectsTable, family, addr))
	return func() int {
		defer nft("delete table " + family + " rejects")
		_, ports, found := strings.Cut(nft("list set "+family+" rejects ports"), "elements")
		if !found {
			return 0
		}
		return 1 + strings.Count(ports, ",")
	}
}
