package firewall

import (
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
