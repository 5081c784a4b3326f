package datapath_test

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// dsrHolder is a holder that forwards the connections of a VIP with DSR.
type dsrHolder struct {
	*network
	client, vip string
	state       model.NodeState
}

func eachDSRHolder(t *testing.T, test func(*testing.T, dsrHolder)) {
	netnstest.Require(t)
	for i, backends := range [][]string{{"10.0.0.21", "10.0.0.22"}, {"fd00::21", "fd00::22"}} {
		t.Run(vips[i], func(t *testing.T) {
			n := dsrHolder{network: newNetwork(t), client: clients[i], vip: vips[i]}
			n.forwardTo(netip.MustParseAddr(n.vip), model.Direct, backends)
			n.waitForBothBackends(n.client, n.vip)
			n.state = n.network.state()
			n.state.Uplinks, n.state.VIPs[0].DSRFrontends = []string{"eth0"}, []model.Frontend{n.services[0].Frontend}
			n.node.apply(n.state)
			test(t, n)
		})
	}
}

// usesConntrack lets the holder decide whether to skip conntrack, and reports whether a new connection then creates a
// conntrack entry there.
func (n dsrHolder) usesConntrack() bool {
	n.t.Helper()
	count := func() (flows int) {
		n.holder.Do(func() error {
			all, err := netnstest.Flows()
			flows = len(slices.DeleteFunc(all, func(flow string) bool { return !strings.Contains(flow, n.vip) }))
			return err
		})
		return flows
	}
	n.holder.Do(n.node.UpdateNotrack)
	n.node.apply(n.state)
	before := count()
	for range 3 { // several tries, because one may reuse the port of an earlier connection
		if _, seen, err := n.network.client.Ask("tcp", n.client, n.vip, 80); err != nil || seen != n.client {
			n.t.Fatalf("the backend saw %q, want %s; error %v", seen, n.client, err)
		}
	}
	return count() > before
}

func TestKernelDSRConnectionsSkipConntrackUnlessAFirewallUsesIt(t *testing.T) {
	eachDSRHolder(t, func(t *testing.T, n dsrHolder) {
		const input = "nft add table inet fw; nft add chain inet fw in { type filter hook input priority 0 '; }'; nft add rule inet fw in "
		for _, test := range []struct {
			rules   string
			tracked bool
		}{
			{"", false},
			{input + "tcp dport 22 drop", false},
			{input + "ct state new limit rate over 1000/second drop", true},
			{"iptables-nft -N KUBE-SERVICES; iptables-nft -A INPUT -m conntrack --ctstate NEW -j KUBE-SERVICES", false},
			{"iptables-nft -N own; iptables-nft -A INPUT -j own; iptables-nft -A own -m state --state NEW -j RETURN", true},
			{"iptables-legacy -A INPUT -j ACCEPT", true},
		} {
			run(t, n.holder, "", "sh", "-ec", "nft flush ruleset\n"+test.rules)
			if tracked := n.usesConntrack(); tracked != test.tracked {
				t.Errorf("beside the rules %q: tracked %v, want %v", test.rules, tracked, test.tracked)
			}
		}
	})
}

// Calico drops packets that conntrack considers invalid as early as the mangle table, and DSR must still work.
func TestKernelDSRConnectionsPassAnEarlyDropOfInvalidPackets(t *testing.T) {
	eachDSRHolder(t, func(t *testing.T, n dsrHolder) {
		run(t, n.holder, "table inet fw { chain pre { type filter hook prerouting priority mangle; ct state invalid drop; }; }",
			"nft", "-f", "-")
		if !n.usesConntrack() {
			t.Error("beside a firewall the frontend skips conntrack")
		}
	})
}

func TestKernelUntrackedConnectionsMeetSourceRanges(t *testing.T) {
	eachDSRHolder(t, func(t *testing.T, n dsrHolder) {
		if n.usesConntrack() {
			t.Fatal("the connections are tracked")
		}
		vip := *n.state.VIPs[0]
		others := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/32")}
		vip.SourceRanges = []model.SourceRanges{{Frontend: vip.DSRFrontends[0], Networks: model.NetworksOf(others, vip.Addr.Is4())}}
		n.state.VIPs = model.VIPs{&vip}
		n.node.apply(n.state)
		if name, _, err := n.network.client.AskBriefly("tcp", n.client, n.vip, 80); err == nil {
			t.Errorf("%s answered a client outside the source ranges", name)
		}
	})
}

// Connections from the holder's own pods must stay in conntrack, because kube-proxy drops the replies if conntrack has
// missed the first packet.
func TestKernelPodsOfTheHolderKeepConntrack(t *testing.T) {
	eachDSRHolder(t, func(t *testing.T, n dsrHolder) {
		if n.usesConntrack() {
			t.Fatal("the connections are tracked")
		}
		pod := n.holder.Behind("pod0", podGateways, "10.1.0.2/24", "fd01::2/64")
		for _, backend := range n.backends {
			backend.Gateway("10.0.0.1")
			backend.Gateway("fd00::1")
		}
		n.holder.Do(func() error { return netnstest.Sysctl("net/ipv4/conf/all/accept_local", "1") })
		run(t, n.holder, "table inet kube-proxy { chain f { type filter hook forward priority 0; ct state invalid drop; }; }",
			"nft", "-f", "-")
		if _, _, err := pod.Ask("tcp", "", n.vip, 80); err != nil {
			t.Error(err)
		}
	})
}

func TestKernelMasqueradedConnectionsOutliveTheChangeToDSR(t *testing.T) {
	eachDSRHolder(t, func(t *testing.T, n dsrHolder) {
		if n.usesConntrack() {
			t.Fatal("the connections are tracked")
		}
		backend := model.Backend{Addr: netip.AddrPortFrom(n.services[0].Backends[0].Addr.Addr(), 8080), Weight: 1}
		var listener net.Listener
		n.backends[0].Do(func() (err error) { listener, err = net.Listen("tcp", ":8080"); return err })
		defer listener.Close()
		before, service := n.state, n.services[0]
		service.Backends = []model.Backend{backend}
		before.VIPs = model.Serving(service)
		n.node.apply(before)
		var conn net.Conn
		n.network.client.Do(func() (err error) {
			conn, err = net.DialTimeout("tcp", net.JoinHostPort(n.vip, "80"), time.Minute)
			return err
		})
		defer conn.Close()
		accepted, err := listener.Accept()
		check(t, err)
		defer accepted.Close()

		backend.Forwarding, backend.Weight = model.Direct, 0
		service.Backends = model.Sorted(append(slices.Clone(n.services[0].Backends), backend), model.Backend.Compare)
		n.state.VIPs = model.VIPs{n.state.VIPs[0].WithVirtualServices([]model.VirtualService{service})}
		n.node.apply(n.state)
		if !n.usesConntrack() {
			t.Error("beside a masqueraded connection the frontend skips conntrack")
		}
		check(t, accepted.SetDeadline(time.Now().Add(time.Minute)))
		_, err = conn.Write([]byte{0})
		check(t, err)
		_, err = accepted.Read([]byte{0})
		check(t, err)

		run(t, n.holder, "", "conntrack", "-F")
		if n.usesConntrack() {
			t.Error("after the masqueraded connection the frontend is still tracked")
		}
	})
}
