package firewall

import (
	"fmt"
	"os/exec"
	"slices"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

func TestKernelDroppingChainsAreFound(t *testing.T) {
	netnstest.Enter(t)
	nft(t, `table inet firewalld {
		chain filter_INPUT { type filter hook input priority 10; ct state established accept; reject with icmpx admin-prohibited; }
		chain filter_FORWARD { type filter hook forward priority 10; iifname "fl-h" accept; counter drop; }
		chain some { type filter hook input priority 0; tcp dport 23 reject; }
		chain other { type filter hook input priority 0; ct state invalid drop; accept; }
		chain out { type filter hook output priority 0; policy drop; }
	}; table ip6 mine { chain in { type filter hook input priority 0; policy drop; }; }`)
	if out, err := exec.Command("iptables-nft", "-A", "INPUT", "-m", "comment", "--comment", "rest", "-j",
		"REJECT").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for hook, want := range map[string][]string{
		"input": {"table inet firewalld, chain filter_INPUT false", "table ip filter, chain INPUT false",
			"table ip6 mine, chain in false"},
		"forward": {"table inet firewalld, chain filter_FORWARD true"},
	} {
		found, err := DropChains(t.Context(), hook)
		var got []string
		for _, d := range found {
			got = append(got, fmt.Sprint(d, d.Names("fl-h") && !d.Names("fl") && !d.Names("fl-d")))
		}
		if !slices.Equal(got, want) || err != nil {
			t.Errorf("hook %s: found %q, want %q; error %v", hook, got, want, err)
		}
	}
}
