package host_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/announce"
	"github.com/fairlead/fairlead/pkg/host"
	"github.com/fairlead/fairlead/pkg/host/netnstest"
	"github.com/fairlead/fairlead/pkg/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/netif"
	"github.com/fairlead/fairlead/pkg/nft"
	"github.com/fairlead/fairlead/pkg/plan"
)

// Addresses on the test's LAN, IPv4 and IPv6.
var (
	vips      = []string{"10.0.0.100", "fd00::100"}
	directors = []string{"10.0.0.1", "fd00::1"}
	clients   = []string{"10.0.0.10", "fd00::10"}
)

// network has a client, a director and two backends on one LAN. The director holds the VIPs.
type network struct {
	t                *testing.T
	client, director *netnstest.Space
	backends         []*netnstest.Space
	table            *nft.Table
	state            model.NodeState
	servers          []model.Server
	frozen           atomic.Bool // the director's speaker announces nothing
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// build creates the network and binds the VIPs in the same order as the speaker.
func build(t *testing.T) *network {
	t.Helper()
	netnstest.Require(t)
	lan := netnstest.NewLAN(t)
	n := &network{t: t}
	n.client = lan.Host("10.0.0.10/24", "fd00::10/64", "10.0.0.11/24", "fd00::11/64")
	n.director = lan.Host("10.0.0.1/24", "fd00::1/64")
	for i := 1; i <= 2; i++ {
		backend := lan.Host(fmt.Sprintf("10.0.0.2%d/24", i), fmt.Sprintf("fd00::2%d/64", i))
		n.backends = append(n.backends, backend)
		backend.Serve(8080, fmt.Sprintf("b%d", i))
	}
	n.director.Serve(22, "director")

	for i, vip := range vips {
		addr := netip.MustParseAddr(vip)
		for _, proto := range []model.Protocol{model.TCP, model.UDP} {
			f := model.Frontend{Addr: addr, Port: 80, Proto: proto}
			s := model.Server{Frontend: f, Scheduler: model.Scheduler{Name: "rr"}}
			for _, b := range [][]string{{"10.0.0.21", "10.0.0.22"}, {"fd00::21", "fd00::22"}}[i] {
				s.Backends = append(s.Backends,
					model.Backend{
						Addr: netip.AddrPortFrom(netip.MustParseAddr(b), 8080), Weight: 1,
					})
			}
			n.servers = append(n.servers, s)
		}
	}
	n.state.VIPs = model.Serving(n.servers...)
	n.director.Do(n.bringUp)
	return n
}

func (n *network) bringUp() error {
	if _, err := (&host.Sysctls{}).Apply(); err != nil {
		return err
	}
	if changed, err := (&host.Sysctls{}).Apply(); len(changed) != 0 || err != nil {
		return fmt.Errorf("a second time the sysctls changed: %v (error: %w)", changed, err)
	}
	var err error
	if n.table, err = nft.New(""); err != nil {
		return err
	}
	if _, err := n.table.Sync(n.t.Context(), n.state); err != nil {
		return err
	}
	if err := n.balance(); err != nil {
		return err
	}
	interfaces, err := netif.New((&host.Sysctls{}).AnswerIPv6)
	if err != nil {
		return err
	}
	defer interfaces.Close()
	found, err := interfaces.Interfaces()
	if err != nil {
		return err
	}
	var have []model.Interface
	for _, i := range found {
		have = append(have, model.Interface{Name: i.Name, Prefixes: i.Prefixes})
	}
	var bindings []model.Binding
	for _, vip := range n.state.VIPs.Addrs() {
		name, err := plan.Interface(have, vip, nil)
		if err != nil {
			return err
		}
		bindings = append(bindings, model.Binding{Addr: vip, Interface: name})
	}
	if err := interfaces.Refresh(bindings, time.Hour); err != nil {
		return err
	}
	n.announce(bindings)
	return nil
}

// balance creates the servers of the network on the director.
func (n *network) balance() error {
	balancer, err := ipvs.New(ipvs.Config{})
	if err != nil {
		return err
	}
	defer balancer.Close()
	have, err := balancer.Servers()
	if err != nil {
		return err
	}
	_, err = balancer.Apply(ipvs.Diff(n.servers, have, func(netip.Addr) bool { return true }))
	return err
}

func (n *network) announce(bindings []model.Binding) {
	a := announce.New(announce.Config{
		Allowed: func(netip.Addr) bool { return !n.frozen.Load() },
		OnError: func(b model.Binding, err error) { n.t.Errorf("announce %v: %v", b, err) },
	})
	a.Set(bindings)
	ctx, cancel := context.WithCancel(context.Background())
	n.director.Go(func() { a.Run(ctx) })
	n.t.Cleanup(cancel)
}

// The kernel removes the VIPs of a frozen speaker. The node must then stop answering for the VIPs.
func TestKernelVIPsStopAnsweringAfterTheirLifetime(t *testing.T) {
	n := build(t)
	for i, vip := range vips {
		n.client.Forget()
		if err := ping(n.client, i == 1, vip); err != nil {
			t.Errorf("ping %s: %v", vip, err)
		}
	}
	n.frozen.Store(true)
	n.director.Do(func() error {
		interfaces, err := netif.New((&host.Sysctls{}).AnswerIPv6)
		if err != nil {
			return err
		}
		defer interfaces.Close()
		bound, err := interfaces.Bound()
		if err != nil {
			return err
		}
		return interfaces.Refresh(bound, time.Second)
	})
	for i, vip := range vips {
		netnstest.Eventually(t, "the kernel removes "+vip, 20*time.Second, func() (gone bool) {
			n.director.Do(func() error {
				_, _, _, found, err := netnstest.Lifetimes(vip + []string{"/32", "/128"}[i])
				gone = !found
				return err
			})
			return gone
		})
		n.client.Forget()
		if err := ping(n.client, i == 1, vip); err == nil {
			t.Errorf("%s answers after its lifetime", vip)
		}
		if mac := n.client.Neighbour(vip); mac != nil {
			t.Errorf("%s is at %s after its lifetime", vip, mac)
		}
	}
}

// Two VIPs that are each other's backends would send a packet back and forth.
func TestKernelVIPIsNeverABackendOfAnotherVIP(t *testing.T) {
	n := build(t)
	for i, other := range []string{"10.0.0.101", "fd00::101"} {
		addr := netip.MustParseAddr(other)
		n.backends[0].Address("eth0", netip.PrefixFrom(addr, addr.BitLen()).String())
		var conn net.PacketConn
		n.backends[0].Do(func() (err error) {
			conn, err = net.ListenPacket("udp", net.JoinHostPort(other, "9999"))
			return err
		})
		defer conn.Close()
		for j := range n.servers {
			if n.servers[j].Addr == netip.MustParseAddr(vips[i]) {
				n.servers[j].Backends = []model.Backend{{Addr: netip.AddrPortFrom(addr, 9999), Weight: 1}}
			}
		}
		n.director.Do(n.balance)
		received := func() (count int) {
			_, _, _ = n.client.AskBriefly("udp", "", vips[i], 80)
			check(t, conn.SetReadDeadline(time.Now().Add(time.Second)))
			for {
				if _, _, err := conn.ReadFrom(make([]byte, 100)); err != nil {
					return count
				}
				count++
			}
		}
		if received() == 0 {
			t.Errorf("%s got no datagram before it became a VIP", other)
		}
		n.state.VIPs = n.state.VIPs.With(&model.VIP{Addr: addr})
		n.director.Do(func() error { _, err := n.table.Sync(t.Context(), n.state); return err })
		if count := received(); count > 0 {
			t.Errorf("VIP %s got %d datagrams for VIP %s", other, count, vips[i])
		}
	}
}

// The port of a NodePort or a host port may equal the port of a frontend.
func TestKernelNodePortRulesDoNotAffectVIPs(t *testing.T) {
	n := build(t)
	for i, vip := range vips {
		n.director.Do(func() error {
			return rules(fmt.Sprintf(`table inet others {
			chain pre { type nat hook prerouting priority dstnat; fib daddr type local meta l4proto { 6, 17 } th dport 80 dnat %s to %s; }
		}`, []string{"ip", "ip6"}[i], []string{"10.0.0.99:80", "[fd00::99]:80"}[i]))
		})
		for _, proto := range []string{"tcp", "udp"} {
			if _, _, err := n.client.Ask(proto, "", vip, 80); err != nil {
				t.Errorf("%s port 80 of VIP %s: %v", proto, vip, err)
			}
			if name, _, err := n.client.AskBriefly(proto, "", directors[i], 80); err == nil {
				t.Errorf("%s port 80 of the node itself, translated to a missing host: %s "+
					"answered", proto, name)
			}
		}
		n.director.Do(func() error { return rules("delete table inet others") })
	}
}

// rules passes rules to nft.
func rules(script string) error {
	command := exec.Command("nft", "-f", "-")
	command.Stdin = strings.NewReader(script)
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	return nil
}

// ping sends an echo request and waits for the reply.
func ping(s *netnstest.Space, ipv6 bool, to string) error {
	return s.Try(func() error {
		network, request := "ip4:icmp", []byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0} // with its checksum
		if ipv6 {
			// The kernel computes it
			network, request = "ip6:ipv6-icmp", []byte{128, 0, 0, 0, 0, 0, 0, 0}
		}
		conn, err := net.Dial(network, to)
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		if _, err := conn.Write(request); err != nil {
			return err
		}
		reply := make([]byte, 100)
		for {
			// Read would return the IPv4 header too.
			if _, _, err := conn.(*net.IPConn).ReadFrom(reply); err != nil || reply[0] == 0 ||
				reply[0] == 129 {
				return err
			}
		}
	})
}
