package netif

import (
	"net/netip"
	"os/exec"
	"strings"
	"testing"
)

func TestKernelDecapsulatedPacketsAreLocal(t *testing.T) {
	k := realKernel(t)
	vips := []netip.Addr{netip.MustParseAddr("10.0.0.100"), netip.MustParseAddr("fd00::100")}
	ends := []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}
	clients := []string{"10.0.0.9", "fd00::9"}
	devices := []string{"tunl0", "ip6tnl0"}
	route := func(i int, device string) string {
		out, err := exec.Command("ip", "route", "get", vips[i].String(), "from", clients[i], "iif",
			device).CombinedOutput()
		if err != nil {
			return err.Error() + ": " + string(out)
		}
		return string(out)
	}
	for _, step := range []struct {
		vips  []netip.Addr
		local [2]bool
	}{
		{nil, [2]bool{}}, {vips, [2]bool{true, true}}, {vips[1:], [2]bool{false, true}}, {nil, [2]bool{}},
	} {
		if _, err := k.ConfigureDecap(step.vips, ends); err != nil {
			t.Fatal(err)
		}
		if again, err := k.ConfigureDecap(step.vips, ends); again != 0 || err != nil {
			t.Errorf("%v a second time: %d changes, error %v", step.vips, again, err)
		}
		for i, want := range step.local {
			if got := route(i, devices[i]); strings.HasPrefix(got, "local") != want {
				t.Errorf("%v: the route from %s is %q, local %v", step.vips, devices[i], got, want)
			}
			if got := route(i, "eth0"); strings.HasPrefix(got, "local") {
				t.Errorf("%v: the route from eth0 is %q", step.vips, got)
			}
		}
	}
}
