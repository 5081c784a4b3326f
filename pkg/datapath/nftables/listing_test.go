package nftables

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

// nft must decode the set elements that this package writes to the intended values.
func TestKernelElementsAreReadableForNft(t *testing.T) {
	table, _ := realTable(t)
	mustSync(t, table, example)
	listed := strings.Join(strings.Fields(ruleset(t)), " ")
	for _, want := range []string{
		"10.0.0.100 . udp . 53", "fd00::100 . sctp . 36412", "{ 10.244.0.0/16 }", `"bond0.100"`,
		"10.244.2.2 : 10.0.0.2", "10.0.0.100 . 10.0.0.1 . tcp . 80 : jump snat-to-vip4",
		fmt.Sprintf("10.0.0.100 . tcp . 80 : %#x", uint32(web4.Outside().Mark)),
		"ip saddr { 192.0.2.0/24, 198.51.100.7 } accept", "ip6 saddr 2001:db8::/32 accept", "ipv4 : 1420",
	} {
		if !strings.Contains(listed, want) {
			t.Errorf("nft does not list %q:\n%s", want, listed)
		}
	}
	// The listing must also load again, because administrators save the ruleset for the next boot.
	saved := filepath.Join(t.TempDir(), "nftables.conf")
	if err := os.WriteFile(saved, []byte("flush ruleset\n"+ruleset(t)), 0o600); err != nil {
		t.Fatal(err)
	}
	nft(t, "-f", saved)
}

func TestKernelTableTellsWhichFrontendsAreOpen(t *testing.T) {
	table, _ := realTable(t)
	mustSync(t, table, example)
	for _, service := range example.VIPs.VirtualServices() {
		for port, want := range map[uint16]bool{service.Port: true, 1: false} {
			frontend := model.Frontend{Addr: service.Addr, Port: port, Proto: service.Proto}
			if open, err := table.IsOpen(frontend); open != want || err != nil {
				t.Errorf("%s: open %v, want %v; error %v", frontend.Name(), open, want, err)
			}
		}
	}
}

func TestKernelTableTellsWhichPodsHaveEgress(t *testing.T) {
	table, _ := realTable(t)
	if pods, err := table.EgressPods(); len(pods) > 0 || err != nil {
		t.Errorf("without a table the pods are %v; error %v", pods, err)
	}

	for _, state := range []model.NodeState{example, stateWithAllRules()} {
		mustSync(t, table, state)
		want := model.Map(state.Egress, func(e model.Egress) netip.Addr { return e.Pod })
		if pods, err := table.EgressPods(); !slices.Equal(pods, want) || err != nil {
			t.Errorf("the pods are %v, want %v; error %v", pods, want, err)
		}
	}
}
