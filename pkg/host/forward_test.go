package host_test

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/host"
	"github.com/fairlead/fairlead/pkg/host/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/netif"
	"github.com/fairlead/fairlead/pkg/nft"
)

// receive gives a backend the VIPs and closes their other ports.
func receive(t *testing.T, backend *netnstest.Space, state model.NodeState) {
	receivers := state.VIPs.Receivers()
	backend.Do(func() error {
		table, err := nft.New("")
		if err != nil {
			return err
		}
		if _, err := table.Sync(t.Context(), state); err != nil {
			return err
		}
		interfaces, err := netif.New((&host.Sysctls{}).AnswerIPv6)
		if err != nil {
			return err
		}
		defer interfaces.Close()
		if _, err := interfaces.Receive(receivers); err != nil {
			return err
		}
		if again, err := interfaces.Receive(receivers); again != 0 || err != nil {
			return fmt.Errorf("a second time %d changes, error %w", again, err)
		}
		if bound, err := interfaces.Bound(); len(bound) != 0 || err != nil {
			return fmt.Errorf("a backend has bound %v, error %w", bound, err)
		}
		_, err = (&host.Sysctls{}).Receive()
		return err
	})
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
			lan := netnstest.NewLAN(t)
			n := &network{
				t: t, client: lan.Host("10.0.0.10/24", "fd00::10/64"),
				director: lan.Host("10.0.0.1/24", "fd00::1/64"),
			}
			vip := netip.MustParseAddr(test.vip)
			f := model.Frontend{Addr: vip, Port: 80, Proto: model.TCP}
			server := model.Server{Frontend: f, Scheduler: model.Scheduler{Name: "rr"}}
			var forbid []func() // the director to send wrapped packets
			for i, text := range test.backends {
				addr := netip.MustParseAddr(text)
				backend := lan.Host(fmt.Sprintf("10.0.0.2%d/24", i+1),
					fmt.Sprintf("fd00::2%d/64", i+1))
				if backend.Serve([]int{80, 8081}[i], fmt.Sprintf("b%d", i+1)); i == 1 {
					backend.Do(func() error { return hostPort(vip, 80, 8081) })
				}
				backend.Serve(22, "sshd")
				receiver, state := model.Receiver{Frontend: f}, model.NodeState{}
				if test.forwarding == model.Tunnel {
					receiver.Wrapped = addr
					state.Wrapped = []netip.Addr{addr}
					state.Senders = []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}
				}
				state.VIPs = model.VIPs{{Addr: vip, Receivers: []model.Receiver{receiver}}}
				receive(t, backend, state)
				state.Senders = nil
				forbid = append(forbid, func() { receive(t, backend, state) })
				server.Backends = append(server.Backends,
					model.Backend{
						Addr: netip.AddrPortFrom(addr, 80), Weight: 1, Forwarding: test.forwarding,
					})
			}
			n.servers, n.state.VIPs = []model.Server{server}, model.Serving(server)
			n.director.Do(n.bringUp)
			client := clients[0]
			if vip.Is6() {
				client = clients[1]
			}
			n.await(client, test.vip)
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
			for _, backend := range forbid {
				backend()
			}
			_, _, err := n.client.AskBriefly("tcp", client, test.vip, 80)
			if tunnel := test.forwarding == model.Tunnel; tunnel == (err == nil) {
				t.Errorf("the director is no allowed sender, tunnel %v: error %v", tunnel, err)
			}
		})
	}
}

// await waits until both backends of a VIP have answered. The kernel activates new IPv6 addresses
// in the background, and hosts must first find their neighbours.
func (n *network) await(client, vip string) {
	answered := map[string]bool{}
	netnstest.Eventually(n.t, vip+" answers", 30*time.Second, func() bool {
		// Eventually asks again
		if name, _, err := n.client.AskBriefly("tcp", client, vip, 80); err == nil {
			answered[name] = true
		}
		return len(answered) == 2
	})
}

// hostPort forwards a port of the second backend to another port, like the CNI plugin portmap.
func hostPort(vip netip.Addr, port, to int) error {
	family, addr := "ip", "10.0.0.22"
	if vip.Is6() {
		family, addr = "ip6", "[fd00::22]"
	}
	return rules(fmt.Sprintf("table inet others {\nchain pre {\ntype nat hook prerouting "+
		"priority dstnat\n"+
		"fib daddr type local tcp dport %d dnat %s to %s:%d\n}\n}\n", port, family, addr, to))
}
