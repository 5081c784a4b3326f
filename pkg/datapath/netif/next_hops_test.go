package netif

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelRoutesToVIPsLeadToTheirNextHop(t *testing.T) {
	k := realKernel(t)
	runIP(t, "route add default via 10.0.0.254")
	runIP(t, "route add default via fd00::254")
	state := func() string {
		return runIP(t, "-4 rule") + runIP(t, "-6 rule") + runIP(t, "route show table all")
	}
	before := state()
	sync := func(hops []model.NextHop, wantChanges bool) {
		t.Helper()
		if changed, err := k.SyncNextHops(hops); err != nil || (changed > 0) != wantChanges {
			t.Fatalf("%d changes and error %v, want changes: %v", changed, err, wantChanges)
		}
	}
	for _, node := range []string{"2", "3"} {
		hops := []model.NextHop{
			{VIP: netip.MustParseAddr("198.51.100.1"), Via: netip.MustParseAddr("10.0.0." + node), Interface: "eth0"},
			{VIP: netip.MustParseAddr("198.51.100.2"), Via: netip.MustParseAddr("10.0.0." + node), Interface: "gone"},
			{VIP: netip.MustParseAddr("fd51::1"), Via: netip.MustParseAddr("fd00::" + node), Interface: "eth0"},
		}
		sync(hops, true)
		sync(hops, false)
		for vip, via := range map[string]string{
			"198.51.100.1": "10.0.0." + node, "198.51.100.2": "10.0.0.254", "fd51::1": "fd00::" + node, "fd51::2": "fd00::254",
		} {
			if got := runIP(t, "route get "+vip); !strings.Contains(got, "via "+via+" ") {
				t.Errorf("the route to %s is %q, want one via %s", vip, got, via)
			}
		}
	}
	sync(nil, true)
	sync(nil, false)
	if after := state(); after != before {
		t.Errorf("without next hops the node has\n%s\nwant\n%s", after, before)
	}
}
