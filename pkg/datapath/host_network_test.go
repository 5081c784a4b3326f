package datapath_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

// network has a client, a holder with a host datapath, and two backends on one LAN.
type network struct {
	t              testing.TB
	client, holder *netnstest.Space
	backends       []*netnstest.Space
	pod            *netnstest.Space // set only by withPod
	node           *node
	services       []model.VirtualService
	unheldVIPs     model.VIPs // further VIPs, which the holder does not hold
}

// node is a host with a host datapath.
type node struct {
	*datapath.Datapath
	space                 *netnstest.Space
	table                 *nftables.Table
	sysctls               *sysctl.Sysctls
	remainingAnnounceTime atomic.Int64 // a time.Duration
}

func newNode(t testing.TB, space *netnstest.Space) *node {
	t.Helper()
	return newNodeOrHost(t, space, false)
}

func newNodeOrHost(t testing.TB, space *netnstest.Space, standalone bool) *node {
	t.Helper()
	n := &node{space: space}
	n.remainingAnnounceTime.Store(int64(time.Hour))
	remainingAnnounceTime := func() time.Duration { return time.Duration(n.remainingAnnounceTime.Load()) }
	announcer := layer2.New(layer2.Config{
		Allowed: func(netip.Addr) bool { return remainingAnnounceTime() > 0 },
		OnError: func(b model.Binding, err error) { t.Errorf("announce %v: %v", b, err) },
	})
	space.Do(func() error {
		sysctls := &sysctl.Sysctls{}
		table, noTable := nftables.New("")
		balancer, ipvsErr := ipvs.New(ipvs.Config{})
		addresses, noAddresses := netif.New(sysctls.EnableProxyNDP)
		if err := errors.Join(noTable, ipvsErr, noAddresses); err != nil {
			return err
		}
		t.Cleanup(func() { balancer.Close(); addresses.Close() })
		if standalone {
			addresses.RoutedName = netif.StandaloneRouted
		}
		n.table, n.sysctls = table, sysctls
		n.Datapath = datapath.New(datapath.Kernel{
			Sysctls: sysctls, Table: table, IPVS: balancer, Addresses: addresses, Announcer: announcer, Standalone: standalone,
		}, remainingAnnounceTime, func(netip.Addr) []netip.Addr { return nil })
		return nil
	})
	space.Go(func() { announcer.Run(t.Context()) })
	return n
}

// apply makes the kernel match a state. It invalidates all layers, so it also repairs them. It calls Apply repeatedly,
// because on a slow machine Apply postpones some changes.
func (n *node) apply(state model.NodeState) (out datapath.Outcome) {
	n.space.Do(func() (err error) {
		n.Invalidate(datapath.Layers...)
		out, err = n.Apply(context.Background(), state, true)
		for last := out; err == nil && last.ReapplyAfter == time.Millisecond; {
			last, err = n.Apply(context.Background(), state, true)
			out.Bound = last.Bound
			out.Writes += last.Writes
		}
		return err
	})
	return out
}

// buildHost creates the network. Both VIPs have a TCP and a UDP virtual service with both backends.
func buildHost(t *testing.T) *network {
	t.Helper()
	n := newNetwork(t)
	n.holder.Serve(22, "holder")
	for i, backend := range n.backends {
		backend.Serve(8080, fmt.Sprintf("b%d", i+1))
	}
	for i, vip := range vips {
		for _, proto := range []model.Protocol{model.TCP, model.UDP} {
			f := model.Frontend{Addr: netip.MustParseAddr(vip), Port: 80, Proto: proto}
			s := model.VirtualService{Frontend: f, Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "rr"}}}
			for _, b := range [][]string{{"10.0.0.21", "10.0.0.22"}, {"fd00::21", "fd00::22"}}[i] {
				s.Backends = append(s.Backends,
					model.Backend{Addr: netip.AddrPortFrom(netip.MustParseAddr(b), 8080), Weight: 1})
			}
			n.services = append(n.services, s)
		}
	}
	n.apply()
	return n
}

func newNetwork(t testing.TB) *network {
	t.Helper()
	lan := netnstest.NewLAN(t)
	n := &network{
		t: t, client: lan.Host("10.0.0.10/24", "fd00::10/64"), holder: lan.Host("10.0.0.1/24", "fd00::1/64"),
		backends: []*netnstest.Space{
			lan.Host("10.0.0.21/24", "fd00::21/64"), lan.Host("10.0.0.22/24", "fd00::22/64"),
		},
	}
	n.node = newNode(t, n.holder)
	return n
}

// state returns the state of a node that holds the VIPs of the virtual services.
func (n *network) state() model.NodeState {
	state := model.NodeState{VIPs: model.Serving(n.services...)}
	for _, vip := range state.VIPs {
		state.Bindings = append(state.Bindings, model.Binding{Addr: vip.Addr, Interface: "eth0"})
	}
	state.VIPs = state.VIPs.With(n.unheldVIPs...)
	return state
}

func (n *network) apply() { n.node.apply(n.state()) }

// The kernel removes the VIPs of a frozen speaker. The node must then stop answering for the VIPs.
func TestKernelVIPsStopAnsweringAfterTheirLifetime(t *testing.T) { expectExpiry(t, buildHost(t)) }

func expectExpiry(t *testing.T, n *network) {
	for i, vip := range vips {
		n.client.Forget()
		if err := ping(n.client, i == 1, vip, 10*time.Second); err != nil {
			t.Errorf("ping %s: %v", vip, err)
		}
	}
	n.node.remainingAnnounceTime.Store(int64(time.Second))
	n.holder.Do(func() error { _, _, err := n.node.Refresh(); return err })
	n.node.remainingAnnounceTime.Store(0)
	for i, vip := range vips {
		netnstest.Eventually(t, "the kernel removes "+vip, 20*time.Second, func() (gone bool) {
			n.holder.Do(func() error {
				_, _, _, found, err := netnstest.Lifetimes(vip + []string{"/32", "/128"}[i])
				gone = !found
				return err
			})
			return gone
		})
		n.client.Forget()
		if err := ping(n.client, i == 1, vip, time.Second); err == nil {
			t.Errorf("%s answers after its lifetime", vip)
		}
		if mac := n.client.Neighbour(vip); mac != nil {
			t.Errorf("%s is at %s after its lifetime", vip, mac)
		}
	}
}

// Two VIPs that are each other's backends would send a packet back and forth.
func TestKernelVIPIsNeverABackendOfAnotherVIP(t *testing.T) {
	n := buildHost(t)
	for i, other := range []string{"10.0.0.101", "fd00::101"} {
		addr := netip.MustParseAddr(other)
		n.backends[0].Address("eth0", netip.PrefixFrom(addr, addr.BitLen()).String())
		var conn net.PacketConn
		n.backends[0].Do(func() (err error) {
			conn, err = net.ListenPacket("udp", net.JoinHostPort(other, "9999"))
			return err
		})
		defer conn.Close()
		for j := range n.services {
			if n.services[j].Addr == netip.MustParseAddr(vips[i]) {
				n.services[j].Backends = []model.Backend{{Addr: netip.AddrPortFrom(addr, 9999), Weight: 1}}
			}
		}
		n.apply()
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
		netnstest.Eventually(t, "a datagram for "+other+" before it becomes a VIP", 10*time.Second, func() bool { return received() > 0 })
		n.unheldVIPs = append(n.unheldVIPs, &model.VIP{Addr: addr})
		n.apply()
		if count := received(); count > 0 {
			t.Errorf("VIP %s got %d datagrams for VIP %s", other, count, vips[i])
		}
	}
}

// The port of a NodePort or a host port may equal the port of a frontend.
func TestKernelNodePortRulesDoNotAffectVIPs(t *testing.T) {
	n := buildHost(t)
	for i, vip := range vips {
		run(t, n.holder, fmt.Sprintf(`table inet others {
			chain pre { type nat hook prerouting priority dstnat; fib daddr type local meta l4proto { 6, 17 } th dport 80 dnat %s to %s; }
		}`, []string{"ip", "ip6"}[i], []string{"10.0.0.99:80", "[fd00::99]:80"}[i]), "nft", "-f", "-")
		for _, proto := range []string{"tcp", "udp"} {
			if _, _, err := n.client.Ask(proto, "", vip, 80); err != nil {
				t.Errorf("%s port 80 of VIP %s: %v", proto, vip, err)
			}
			if name, _, err := n.client.AskBriefly(proto, "", holders[i], 80); err == nil {
				t.Errorf("%s port 80 of the node itself, translated to a missing host: %s "+
					"answered", proto, name)
			}
		}
		run(t, n.holder, "", "nft", "delete table inet others")
	}
}

// ping sends an echo request and waits for the reply.
func ping(s *netnstest.Space, ipv6 bool, to string, timeout time.Duration) error {
	return s.Try(func() error {
		network, request := "ip4:icmp", []byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0} // with its checksum
		if ipv6 {
			// The kernel computes the checksum for ICMPv6.
			network, request = "ip6:ipv6-icmp", []byte{128, 0, 0, 0, 0, 0, 0, 0}
		}
		conn, err := net.Dial(network, to)
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(timeout))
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
