package netif

import (
	"net/netip"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
)

func TestKernelRoutedVIPsAreOnADeviceOfTheirOwn(t *testing.T) {
	k := realKernel(t)
	vips := []netip.Addr{netip.MustParseAddr("10.9.9.9"), netip.MustParseAddr("fd09::9")}
	route := func(want int, lifetime time.Duration, vips ...netip.Addr) {
		t.Helper()
		changed, err := k.Route(vips, lifetime)
		check(t, err)
		if changed != want {
			t.Errorf("%d VIPs changed, want %d", changed, want)
		}
	}
	route(2, time.Minute, vips...)
	route(0, time.Minute, vips...)
	link, err := netlink.LinkByName(DefaultRouted)
	check(t, err)
	addresses, err := netlink.AddrList(link, netlink.FAMILY_ALL)
	check(t, err)
	var have []netip.Addr
	for _, a := range addresses {
		if p, _ := prefixOf(a.IPNet); !p.Addr().IsLinkLocalUnicast() {
			have = append(have, p.Addr())
			if a.ValidLft <= 0 || a.ValidLft > 60 {
				t.Errorf("%s lives for %d s", p.Addr(), a.ValidLft)
			}
		}
	}
	if !slices.Equal(have, vips) {
		t.Errorf("the device has %v, want %v", have, vips)
	}
	own, err := k.Own()
	check(t, err)
	interfaces, err := k.Interfaces()
	check(t, err)
	if slices.Contains(own, vips[0]) || len(mustListBound(t, k)) > 0 || slices.ContainsFunc(interfaces,
		func(i Interface) bool { return i.Name == DefaultRouted }) {
		t.Errorf("routed VIPs count as the node's own (%v), or as bound (%v)", own, mustListBound(t, k))
	}
	route(1, 0, vips[1])
	route(1, 0)
	if _, err := netlink.LinkByName(DefaultRouted); err == nil {
		t.Error("the device is left without VIPs")
	}
}

func TestKernelGatewaysAreThoseOfDefaultRoutes(t *testing.T) {
	k := realKernel(t)
	expect := func(want ...string) {
		t.Helper()
		gateways, err := k.Gateways()
		check(t, err)
		var got []string
		for _, gateway := range gateways {
			got = append(got, gateway.String())
		}
		if !slices.Equal(got, want) {
			t.Errorf("gateways %v, want %v", got, want)
		}
	}
	expect()
	run(t, "ip", "-6", "route", "add", "default", "via", "fe80::1", "dev", "eth0")
	expect("fe80::1%eth0")
	run(t, "ip", "route", "add", "10.7.0.0/16", "via", "10.0.0.7")
	run(t, "ip", "route", "add", "default", "nexthop", "via", "10.0.0.9", "nexthop", "via", "10.0.0.8")
	expect("10.0.0.8", "10.0.0.9", "fe80::1%eth0")
}

// run runs a command in the namespace of the test.
func run(t *testing.T, command ...string) {
	t.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v: %s", command, err, out)
	}
}
