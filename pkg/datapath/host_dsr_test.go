package datapath_test

import (
	"fmt"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// forwardTo gives a VIP a virtual service whose two backends are at addrs. Calling the returned function forbid makes
// the backends reject the holder's tunnelled packets.
func (n *network) forwardTo(vip netip.Addr, forwarding model.Forwarding, addrs []string) (forbid func()) {
	f := model.Frontend{Addr: vip, Port: 80, Proto: model.TCP}
	service := model.VirtualService{Frontend: f, Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "rr"}}}
	hostPort(n.t, n.backends[1], vip, 80, 8081)
	states := map[*node]model.NodeState{}
	for i, backend := range n.backends {
		backend.Serve([]int{80, 8081}[i], fmt.Sprintf("b%d", i+1))
		backend.Serve(22, "sshd")
		addr := netip.MustParseAddr(addrs[i])
		dsr := model.DSRBackend{Frontend: f}
		var state model.NodeState
		if forwarding == model.Tunnel {
			dsr.TunnelEndpoint = addr
			state.TunnelEndpoints = []netip.Addr{addr}
			state.TunnelDevices = []string{model.TunnelDevice(vip, addr)}
			state.TunnelPeers = []netip.Addr{netip.MustParseAddr(holders[0]), netip.MustParseAddr(holders[1])}
		}
		state.VIPs = model.VIPs{{Addr: vip, DSRBackends: []model.DSRBackend{dsr}}}
		node := newNode(n.t, backend)
		node.apply(state)
		if again := node.apply(state); again.Writes > 0 || len(again.Bound) > 0 {
			n.t.Errorf("a second time the backend has %d writes, and has bound %v", again.Writes, again.Bound)
		}
		states[node] = state
		service.Backends = append(service.Backends,
			model.Backend{Addr: netip.AddrPortFrom(addr, 80), Weight: 1, Forwarding: forwarding})
	}
	n.services = []model.VirtualService{service}
	n.apply()
	return func() {
		for node, state := range states {
			state.TunnelPeers = nil
			node.apply(state)
		}
	}
}

// The test covers each way of forwarding that leaves packets unchanged.
func TestKernelDirectAndTunnelBackendsSeeTheClient(t *testing.T) {
	netnstest.Require(t)
	for name, test := range map[string]struct {
		vip        string
		forwarding model.Forwarding
		backends   []string // addresses of the two backends
	}{
		"direct IPv4":           {vips[0], model.Direct, []string{"10.0.0.21", "10.0.0.22"}},
		"direct IPv6":           {vips[1], model.Direct, []string{"fd00::21", "fd00::22"}},
		"tunnel IPv4":           {vips[0], model.Tunnel, []string{"10.0.0.21", "10.0.0.22"}},
		"tunnel IPv6":           {vips[1], model.Tunnel, []string{"fd00::21", "fd00::22"}},
		"tunnel IPv6 over IPv4": {vips[1], model.Tunnel, []string{"10.0.0.21", "10.0.0.22"}},
	} {
		t.Run(name, func(t *testing.T) {
			n, vip := newNetwork(t), netip.MustParseAddr(test.vip)
			forbid := n.forwardTo(vip, test.forwarding, test.backends)
			client := clients[0]
			if vip.Is6() {
				client = clients[1]
			}
			n.waitForBothBackends(client, test.vip)
			answers := map[string]int{}
			for range 6 {
				name, seen, err := n.client.Ask("tcp", client, test.vip, 80)
				if err != nil {
					t.Fatal(err)
				}
				if seen != client {
					t.Errorf("the backend saw %s, want the client, %s", seen, client)
				}
				answers[name]++
			}
			if answers["b1"] != 3 || answers["b2"] != 3 {
				t.Errorf("answers %v, want 3 of each backend", answers)
			}
			if name, _, err := n.client.AskBriefly("tcp", client, test.vip, 22); err == nil {
				t.Errorf("port 22 of the VIP: %s answered", name)
			}
			forbid()
			_, _, err := n.client.AskBriefly("tcp", client, test.vip, 80)
			if tunnel := test.forwarding == model.Tunnel; tunnel == (err == nil) {
				t.Errorf("the holder is no allowed sender, tunnel %v: error %v", tunnel, err)
			}
		})
	}
}

// The usual service keeps both backends for the connections from before a failover, and new connections use only one.
func TestKernelNewDSRConnectionsUseTheServiceForSYNs(t *testing.T) {
	netnstest.Require(t)
	for i, addrs := range [][]string{{"10.0.0.21", "10.0.0.22"}, {"fd00::21", "fd00::22"}} {
		for _, forwarding := range []model.Forwarding{model.Direct, model.Tunnel} {
			t.Run(fmt.Sprint(vips[i], " ", forwarding), func(t *testing.T) {
				n := newNetwork(t)
				n.forwardTo(netip.MustParseAddr(vips[i]), forwarding, addrs)
				n.waitForBothBackends(clients[i], vips[i])

				port, syns := n.services[0].Frontend, n.services[0]
				syns.Frontend, syns.Backends = port.ForSYNs(), syns.Backends[1:]
				n.services = append(n.services, syns)
				state := n.state()
				state.VIPs[0].ForwardsByDSR, state.VIPs[0].DivertedSYNs = true, []model.Frontend{port}
				n.node.apply(state)
				for range 4 {
					if name, seen, err := n.client.Ask("tcp", clients[i], vips[i], 80); name != "b2" || seen != clients[i] {
						t.Errorf("%q answered and saw %q (error: %v), want b2 and the client", name, seen, err)
					}
				}

				n.apply()
				n.waitForBothBackends(clients[i], vips[i])
			})
		}
	}
}

// The holder may learn of a new backend before the backend's node does. Until then that node is a standby, which returns
// the packets to the holder.
func TestKernelAnEarlyTunnelledPacketCausesNoError(t *testing.T) {
	netnstest.Require(t)
	for i, backend := range model.Map([]string{"10.0.0.21", "fd00::21"}, netip.MustParseAddr) {
		n, vip := newNetwork(t), netip.MustParseAddr(vips[i])
		n.services = []model.VirtualService{{
			Frontend: model.Frontend{Addr: vip, Port: 80, Proto: model.TCP}, Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "rr"}},
			Backends: []model.Backend{{Addr: netip.AddrPortFrom(backend, 80), Weight: 1, Forwarding: model.Tunnel}},
		}}
		n.apply()
		newNode(t, n.backends[0]).apply(model.NodeState{VIPs: model.Serving(n.services...), Shared: model.Shared{
			TunnelEndpoints: []netip.Addr{backend}, TunnelDevices: []string{model.TunnelDevice(vip, backend)},
			TunnelPeers: model.Map(holders, netip.MustParseAddr),
		}})
		for range 3 { // the first attempts may end while the hosts find their neighbours
			if _, _, err := n.client.AskBriefly("tcp", clients[i], vips[i], 80); !os.IsTimeout(err) {
				t.Errorf("%s: the error is %v, want a timeout, so that the client tries again", vip, err)
			}
		}
	}
}

func TestKernelDrainingDSRBackendDivertsItsOwnClients(t *testing.T) {
	netnstest.Require(t)
	for i, addrs := range [][]string{{"10.0.0.21", "10.0.0.22"}, {"fd00::21", "fd00::22"}} {
		t.Run(vips[i], func(t *testing.T) {
			n, vip := newNetwork(t), netip.MustParseAddr(vips[i])
			host, node := n.backends[0], newNode(t, n.backends[0])
			host.Serve(80, "b1")
			n.backends[1].Serve(80, "b2")
			apply := func(own model.DSRBackend) {
				own.Frontend = model.Frontend{Addr: vip, Port: 80, Proto: model.TCP}
				node.apply(model.NodeState{VIPs: model.VIPs{{Addr: vip, DSRBackends: []model.DSRBackend{own}}}})
			}
			expect := func(from *netnstest.Space, source, want string) {
				netnstest.Eventually(t, want+" answers "+source, 30*time.Second, func() bool {
					name, _, err := from.AskBriefly("tcp", source, vips[i], 80)
					return err == nil && name == want
				})
			}
			apply(model.DSRBackend{})
			expect(host, addrs[0], "b1")
			apply(model.DSRBackend{Substitute: netip.MustParseAddr(addrs[1])})
			expect(host, addrs[0], "b2")
			apply(model.DSRBackend{BlocksLocalClients: true})
			if name, _, err := host.AskBriefly("tcp", addrs[0], vips[i], 80); err == nil {
				t.Errorf("without a substitute, %s answered", name)
			}
			apply(model.DSRBackend{})
			expect(host, addrs[0], "b1")
		})
	}
}

// waitForBothBackends waits until both backends of a VIP have answered. The kernel activates new IPv6 addresses
// in the background, and hosts must first find their neighbours.
func (n *network) waitForBothBackends(client, vip string) {
	answered := map[string]bool{}
	netnstest.Eventually(n.t, vip+" answers", 30*time.Second, func() bool {
		// Ignore errors, because Eventually tries again.
		if name, _, err := n.client.AskBriefly("tcp", client, vip, 80); err == nil {
			answered[name] = true
		}
		return len(answered) == 2
	})
}

// hostPort forwards a port of the second backend to another port, like the CNI plugin portmap.
func hostPort(t testing.TB, backend *netnstest.Space, vip netip.Addr, port, to int) {
	family, addr := "ip", "10.0.0.22"
	if vip.Is6() {
		family, addr = "ip6", "[fd00::22]"
	}
	run(t, backend, fmt.Sprintf("table inet others {\nchain pre {\ntype nat hook prerouting "+
		"priority dstnat\n"+
		"fib daddr type local tcp dport %d dnat %s to %s:%d\n}\n}\n", port, family, addr, to), "nft", "-f", "-")
}

// The client is not a cluster node, and has its own tunnels to a backend that also accepts Fairlead's tunnels.
// Fairlead's rules must not block the client's tunnels.
func TestKernelTunnelsOfOtherProgramsGoOn(t *testing.T) {
	n, vip := newNetwork(t), netip.MustParseAddr(vips[0])
	n.forwardTo(vip, model.Tunnel, []string{"10.0.0.21", "10.0.0.22"})
	for i, backend := range []string{"10.0.0.21", "10.0.0.22"} {
		run(t, n.client, "", "sh", "-ec", fmt.Sprintf("ip link add to%d up type ipip local 10.0.0.10 remote %s; "+
			"ip route add 10.8.%[1]d.1 dev to%[1]d", i, backend))
		n.backends[i].Address("lo", fmt.Sprintf("10.8.%d.1/32", i))
	}
	run(t, n.backends[0], "", "sh", "-ec", "ip link add theirs up type ipip local 10.0.0.21 remote 10.0.0.10")
	if _, _, err := n.client.Ask("tcp", "10.0.0.10", "10.8.0.1", 22); err != nil {
		t.Errorf("another program's tunnel: %v", err)
	}
	if name, _, err := n.client.AskBriefly("tcp", "10.0.0.10", "10.8.1.1", 22); err == nil {
		t.Errorf("%s answered through a device that only Fairlead brought up", name)
	}
	run(t, n.client, "", "ip", "route", "add", vips[0], "dev", "to1")
	if name, _, err := n.client.AskBriefly("tcp", "10.0.0.10", vips[0], 80); err == nil {
		t.Errorf("%s answered a packet for the VIP that a stranger had wrapped", name)
	}
}

// The address 169.254.74.83 on tunl0 says that fairlead-lb uses the device, too. Its VIP is 10.8.0.1.
func TestKernelADeviceSharedWithFairleadLBHasAGuard(t *testing.T) {
	n := newNetwork(t)
	backend := n.backends[0]
	run(t, backend, "", "sh", "-ec", "ip address add 169.254.74.83/32 dev tunl0 scope host; ip link set tunl0 up")
	backend.Address("lo", "10.8.0.1/32")
	n.forwardTo(netip.MustParseAddr(vips[0]), model.Tunnel, []string{"10.0.0.21", "10.0.0.22"})
	backend.Address("eth0", "10.0.0.23/24")
	run(t, n.client, "", "sh", "-ec", "ip link add stranger up type ipip local 10.0.0.10 remote 10.0.0.23; "+
		"ip route add 10.8.0.1 dev stranger; ip route add 10.0.0.22 dev stranger")
	if _, _, err := n.client.Ask("tcp", "10.0.0.10", "10.8.0.1", 22); err != nil {
		t.Errorf("the VIP of fairlead-lb: %v", err)
	}
	if name, _, err := n.client.AskBriefly("tcp", "10.0.0.10", "10.0.0.22", 22); err == nil {
		t.Errorf("%s answered a packet that the shared device has forwarded", name)
	}
	run(t, backend, "", "nft", "flush", "set", "inet", "fairlead", "shared")
	if _, _, err := n.client.Ask("tcp", "10.0.0.10", "10.0.0.22", 22); err != nil {
		t.Errorf("the packet fails without the guard, too: %v", err)
	}
}
