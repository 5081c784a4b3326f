package datapath_test

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

var (
	podAddresses = []string{"10.1.0.2", "fd01::2"}
	podGateways  = []string{"10.1.0.1", "fd01::1"}
)

// withPod gives the holder a pod, which is the only backend of both VIPs.
func withPod(t testing.TB, source model.SNATSource) (*network, model.NodeState) {
	n := newNetwork(t)
	n.pod = n.holder.Behind("pod0", podGateways, "10.1.0.2/24", "fd01::2/64")
	n.pod.Serve(8080, "pod")
	for i, vip := range vips {
		for _, proto := range []model.Protocol{model.TCP, model.UDP} {
			n.services = append(n.services, model.VirtualService{
				Frontend:   model.Frontend{Addr: netip.MustParseAddr(vip), Port: 80, Proto: proto},
				Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "rr"}},
				Backends: []model.Backend{
					{Addr: netip.AddrPortFrom(netip.MustParseAddr(podAddresses[i]), 8080), Weight: 1},
				},
			})
		}
	}
	state := n.state()
	for _, vip := range state.VIPs {
		state.Pods = append(state.Pods, vip.VirtualServices[0].Backends[0].Addr.Addr())
		for _, s := range vip.VirtualServices {
			vip.SNATs = append(vip.SNATs,
				model.SNAT{VIP: vip.Addr, Proto: s.Proto, Backend: s.Backends[0].Addr, Source: source})
		}
	}
	return n, state
}

// firewallAndPolicy imitates firewalld, with a strict reverse path filter and a forward chain that accepts only DNATed
// connections. Its NetworkPolicy rules allow one client, and only known original destination ports.
const firewallAndPolicy = `table inet others {
	chain pre { type filter hook prerouting priority 10; meta l4proto != 58 fib saddr . mark . iif oif missing drop; }
	chain wall { type filter hook forward priority 10; policy drop; ct state established accept; meta mark 0 ct status dnat accept; }
	chain policy4 { type filter hook forward priority 0; ct state new oifname "pod0" ip saddr != 10.0.0.10 drop; }
	chain policy6 { type filter hook forward priority 0; ct state new oifname "pod0" ip6 saddr != fd00::10 drop; }
	chain port { type filter hook forward priority 0; oifname "pod0" meta l4proto { 6, 17 } th dport != 8080 drop; }
	chain raw { type filter hook prerouting priority raw; iifname != "pod0" meta l4proto { 6, 17 } th dport != { 80, 8080 } drop; }
	chain mangle { type filter hook prerouting priority mangle; ct state new meta l4proto { 6, 17 } th dport != { 80, 8080 } drop; }
	chain post { type nat hook postrouting priority 100; oifname "pod0" masquerade random; }
}`

func TestKernelPoliciesInTheForwardHookSeeTheClient(t *testing.T) {
	netnstest.Require(t)
	for name, test := range map[string]struct {
		source model.SNATSource
		seen   []string
	}{"the pod sees the client": {model.FromClient, clients}, "masqueraded": {model.FromNode, podGateways}} {
		t.Run(name, func(t *testing.T) {
			n, state := withPod(t, test.source)
			n.holder.Do(func() error { return netnstest.Sysctl("net/ipv4/conf/all/rp_filter", "1") })
			run(t, n.holder, firewallAndPolicy, "nft", "-f", "-")
			if out := n.node.apply(state); out.PolicyBypass != nil {
				t.Fatal(out.PolicyBypass)
			}
			if out := n.node.apply(state); out.Writes > 0 {
				t.Errorf("%d writes for an unchanged state", out.Writes)
			}
			for i, vip := range vips {
				for _, proto := range []string{"tcp", "udp"} {
					if _, seen, err := n.client.Ask(proto, "", vip, 80); err != nil || seen != test.seen[i] {
						t.Errorf("%s to %s: the pod saw %q, want %s; error %v", proto, vip, seen, test.seen[i], err)
					}
					if name, _, err := n.backends[0].AskBriefly(proto, "", vip, 80); err == nil {
						t.Errorf("%s to %s: %s answered a forbidden client", proto, vip, name)
					}
				}
			}
			askWithoutChecksum(t, n.client, vips[0])
		})
	}
}

func TestKernelPodsWithoutAKnownNodeTakeThePolicyLoop(t *testing.T) {
	n, state := withPod(t, model.FromClient)
	// Like most network plugins, assign no subnet to the pod's interface, and use host routes instead.
	run(t, n.holder, "", "sh", "-ec", `ip address flush dev pod0 scope global; ip address add 10.1.0.1/32 dev pod0
		ip address add fd01::1/128 dev pod0 nodad; ip route add 10.1.0.2 dev pod0; ip route add fd01::2 dev pod0`)
	run(t, n.holder, firewallAndPolicy, "nft", "-f", "-")
	n.holder.Gateway("10.0.0.254")
	state.Pods = []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()}
	n.node.apply(state)
	for _, vip := range vips {
		if _, _, err := n.client.Ask("tcp", "", vip, 80); err != nil {
			t.Errorf("%s: %v", vip, err)
		}
		if name, _, err := n.backends[0].AskBriefly("tcp", "", vip, 80); err == nil {
			t.Errorf("%s: %s answered a forbidden client", vip, name)
		}
	}
}

// askWithoutChecksum sends a UDP datagram whose checksum field is 0, which means "no checksum".
func askWithoutChecksum(t *testing.T, client *netnstest.Space, vip string) {
	var conn *net.UDPConn
	client.Do(func() (err error) {
		conn, err = net.DialUDP("udp", nil, &net.UDPAddr{IP: net.ParseIP(vip), Port: 80})
		return err
	})
	defer conn.Close()
	raw, err := conn.SyscallConn()
	check(t, err)
	check(t, raw.Control(func(fd uintptr) { check(t, unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_NO_CHECK, 1)) }))
	check(t, conn.SetDeadline(time.Now().Add(patience)))
	_, err = conn.Write([]byte("?\n"))
	if err == nil {
		_, err = conn.Read(make([]byte, 100))
	}
	if err != nil {
		t.Errorf("a datagram without a checksum: %v", err)
	}
}

func TestKernelPodsAnswerWhileThePolicyLoopIsBroken(t *testing.T) {
	n, state := withPod(t, model.FromNode)
	n.node.apply(state)
	for _, damage := range []string{"ip rule del priority 76", "ip link del " + model.LoopOut} {
		run(t, n.holder, "", "sh", "-c", damage)
		if _, _, err := n.client.Ask("tcp", "", vips[0], 80); err != nil {
			t.Errorf("after %s: %v", damage, err)
		}
		if out := n.node.apply(state); out.Writes == 0 || out.PolicyBypass != nil {
			t.Errorf("after %s: %d repairs, bypass %v", damage, out.Writes, out.PolicyBypass)
		}
	}
}

// A routing rule that is added without a priority, as wg-quick does, comes before Fairlead's. NetworkPolicies must
// still apply.
func TestKernelPoliciesApplyBesideAnEarlierRoutingRule(t *testing.T) {
	n, state := withPod(t, model.FromClient)
	run(t, n.holder, firewallAndPolicy, "nft", "-f", "-")
	n.node.apply(state)
	rules := func() string { return run(t, n.holder, "", "sh", "-ec", "ip -4 rule; ip -6 rule") }
	change := func(arguments string) {
		run(t, n.holder, "", "sh", "-ec", "for f in -4 -6; do ip $f rule "+arguments+" table main suppress_prefixlength 0; done")
	}
	before := rules()
	change("add")
	if first, second := n.node.apply(state), n.node.apply(state); first.PolicyBypass != nil || second.Writes > 0 {
		t.Errorf("bypass %v, and then %d writes", first.PolicyBypass, second.Writes)
	}
	for _, vip := range vips {
		if _, _, err := n.client.Ask("tcp", "", vip, 80); err != nil {
			t.Errorf("%s: %v", vip, err)
		}
		if name, _, err := n.backends[0].AskBriefly("tcp", "", vip, 80); err == nil {
			t.Errorf("%s: %s answered a forbidden client", vip, name)
		}
	}
	change("del")
	change("add priority 1")
	if out := n.node.apply(state); !strings.Contains(fmt.Sprint(out.PolicyBypass), "routing rule with priority 0 or 1") {
		t.Errorf("behind a rule with priority 1 the bypass is %v", out.PolicyBypass)
	}
	change("del")
	if out := n.node.apply(state); out.PolicyBypass != nil || rules() != before {
		t.Errorf("without the other rule: bypass %v, rules\n%s\nwant\n%s", out.PolicyBypass, rules(), before)
	}
}

// Cilium and Calico use packet marks with the same leading bits as Fairlead's, so Fairlead's marks and routing rules
// must not affect other traffic.
func TestKernelMarksAndRulesExistOnlyForVIPs(t *testing.T) {
	n, plain := withPod(t, model.FromNode)
	pods := plain.Pods
	plain.Pods = nil
	transparent := model.NodeState{Bindings: plain.Bindings, Shared: model.Shared{
		Pods: pods, PodTunnels: []model.PodTunnel{{Pod: netip.IPv4Unspecified(), Endpoint: netip.MustParseAddr(holders[0])}},
	}}
	outside := n.services[0]
	outside.Frontend = outside.Outside()
	transparent.VIPs = model.Serving(append(n.services, outside)...)
	n.backends[0].Serve(9000, "other")
	run(t, n.holder, "", "ipvsadm", "-A", "-f", fmt.Sprint(0xfa120400), "-s", "rr")
	for _, mark := range []model.Mark{0xfa120500, outside.Mark + 2} {
		run(t, n.holder, fmt.Sprintf(`flush ruleset; table inet others {
			chain first { type filter hook output priority -400; tcp dport 9000 meta mark set %d; }
			chain last { type filter hook postrouting priority 400; tcp dport 9000 meta mark != %[1]d drop; }
		}`, mark), "nft", "-f", "-")
		for _, state := range []model.NodeState{transparent, plain} {
			n.node.apply(state)
			if _, _, err := n.holder.Ask("tcp", "", "10.0.0.21", 9000); err != nil {
				t.Errorf("a packet with mark %#x lost it: %v", mark, err)
			}
		}
	}
	left := run(t, n.holder, "", "sh", "-c", "nft list table inet fairlead; ip rule; ip -6 rule; ip link")
	for _, word := range []string{
		"meta mark", "fwmark", "tunl0\"", "veth-fl", "chain route-encap", "chain probe-", "chain pmtu-", "chain raw-prerouting",
	} {
		if strings.Contains(left, word) {
			t.Errorf("no VIP needs %q:\n%s", word, left)
		}
	}
	if services := run(t, n.holder, "", "ipvsadm", "-Ln"); strings.Count(services, "FWM") != 1 ||
		!strings.Contains(services, fmt.Sprint(0xfa120400-1<<32)) {
		t.Errorf("only the foreign service with a mark should be left:\n%s", services)
	}
}

// BenchmarkKernelLoop compares the rates of new connections to a pod of the holder, with and without the policy loop,
// in alternating rounds. The client closes each connection at once.
func BenchmarkKernelLoop(b *testing.B) {
	var networks [2]*network
	for i := range networks {
		n, state := withPod(b, model.FromNode)
		networks[i] = n
		if i == 0 {
			state.Pods = nil
		}
		n.node.apply(state)
		_, _, err := n.client.Ask("tcp", "", vips[0], 80)
		check(b, err)
	}
	var took [2]time.Duration
	for b.Loop() {
		for i, n := range networks {
			n.client.Do(func() error {
				defer func(start time.Time) { took[i] += time.Since(start) }(time.Now())
				for range 50 {
					conn, err := net.Dial("tcp", vips[0]+":80")
					if err != nil {
						return err
					}
					conn.Close()
				}
				return nil
			})
		}
	}
	b.ReportMetric(took[0].Seconds()/took[1].Seconds(), "loop/direct")
}

// The client retransmits its SYN after the VIP is bound again, but before the speaker has deleted the stale conntrack
// entry.
func TestKernelAConnectionThatBeganWithoutTheVIPIsNotReset(t *testing.T) {
	n, state := withPod(t, model.FromNode)
	standby := state
	standby.Bindings = nil
	n.node.apply(standby)
	results := make(chan error, len(vips))
	for i, vip := range vips {
		run(t, n.client, "", "ip", "route", "add", vip, "via", holders[i])
		go func() {
			_, seen, err := n.client.Ask("tcp", "", vip, 80)
			if err == nil && seen != podGateways[i] {
				err = fmt.Errorf("the pod saw %s", seen)
			}
			results <- err
		}()
	}
	time.Sleep(300 * time.Millisecond)
	n.node.apply(state)
	time.Sleep(1200 * time.Millisecond) // TCP repeats a SYN after a second
	n.holder.Do(n.node.FlushLocalConnections)
	for range vips {
		check(t, <-results)
	}
}
