package setup

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestOnlyServicesOfARecordedVIPCanBeAdopted(t *testing.T) {
	vip, other := netip.MustParseAddr("192.0.2.10"), netip.MustParseAddr("192.0.2.11")
	for name, test := range map[string]struct {
		balanced, bound        netip.Addr
		hasKeepalived, adopted bool
	}{
		"nobody has taken over":               {vip, other, false, false},
		"another program has the address":     {vip, vip, false, true},
		"keepalived stands by":                {vip, other, true, true},
		"keepalived balances another address": {other, other, true, false},
	} {
		got := findAdoptedVIP([]model.Frontend{{Addr: test.balanced}}, []netip.Addr{vip}, []netip.Addr{test.bound}, test.hasKeepalived)
		if got.IsValid() != test.adopted {
			t.Errorf("%s: found %v", name, got)
		}
	}
}
