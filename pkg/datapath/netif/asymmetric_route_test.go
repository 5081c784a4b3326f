package netif

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

func TestKernelAsymmetricRoutesAreFound(t *testing.T) {
	k := realKernel(t)
	check(t, netnstest.Dummy("eth1", "10.99.0.1/24"))
	runIP(t, "route add default via 10.0.0.254")
	runIP(t, "-6 route add default via fd00::254")
	want := func(want ...AsymmetricRoute) {
		t.Helper()
		if got, err := k.AsymmetricRoutes(); !slices.Equal(got, want) || err != nil {
			t.Errorf("detours %+v (error %v), want %+v", got, err, want)
		}
	}
	want(AsymmetricRoute{Network: netip.MustParsePrefix("10.99.0.0/24"), Interface: "eth1", Answers: "eth0"})
	runIP(t, "route add default via 10.99.0.254 dev eth1 table 100")
	runIP(t, "rule add from 10.99.0.0/24 table 100")
	want()
	runIP(t, "-6 route del default")
	want(AsymmetricRoute{Network: netip.MustParsePrefix("fd00::/64"), Interface: "eth0"})
}
