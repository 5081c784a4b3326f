package firewall

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

// iptables -p tcp ! --dport 22 matches port 80.
func TestAnInvertedMatchOfIptablesIsNoMismatch(t *testing.T) {
	for _, plain := range []bool{true, false} {
		r := &ruleState{traversal: &traversal{packet: Packet{To: model.Frontend{Port: 80}}}}
		r.matchPorts([2]uint16{0, 0xffff}, [2]uint16{22, 22}, plain)
		if r.mismatch != plain || r.unsure == plain {
			t.Errorf("plain %v: mismatch %v, unsure %v", plain, r.mismatch, r.unsure)
		}
	}
}

func TestTheRemedyForAChainHasTheAddressOfItsFamily(t *testing.T) {
	for _, family := range []string{"ip", "ip6"} {
		got := DropChain{Family: family, Table: "filter", Chain: "INPUT"}.AcceptVIPs()
		if want := "INPUT " + family + " daddr"; !strings.Contains(got, want) {
			t.Errorf("the remedy is %q, want %q in it", got, want)
		}
	}
}
