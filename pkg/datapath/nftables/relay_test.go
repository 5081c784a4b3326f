package nftables

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelRulesOfTheRelayAreReadBackAndGo(t *testing.T) {
	table, _ := realTable(t)
	v4, v6 := frontend("192.0.2.10:80", model.TCP), frontend("[2001:db8::10]:80", model.TCP)
	plain := model.NodeState{VIPs: model.Serving(servers(model.Masquerade, v4, v6)...)}
	relayed := model.NodeState{VIPs: model.Serving(servers(model.Masquerade, v4, v6)...), Shared: model.Shared{UsesRelay: true}}
	relayed.VIPs[0].Relayed = []model.Relayed{{Frontend: v4, ProxyProtocol: 2}}
	relayed.VIPs[1].Relayed = []model.Relayed{{Frontend: v6, ProxyProtocol: 1, Refused: true}}
	if !synced(t, table, relayed) || synced(t, table, relayed) {
		t.Error("the first Sync must write, and the second must not")
	}
	for _, want := range []string{"192.0.2.10 . tcp . 80 : 7478", "2001:db8::10 . tcp . 80 : 0", "chain relay-"} {
		if text := ruleset(t); !strings.Contains(text, want) {
			t.Errorf("the table lacks %q:\n%s", want, text)
		}
	}
	if err := table.Apply(t.Context(), relayed, plain); err != nil || strings.Contains(ruleset(t), "chain relay-") {
		t.Errorf("without a header the table is (%v):\n%s", err, ruleset(t))
	}
}

func TestKernelFirewallsSeeThePortOfTheRelay(t *testing.T) {
	const closed, both = "type filter hook input priority 0; policy drop; ", "drops [10.1.0.1 203.0.113.1]"
	netnstest.Enter(t)
	for rules, want := range map[string]string{
		closed + "tcp dport 80 accept":                                   both,
		closed + "tcp dport 7478 accept":                                 "passes",
		closed + "ct status dnat accept":                                 "passes",
		"type filter hook input priority 200; policy drop":               both,
		"type filter hook prerouting priority -300; tcp dport 80 drop":   both,
		"type filter hook prerouting priority -300; tcp dport 7478 drop": "passes",
	} {
		nft(t, "flush ruleset; table inet site { chain in { "+rules+"; }; }")
		if got := fateOf(t, Packet{In: "eth0", ProxyProtocol: 2}); got != want {
			t.Errorf("%s: %s, want %s", rules, got, want)
		}
	}
}

func TestConnectionsToTheRelayAreNotDiverted(t *testing.T) {
	vip := netip.MustParseAddr("192.0.2.10")
	if unbalanced([]netip.Addr{vip})(flow{dst: netip.AddrPortFrom(vip, 80), replySrc: netip.AddrPortFrom(vip, model.RelayPortV1)}) {
		t.Error("conntrack would forget a client of the relay")
	}
}
