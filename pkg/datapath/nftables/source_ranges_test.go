package nftables

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// TestKernelSourceRangesAdmitOnlyTheirClients sends a datagram from the first and last address of
// each network, and from the addresses beside.
func TestKernelSourceRangesAdmitOnlyTheirClients(t *testing.T) {
	table, _ := realTable(t)
	for _, test := range []struct {
		vip                      string
		ranges, closed, admitted []string
	}{
		{"10.0.0.100", []string{"10.0.1.0/24", "10.0.2.0/24", "10.0.8.1/32"},
			[]string{"10.0.0.255", "10.0.3.0", "10.0.8.0", "10.0.8.2"},
			[]string{"10.0.1.0", "10.0.1.255", "10.0.2.0", "10.0.2.255", "10.0.8.1"}},
		{"fd00::100", []string{"fd00:1::/64"}, []string{"fd00:1:0:1::", "fd00::1"},
			[]string{"fd00:1::", "fd00:1::ffff:ffff:ffff:ffff"}},
	} {
		vip := netip.AddrPortFrom(netip.MustParseAddr(test.vip), 53)
		addLoopbackAddresses(t, addrs(slices.Concat([]string{test.vip}, test.closed, test.admitted)...))
		f := frontend(vip.String(), model.UDP)
		open := model.NodeState{VIPs: model.Serving(virtualServices(model.Direct, f)...)}
		mustSync(t, table, open)
		if err := table.Apply(t.Context(), open, stateWithRanges(rangesFrom(f, test.ranges...)...)); err != nil {
			t.Fatal(err)
		}
		server, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(vip))
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		for _, client := range addrs(slices.Concat(test.closed, test.admitted)...) {
			send(t, client, vip)
		}
		var heard []string
		server.SetReadDeadline(time.Now().Add(10 * time.Second))
		for len(heard) < len(test.admitted) {
			_, client, err := server.ReadFromUDPAddrPort(make([]byte, 1))
			if err != nil {
				t.Fatalf("heard only %v: %v", heard, err)
			}
			heard = append(heard, client.Addr().Unmap().String())
		}
		if !slices.Equal(heard, test.admitted) {
			t.Errorf("heard %v, want %v", heard, test.admitted)
		}
	}
}

// addLoopbackAddresses gives addresses to lo and waits for their routes. The kernel adds IPv6 routes later.
func addLoopbackAddresses(t testing.TB, addrs []netip.Addr) {
	t.Helper()
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range addrs {
		if err := netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(addr.AsSlice()),
			Flags: unix.IFA_F_NODAD}); err != nil {
			t.Fatal(err)
		}
	}
	deadline := time.Now().Add(10 * time.Second)
	for _, addr := range addrs {
		for {
			routes, err := netlink.RouteGet(addr.AsSlice())
			if err == nil && routes[0].Type == unix.RTN_LOCAL {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("no route to %s: %v, error %v", addr, routes, err)
			}
			time.Sleep(time.Millisecond)
		}
	}
}

// send sends a datagram from an address of this host.
func send(t testing.TB, client netip.Addr, to netip.AddrPort) {
	t.Helper()
	conn, err := net.DialUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(client, 0)),
		net.UDPAddrFromAddrPort(to))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte("?")); err != nil {
		t.Fatal(err)
	}
}

// The backend's node checks the source ranges, too, and knows only the pods in a podCIDR.
func TestPodsDoNotReachARestrictedPortThroughAnIPv6Tunnel(t *testing.T) {
	f := frontend("[2001:db8::10]:80", model.TCP)
	backend := model.Backend{Addr: netip.MustParseAddrPort("[2001:db8::2]:80"), Weight: 1, Forwarding: model.Tunnel}
	vip := &model.VIP{Addr: f.Addr, ForwardsByDSR: true, VirtualServices: []model.VirtualService{{Frontend: f, Backends: []model.Backend{backend}}}}
	for _, ranges := range [][]model.SourceRanges{nil, {{Frontend: f, Networks: "2001:db8::/64"}}} {
		vip.SourceRanges = ranges
		if redirected := slices.Contains(appendDSRClients(nil, vip), setElement{setName: direct6, addr: f.Addr}); redirected != (ranges != nil) {
			t.Errorf("with the source ranges %v, pods are redirected: %t", ranges, redirected)
		}
	}
}
