package netif

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// addressesAndRoutes lists the addresses and routes of the calling thread's namespace, without the remaining
// lifetimes.
func addressesAndRoutes(t *testing.T) (lines []string) {
	t.Helper()
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	check(t, err)
	for _, a := range addresses {
		if !a.IP.IsLinkLocalUnicast() {
			lines = append(lines, fmt.Sprintf("%s flags %#x ends %v", a.IPNet, a.Flags,
				uint32(a.ValidLft) != 1<<32-1))
		}
	}
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{},
		netlink.RT_FILTER_TABLE)
	check(t, err)
	for _, r := range routes {
		if r.Dst == nil || !r.Dst.IP.IsLinkLocalUnicast() {
			lines = append(lines, r.String())
		}
	}
	slices.Sort(lines)
	return lines
}

func TestKernelKeepsTheNodesOwnAddresses(t *testing.T) {
	k := realKernel(t)
	// keepalived and kube-vip add addresses like these.
	check(t, netnstest.Address("eth0", "10.0.0.50/32", "fd00::50/128"))
	check(t, netnstest.Address("lo", "192.0.2.1/32"))
	check(t, netnstest.Dummy("cni0", "10.244.1.1/24"))
	check(t, netnstest.Dummy("kube-ipvs0", "10.0.0.70/32"))
	eth0, err := netlink.LinkByName("eth0")
	check(t, err)
	leased, err := netlink.ParseAddr("10.0.0.60/32") // some clouds assign a /32 by DHCP
	check(t, err)
	leased.ValidLft, leased.PreferedLft = 3600, 3600
	check(t, netlink.AddrAdd(eth0, leased))
	_, everywhere, err := net.ParseCIDR("0.0.0.0/0")
	check(t, err)
	check(t, netlink.RouteAdd(&netlink.Route{LinkIndex: eth0.Attrs().Index, Dst: everywhere,
		Gw: subnet("10.0.0.254/24").IP, Src: subnet("10.0.0.1/24").IP}))
	// The kernel adds the local route of an IPv6 address shortly after the address, so wait for it.
	for _, addr := range []string{"fd00::1", "fd00::50"} {
		netnstest.Eventually(t, "the local route of "+addr, time.Minute, func() bool {
			routes, err := netlink.RouteGet(net.ParseIP(addr))
			return err == nil && routes[0].Type == unix.RTN_LOCAL
		})
	}
	before := addressesAndRoutes(t)

	want := []netip.Addr{}
	for _, text := range []string{"10.0.0.1", "10.0.0.50", "10.0.0.60", "10.244.1.1", "192.0.2.1",
		"fd00::1", "fd00::50"} {
		want = append(want, netip.MustParseAddr(text))
	}
	vip := bindingOn("eth0", "10.0.0.100")
	check(t, bindOne(k, vip, time.Minute))
	own, err := k.Own()
	check(t, err)
	if diff := cmp.Diff(want, own, compareAddrs); diff != "" {
		t.Errorf("the node's own addresses (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]model.Binding{vip}, mustListBound(t, k), compareAddrs); diff != "" {
		t.Errorf("bound (-want +got):\n%s", diff)
	}
	check(t, unbind(k, vip))

	for _, addr := range []string{"10.0.0.50", "10.0.0.60", "fd00::1", "fd00::50"} {
		own := new(OwnAddressError)
		if err := bindOne(k, bindingOn("eth0", addr), time.Second); !errors.As(err, &own) {
			t.Errorf("bind of the node's own address %s: error %v", addr, err)
		}
	}
	twin := bindingOn("eth0", "10.0.0.1") // a /32 may exist beside the node's own /24
	check(t, bindOne(k, twin, time.Second))
	check(t, unbind(k, twin, bindingOn("eth0", "fd00::1")))
	check(t, unbind(k, twin)) // there is no /32 any more
	if diff := cmp.Diff(before, addressesAndRoutes(t)); diff != "" {
		t.Errorf("the node's addresses and routes (-before +after):\n%s", diff)
	}
}

// In this test an administrator has given the VIP's address to the node, and duplicate address detection is still
// running.
func TestKernelTentativeAddressIsNotUsedAsVIP(t *testing.T) {
	k := realKernel(t)
	check(t, netnstest.Detect("eth0", "fd00::100/128"))
	own := new(OwnAddressError)
	if err := bindOne(k, bindingOn("eth0", "fd00::100"), time.Second); !errors.As(err, &own) {
		t.Errorf("error %v", err)
	}
	flags, _, valid, found, err := netnstest.Lifetimes("fd00::100/128")
	if err != nil || !found || uint32(valid) != 1<<32-1 || flags&unix.IFA_F_NOPREFIXROUTE != 0 {
		t.Errorf("found %v with flags %#x and valid_lft %d, error %v", found, flags, valid, err)
	}
}

func TestKernelOnlyTheAddressesOfAnOldDSRBackendAreUnannounced(t *testing.T) {
	k := realKernel(t)
	check(t, netnstest.Address("lo", "10.0.0.51/32", "fd00::51/128"))
	check(t, netnstest.Dummy("dummy0", "10.0.0.52/24", "fe80::52/64"))
	check(t, netnstest.Dummy(standaloneDSR, "10.0.0.53/32"))
	check(t, bindOne(k, bindingOn("eth0", "fd00::54"), time.Hour))
	check(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "lan"}, PeerName: "switch"}))
	check(t, netnstest.Address("lan", "10.0.0.55/32")) // keepalived still runs
	found, err := k.Unannounced()
	check(t, err)
	got := fmt.Sprint(found["lo"], found["dummy0"], found[standaloneDSR], found["lan"])
	if want := "[127.0.0.1/8 10.0.0.51/32 fd00::51/128 ::1/128] [10.0.0.52/24] [] []"; got != want {
		t.Errorf("found %s, want %s", got, want)
	}
}
