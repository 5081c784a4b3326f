package netif

import (
	"net"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// A node that gets its address back keeps using it for its own connections, and kubelet finds it
// first.
func TestKernelVIPIsNoSourceAfterTheNodesAddressCameBack(t *testing.T) {
	k := realKernel(t)
	vips := []model.Binding{bindingOn("eth0", "10.0.0.100"), bindingOn("eth0", "10.0.0.101"), bindingOn("eth0", "fd00::100")}
	for _, vip := range vips {
		check(t, bindOne(k, vip, time.Minute))
	}
	eth0, err := netlink.LinkByName("eth0")
	check(t, err)
	own, err := netlink.ParseAddr("10.0.0.1/24")
	check(t, err)
	check(t, netlink.AddrDel(eth0, own))
	check(t, netnstest.Address("eth0", "10.0.0.1/24"))
	_, everywhere, err := net.ParseCIDR("0.0.0.0/0")
	check(t, err)
	check(t, netlink.RouteAdd(&netlink.Route{LinkIndex: eth0.Attrs().Index, Dst: everywhere,
		Scope: netlink.SCOPE_LINK}))
	source := func() string {
		t.Helper()
		routes, err := netlink.RouteGet(net.ParseIP("192.0.2.1"))
		check(t, err)
		return routes[0].Src.String()
	}
	if got := source(); got != "10.0.0.100" {
		t.Fatalf("the node connects from %s: the test does not show the fault", got)
	}

	mustListBound(t, k)
	check(t, k.Refresh(vips, time.Minute))
	if got := source(); got != "10.0.0.1" {
		t.Errorf("the node connects from %s, want 10.0.0.1", got)
	}
	if got := mustListBound(t, k); len(got) != len(vips) {
		t.Errorf("bound are %v, want %v", got, vips)
	}
	if front := *k.misorderedVIPs.Load(); len(front) > 0 {
		t.Errorf("%v still come before the node's own address", front)
	}
}
