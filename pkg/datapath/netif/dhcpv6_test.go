package netif

import (
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestKernelFindsTheNetworkOfADHCPv6Address(t *testing.T) {
	k := realKernel(t)
	link, err := k.linkByName("eth0")
	check(t, err)
	for prefix, route := range map[string]netlink.Route{
		"fd01::": {Protocol: unix.RTPROT_RA},
		"fd02::": {Protocol: unix.RTPROT_RA, Gw: net.ParseIP("fe80::1")},
		"fd03::": {Protocol: unix.RTPROT_STATIC},
		"fd04::": {Protocol: unix.RTPROT_KERNEL, Priority: vipNetworkMetric},
	} {
		lease := &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(prefix + "7")), PreferedLft: 3600, ValidLft: 3600}
		check(t, netlink.AddrAdd(link, lease))
		route.LinkIndex = link.Attrs().Index
		route.Dst = &net.IPNet{IP: net.ParseIP(prefix), Mask: net.CIDRMask(64, 128)}
		check(t, netlink.RouteAdd(&route))
	}
	all, err := k.Interfaces()
	check(t, err)
	eth0 := all[slices.IndexFunc(all, func(i Interface) bool { return i.Name == "eth0" })]
	if got, want := fmt.Sprint(eth0.Prefixes), "[10.0.0.0/24 fd00::/64 fd01::/64]"; got != want {
		t.Errorf("eth0 has the networks %s, want %s", got, want)
	}
}
