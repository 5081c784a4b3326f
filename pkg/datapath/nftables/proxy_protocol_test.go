package nftables

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelRulesOfTheRelayAreReadBackAndGo(t *testing.T) {
	table, _ := realTable(t)
	v4, v6 := frontend("192.0.2.10:80", model.TCP), frontend("[2001:db8::10]:80", model.TCP)
	plain := model.NodeState{VIPs: model.Serving(virtualServices(model.Masquerade, v4, v6)...)}
	relayed := model.NodeState{VIPs: model.Serving(virtualServices(model.Masquerade, v4, v6)...), Shared: model.Shared{UsesRelay: true}}
	relayed.VIPs[0].Relayed = []model.Relayed{{Frontend: v4, ProxyProtocol: 2}}
	relayed.VIPs[1].Relayed = []model.Relayed{{Frontend: v6, ProxyProtocol: 1, Refused: true}}
	if !mustSync(t, table, relayed) || mustSync(t, table, relayed) {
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

func TestConnectionsToTheRelayAreNotFlushed(t *testing.T) {
	vip := netip.MustParseAddr("192.0.2.10")
	if matchNotLoadBalanced([]netip.Addr{vip})(flow{dst: netip.AddrPortFrom(vip, 80), replySrc: netip.AddrPortFrom(vip, model.RelayPortV1)}) {
		t.Error("conntrack would forget a client of the relay")
	}
}
