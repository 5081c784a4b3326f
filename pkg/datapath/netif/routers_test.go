package netif

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// uplink makes the interface up0 with 10.99.0.1/24.
func uplink(t *testing.T) {
	t.Helper()
	ip(t, "link add up0 up type dummy")
	ip(t, "address add 10.99.0.1/24 dev up0")
}

func TestKernelTellsResolvedNeighbours(t *testing.T) {
	k := realKernel(t)
	uplink(t)
	if _, err := k.HasNeighbour("up0", netip.MustParseAddr("10.99.0.2")); err == nil {
		t.Error("an interface without ARP has a result")
	}
	ip(t, "link set up0 arp on")
	ip(t, "neigh add 10.99.0.2 lladdr 02:00:00:00:00:02 dev up0 nud stale")
	ip(t, "neigh add 10.99.0.3 dev up0 nud failed")
	for addr, want := range map[string]bool{"10.99.0.2": true, "10.99.0.3": false, "10.99.0.4": false} {
		if got, err := k.HasNeighbour("up0", netip.MustParseAddr(addr)); err != nil || got != want {
			t.Errorf("%s: got %t and error %v, want %t", addr, got, err, want)
		}
	}
}

func TestKernelTellsBackupGateways(t *testing.T) {
	k := realKernel(t)
	uplink(t)
	ip(t, "-4 route add default via inet6 fe80::1 dev up0 metric 100")
	ip(t, "route add default via 10.99.0.253 metric 500")
	ip(t, "route add default via fe80::2 dev up0 metric 1024")
	gateways, err := k.DefaultGateways()
	check(t, err)
	const want = "[{10.99.0.253 up0 false true} {fe80::1%up0 up0 false false} {fe80::2%up0 up0 true false}]"
	if got := fmt.Sprint(gateways); got != want {
		t.Errorf("gateways %s, want %s", got, want)
	}
}

func TestKernelDiscardsOnlyWhatItWasLastTold(t *testing.T) {
	k := realKernel(t)
	uplink(t)
	ip(t, fmt.Sprint("rule add to 203.0.113.0/24 iif up0 blackhole priority ", discardPriority))
	expect := func(want ...string) {
		t.Helper()
		rules := ip(t, "rule") + ip(t, "-6 rule")
		for _, network := range want {
			if !strings.Contains(rules, network+" iif up0 blackhole") || strings.Count(rules, "blackhole") != len(want) {
				t.Errorf("want rules for %v in\n%s", want, rules)
			}
		}
	}
	networks := []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24"), netip.MustParsePrefix("fd51::/64")}
	for range 2 {
		check(t, k.Discard(networks, []string{"up0"}))
		expect("203.0.113.0/24", "198.51.100.0/24", "fd51::/64")
	}
	check(t, k.Discard(networks[1:], []string{"up0"}))
	expect("203.0.113.0/24", "fd51::/64")
	_, err := k.Route(nil, 0)
	check(t, err)
	expect("203.0.113.0/24")
}

func TestKernelDiscardSparesOwnAddressesWhereverTheLocalRuleStands(t *testing.T) {
	k := realKernel(t)
	uplink(t)
	for _, test := range []struct{ family, network, vip, client string }{
		{"-4", "198.51.100.0/24", "198.51.100.1", "10.99.0.77"},
		{"-6", "fd51::/64", "fd51::1", "fd52::77"},
	} {
		ip(t, "route add local "+test.vip+" dev lo")
		ip(t, test.family+" rule add lookup local priority 100")
		ip(t, test.family+" rule del priority 0")
		before := ip(t, test.family+" rule")
		for _, names := range [][2]string{{DefaultRouted, StandaloneRouted}, {StandaloneRouted, DefaultRouted}} {
			k.RoutedName = names[0]
			check(t, k.Discard([]netip.Prefix{netip.MustParsePrefix(test.network)}, []string{"up0"}))
			k.RoutedName = names[1] // the other program removes only its own rules
			check(t, k.Discard(nil, nil))
			if route := ip(t, "route get "+test.vip+" from "+test.client+" iif up0"); !strings.HasPrefix(route, "local") {
				t.Errorf("%s: the route is %s", names[0], route)
			}
			k.RoutedName = names[0]
			check(t, k.Discard(nil, nil))
			if after := ip(t, test.family+" rule"); after != before {
				t.Errorf("%s leaves rules behind:\n%s", names[0], after)
			}
		}
	}
}
