package nftables

import (
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// forwardedFlow returns a connection to a VIP that was forwarded to a backend. The backend sees the given
// source.
func forwardedFlow(proto uint8, client, vip, backend, source string) flow {
	at := func(addr string) netip.AddrPort {
		return netip.AddrPortFrom(netip.MustParseAddr(addr), 0)
	}
	to := netip.MustParseAddrPort(backend)
	return flow{proto: proto, src: at(client), dst: netip.AddrPortFrom(netip.MustParseAddr(vip), to.Port()),
		replySrc: to, replyDst: at(source)}
}

func TestConnectionsWithoutTranslationAreFound(t *testing.T) {
	const syn, established = 1, 3
	state := model.NodeState{VIPs: model.VIPs{
		{Addr: web4.Addr, SNATs: []model.SNAT{snatOf("10.0.0.100", "10.244.1.2:8080", model.TCP, model.FromClient)}},
		{Addr: web6.Addr, SNATs: []model.SNAT{snatOf("fd00::100", "[fd00:1::1]:53", model.UDP, model.FromVIP)}},
	}}
	for name, test := range map[string]struct {
		flow  flow
		state uint8 // of a TCP connection
		want  bool
	}{
		"a SYN without translation": {forwardedFlow(unix.IPPROTO_TCP, "192.0.2.7", "10.0.0.100",
			"10.244.2.2:8080", "192.0.2.7"), syn, true},
		"an IPv6 SYN without translation": {forwardedFlow(unix.IPPROTO_TCP, "2001:db8::7", "fd00::100",
			"[fd00:2::2]:8080",
			"2001:db8::7"), syn, true},
		"an established connection": {forwardedFlow(unix.IPPROTO_TCP, "192.0.2.7", "10.0.0.100",
			"10.244.2.2:8080",
			"192.0.2.7"), established, false},
		"a translated SYN": {forwardedFlow(unix.IPPROTO_TCP, "192.0.2.7", "10.0.0.100", "10.244.2.2:8080",
			"10.0.0.1"), syn, false},
		"a SYN to a backend that sees clients": {forwardedFlow(unix.IPPROTO_TCP, "192.0.2.7", "10.0.0.100",
			"10.244.1.2:8080", "192.0.2.7"), syn, false},
		"a SYN to another address": {forwardedFlow(unix.IPPROTO_TCP, "192.0.2.7", "10.0.0.200",
			"10.244.2.2:8080", "192.0.2.7"), syn, false},
		"a SYN that is not forwarded by NAT": {forwardedFlow(unix.IPPROTO_TCP, "192.0.2.7", "10.0.0.100",
			"10.0.0.100:80", "192.0.2.7"), syn, false},
		"UDP without translation": {forwardedFlow(unix.IPPROTO_UDP, "2001:db8::7", "fd00::100",
			"[fd00:1::1]:53",
			"2001:db8::7"), 0, true},
		"UDP translated to the VIP": {forwardedFlow(unix.IPPROTO_UDP, "2001:db8::7", "fd00::100",
			"[fd00:1::1]:53", "fd00::100"), 0, false},
		"a ping": {forwardedFlow(unix.IPPROTO_ICMP, "192.0.2.7", "10.0.0.100", "10.244.2.2:0", "192.0.2.7"),
			0, false},
	} {
		test.flow.tcpState = test.state
		if got := matchMissingSNAT(state)(test.flow); got != test.want {
			t.Errorf("%s: found %v, want %v", name, got, test.want)
		}
	}
}

func TestLeakedConnectionsAreFound(t *testing.T) {
	for name, test := range map[string]struct {
		flow flow
		want bool
	}{
		"an IPv4 flow without masquerading": {forwardedFlow(unix.IPPROTO_UDP, "169.254.1.2", "10.244.2.2",
			"10.244.2.2:53",
			"169.254.1.2"), true},
		"an IPv6 flow without masquerading": {forwardedFlow(unix.IPPROTO_UDP, "fd01::2", "fd00:1::1",
			"[fd00:1::1]:53", "fd01::2"), true},
		"a masqueraded flow": {forwardedFlow(unix.IPPROTO_UDP, "169.254.1.2", "10.244.2.2", "10.244.2.2:53",
			"10.0.0.1"), false},
		"a flow of another source": {forwardedFlow(unix.IPPROTO_UDP, "10.0.0.1", "10.244.2.2",
			"10.244.2.2:53", "10.0.0.1"),
			false},
	} {
		if got := (&Outside{namespaceAddrs: inside}).lacksMasquerade(test.flow); got != test.want {
			t.Errorf("%s: found %v, want %v", name, got, test.want)
		}
	}
}

func TestUnbalancedConnectionsAreFound(t *testing.T) {
	passes := matchNotLoadBalanced(addrs("10.0.0.100", "fd00::100"))
	for name, test := range map[string]struct {
		flow flow
		want bool
	}{
		"a pod's datagrams": {forwardedFlow(unix.IPPROTO_UDP, "10.244.1.2", "10.0.0.100", "10.0.0.100:53",
			"10.0.0.1"), true},
		"a node's connection, IPv6": {forwardedFlow(unix.IPPROTO_TCP, "fd00::1", "fd00::100",
			"[fd00::100]:80", "fd00::1"), true},
		"a connection that this node balances": {forwardedFlow(unix.IPPROTO_TCP, "fd00::1", "fd00::100",
			"[fd00:1::1]:8080", "fd00::1"), false},
		"datagrams to another address": {forwardedFlow(unix.IPPROTO_UDP, "10.244.1.2", "10.0.0.200",
			"10.0.0.200:53", "10.0.0.1"), false},
	} {
		if got := passes(test.flow); got != test.want {
			t.Errorf("%s: found %v, want %v", name, got, test.want)
		}
	}
}

// addFlow adds a connection to conntrack.
func addFlow(t testing.TB, f flow) {
	t.Helper()
	ip := func(addr netip.AddrPort) net.IP { return addr.Addr().AsSlice() }
	entry := &netlink.ConntrackFlow{
		Forward: netlink.IPTuple{Protocol: f.proto, SrcIP: ip(f.src), DstIP: ip(f.dst),
			SrcPort: f.src.Port(), DstPort: f.dst.Port()},
		Reverse: netlink.IPTuple{Protocol: f.proto, SrcIP: ip(f.replySrc), DstIP: ip(f.replyDst),
			SrcPort: f.replySrc.Port(), DstPort: f.replyDst.Port()},
		TimeOut: 60, FamilyType: unix.AF_INET,
	}
	if f.src.Addr().Is6() {
		entry.FamilyType = unix.AF_INET6
	}
	if f.proto == unix.IPPROTO_TCP {
		entry.ProtoInfo = &netlink.ProtoInfoTCP{State: f.tcpState}
	}
	if err := netlink.ConntrackCreate(netlink.ConntrackTable, netlink.InetFamily(entry.FamilyType),
		entry); err != nil {
		t.Fatal(err)
	}
}

// listFlows returns the connections in conntrack, sorted by source.
func listFlows(t testing.TB) (flows []flow) {
	t.Helper()
	err := deleteFlows(func(f flow) bool {
		if f.secondsLeft == 0 {
			t.Errorf("%v has no timeout", f)
		}
		f.secondsLeft = 0 // the remaining time varies, so do not compare it
		flows = append(flows, f)
		return false
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(flows, func(a, b flow) int { return a.src.Compare(b.src) })
	return flows
}

func TestKernelConntrackEntriesAreDecoded(t *testing.T) {
	realTable(t)
	ap := netip.MustParseAddrPort
	want := []flow{
		{unix.IPPROTO_UDP, ap("10.244.1.2:40000"), ap("10.0.0.100:53"), ap("10.0.0.21:5353"),
			ap("10.0.0.1:1024"), 0, 0, 0, 0, 0, false},
		{unix.IPPROTO_TCP, ap("10.244.1.3:40001"), ap("10.0.0.100:80"), ap("10.0.0.21:8080"),
			ap("10.0.0.1:40001"), nl.TCP_CONNTRACK_ESTABLISHED, 0, 0, 0, 0, false},
		{unix.IPPROTO_TCP, ap("[fd00::10]:40002"), ap("[fd00::100]:80"), ap("[fd00::21]:8080"),
			ap("[fd00::1]:40002"), nl.TCP_CONNTRACK_SYN_SENT, 0, 0, 0, 0, false},
	}
	for _, f := range want {
		addFlow(t, f)
	}
	if got := listFlows(t); !slices.Equal(got, want) {
		t.Errorf("decoded: %v\nwant: %v", got, want)
	}
}

// TestTruncatedConntrackMessageIsNoFlow parses truncated messages, and messages with fewer
// attributes than expected. Both must not fail.
func TestTruncatedConntrackMessageIsNoFlow(t *testing.T) {
	whole := nl.NewRtAttr(nl.CTA_TUPLE_ORIG|unix.NLA_F_NESTED, nil)
	whole.AddRtAttr(nl.CTA_TUPLE_IP|unix.NLA_F_NESTED, nil).AddRtAttr(nl.CTA_IP_V4_DST,
		[]byte{10, 0, 0, 100})
	whole.AddRtAttr(nl.CTA_TUPLE_PROTO|unix.NLA_F_NESTED, nil).AddRtAttr(nl.CTA_PROTO_NUM,
		[]byte{unix.IPPROTO_TCP})
	message := whole.Serialize()
	if f := parseFlow(message); f.dst.Addr() != netip.MustParseAddr("10.0.0.100") ||
		f.proto != unix.IPPROTO_TCP {
		t.Errorf("decoded: %v", f)
	}
	for n := range message {
		if f := parseFlow(message[:n]); f != (flow{}) {
			t.Errorf("the first %d bytes are decoded as %v", n, f)
		}
	}
}

// TestKernelFlushLocalConnectionsRemovesOnlyUnbalancedConnections checks that FlushLocalConnections removes a
// connection to a VIP only if another node answered for the VIP.
func TestKernelFlushLocalConnectionsRemovesOnlyUnbalancedConnections(t *testing.T) {
	table, _ := realTable(t)
	vips := addrs("10.0.0.100", "fd00::100")
	for i, f := range []flow{
		forwardedFlow(unix.IPPROTO_UDP, "10.244.1.2", "10.0.0.100", "10.0.0.100:53", "10.0.0.1"),
		forwardedFlow(unix.IPPROTO_UDP, "fd00:1::2", "fd00::100", "[fd00::100]:53", "fd00::1"),
		forwardedFlow(unix.IPPROTO_UDP, "10.244.1.3", "10.0.0.100", "10.244.2.2:53", "10.0.0.1"),
		forwardedFlow(unix.IPPROTO_UDP, "fd00:1::3", "fd00::100", "[fd00:2::2]:53", "fd00::1"),
	} {
		f.src = netip.AddrPortFrom(f.src.Addr(), uint16(40000+i))
		f.dst = netip.AddrPortFrom(f.dst.Addr(), 53)
		f.replyDst = netip.AddrPortFrom(f.replyDst.Addr(), uint16(40000+i))
		addFlow(t, f)
	}
	if err := table.Flush(model.StaleFlows{Bound: vips}); err != nil {
		t.Fatal(err)
	}
	left := listFlows(t)
	for _, f := range left {
		if matchNotLoadBalanced(vips)(f) {
			t.Errorf("left: %v", f)
		}
	}
	if len(left) != 2 {
		t.Errorf("%d connections are left, not 2: %v", len(left), left)
	}
}

// BenchmarkKernelFlushLocalConnections calls FlushLocalConnections for an address without connections, on a node
// with many connections to other addresses.
func BenchmarkKernelFlushLocalConnections(b *testing.B) {
	table, _ := realTable(b)
	const connections = 20_000 // the lab's VM is too small for 100,000
	for i := range connections {
		client := netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})
		addFlow(b, flow{
			proto: unix.IPPROTO_UDP, src: netip.AddrPortFrom(client, uint16(1024+i>>16)),
			dst:      netip.MustParseAddrPort("10.0.0.100:53"),
			replySrc: netip.MustParseAddrPort("10.244.2.2:53"), replyDst: netip.AddrPortFrom(client,
				uint16(1024+i>>16)),
		})
	}
	b.ReportAllocs()
	for b.Loop() {
		if err := table.Flush(model.StaleFlows{Bound: addrs("10.0.0.200")}); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(connections, "connections")
}
