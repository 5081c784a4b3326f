package netif

import (
	"net/netip"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

func runIP(t *testing.T, command string) string {
	t.Helper()
	out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput()
	if err != nil {
		t.Fatalf("ip %s: %v: %s", command, err, out)
	}
	return string(out)
}

func TestKernelRoutesFromVIPsLeadToTheirGateway(t *testing.T) {
	k := realKernel(t)
	check(t, netnstest.Dummy("dmz", "10.99.0.10/32", "fd99::10/128")) // this interface has only VIPs
	check(t, netnstest.Dummy("cni0"))
	for _, route := range []string{
		"default via 10.0.0.254", "default via fd00::254", "172.16.0.0/12 via 10.0.0.253", "172.17.0.0/16 dev cni0",
		"10.244.2.0/24 via 10.0.0.2", "fd44::/64 via fd00::2",
	} {
		runIP(t, "route add "+route)
	}
	state := func() string {
		return runIP(t, "-4 rule") + runIP(t, "-6 rule") + runIP(t, "route show table all")
	}
	before := state()
	gateways := []model.GatewayRoute{
		{VIPGateway: gatewayOn("10.99.0.254/24"), Slot: 3, VIPs: []netip.Addr{netip.MustParseAddr("10.99.0.10")}},
		{VIPGateway: gatewayOn("fd99::254/64"), Slot: 4, VIPs: []netip.Addr{netip.MustParseAddr("fd99::10")}},
	}
	cluster := []netip.Prefix{netip.MustParsePrefix("10.0.0.2/32"), netip.MustParsePrefix("fd00::2/128")}
	cluster = append(cluster, netip.MustParsePrefix("10.99.0.7/32")) // a node in the DMZ
	sync := func(gateways []model.GatewayRoute, wantChanges bool) {
		t.Helper()
		if changed, err := k.SyncGatewayRoutes(gateways, cluster); err != nil || (changed > 0) != wantChanges {
			t.Fatalf("%d changes and error %v, want changes: %v", changed, err, wantChanges)
		}
	}
	sync(gateways, true)
	sync(gateways, false)
	runIP(t, "route flush table 7503")
	sync(gateways, true)
	for question, want := range map[string]string{
		"192.0.2.1 from 10.99.0.10":  "via 10.99.0.254 dev dmz",
		"172.16.0.1 from 10.99.0.10": "via 10.99.0.254 dev dmz",
		"2001:db8::1 from fd99::10":  "via fd99::254 dev dmz",
		"192.0.2.1 mark 0xfa000083":  "via 10.99.0.254 dev dmz",
		"10.99.0.7 from 10.99.0.10":  "10.99.0.10 dev dmz",
		"10.0.0.7 from 10.99.0.10":   "via 10.99.0.254 dev dmz",
		"fd00::7 from fd99::10":      "via fd99::254 dev dmz",
		"10.0.0.7 from 10.0.0.1":     "10.0.0.1 dev eth0",
		"fd00::2 from fd99::10":      "dev eth0 proto kernel",
		"10.0.0.2 from 10.99.0.10":   "10.99.0.10 dev eth0",
		"172.17.0.1 from 10.99.0.10": "10.99.0.10 dev cni0",
		"10.244.2.1 from 10.99.0.10": "via 10.0.0.2 dev eth0",
		"fd44::1 from fd99::10":      "via fd00::2 dev eth0",
		"192.0.2.1 from 10.0.0.1":    "via 10.0.0.254 dev eth0",
	} {
		if got := runIP(t, "route get "+question); !strings.Contains(got, want) {
			t.Errorf("the route to %s is %q, want %q", question, got, want)
		}
	}
	sync(nil, true)
	if after := state(); after != before {
		t.Errorf("without gateways the node has\n%s\nwant\n%s", after, before)
	}
}

func gatewayOn(prefix string) model.VIPGateway {
	network := netip.MustParsePrefix(prefix)
	return model.VIPGateway{Addr: network.Addr(), Interface: "dmz", Network: network.Masked()}
}

func TestKernelWatchReportsTheRoutesOfGateways(t *testing.T) {
	var k *Kernel
	node := netnstest.New(t)
	// Turn off automatic link-local addresses, which would cause notifications later in the test.
	node.Do(func() error { return netnstest.Sysctl("net/ipv6/conf/default/addr_gen_mode", "1") })
	node.Dummy("dmz", "10.99.0.1/24")
	node.Do(func() (err error) {
		k, err = New(nil)
		return err
	})
	t.Cleanup(k.Close)
	_, err := k.SyncGatewayRoutes([]model.GatewayRoute{{VIPGateway: gatewayOn("10.99.0.254/24")}}, nil)
	check(t, err)
	var notified atomic.Bool
	node.Go(func() { k.Watch(t.Context(), func() { notified.Store(true) }) })
	for _, command := range []string{
		"true", "ip route delete default table 7500", "ip route add 172.16.0.0/12 via 10.99.0.253", "ip route add fd77::/64 dev dmz",
	} {
		node.Do(exec.Command("sh", "-c", command).Run)
		netnstest.Eventually(t, "a call after "+command, 5*time.Second, func() bool { return notified.Swap(false) })
	}
}
