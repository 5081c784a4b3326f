package datapath_test

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// translating returns the nftables table of another program that has the same NAT rules in the prerouting and output
// hooks.
func translating(name string, priority int, rules string) string {
	return fmt.Sprintf(`table inet %s {
		chain rules { %s
		}
		chain pre { type nat hook prerouting priority %d; jump rules; }
		chain out { type nat hook output priority %[3]d; jump rules; }
		chain post { type nat hook postrouting priority 100; ct status dnat masquerade; }
	}`, name, rules, priority)
}

// addHostPorts DNATs the ports 80 and 30999 of all the holder's addresses to a pod, as portmap and Docker do. The rules
// run before those of the service proxy.
func (n *network) addHostPorts() (pod *netnstest.Space) {
	pod = n.holder.Behind("pod0", podGateways, "10.1.0.2/24", "fd01::2/64")
	pod.Serve(8080, "stranger")
	run(n.t, n.holder, translating("portmap", -101, `
		fib daddr type local meta l4proto { 6, 17 } th dport { 80, 30999 } dnat ip to 10.1.0.2:8080
		fib daddr type local meta l4proto { 6, 17 } th dport { 80, 30999 } dnat ip6 to [fd01::2]:8080`), "nft", "-f", "-")
	for _, holder := range holders {
		n.wantAnswer("the client", n.client, holder, "stranger")
	}
	return pod
}

// wantAnswer sends requests to port 80 by TCP and UDP, and checks that the name of the answering backend begins with
// prefix.
func (n *network) wantAnswer(who string, from *netnstest.Space, addr, prefix string) {
	n.t.Helper()
	for _, proto := range []string{"tcp", "udp"} {
		if name, _, err := from.Ask(proto, "", addr, 80); err != nil || !strings.HasPrefix(name, prefix) {
			n.t.Errorf("%s asks %s by %s: %q answers, want %s; error %v", who, addr, proto, name, prefix, err)
		}
	}
}

func (n *network) wantSilence(who string, from *netnstest.Space, addr string, port int) {
	n.t.Helper()
	if name, _, err := from.AskBriefly("tcp", "", addr, port); err == nil {
		n.t.Errorf("%s asks port %d of %s: %s answers", who, port, addr, name)
	}
}

func TestKernelHostPortsGetNoConnectionOfAVIP(t *testing.T) {
	n := buildHost(t)
	pod := n.addHostPorts()
	for _, vip := range vips {
		for who, from := range map[string]*netnstest.Space{"the client": n.client, "the holder": n.holder, "a pod": pod} {
			n.wantAnswer(who, from, vip, "b")
		}
		n.wantSilence("the holder", n.holder, vip, 30999)
	}
	state := n.state()
	state.UsesRelay = true
	for _, vip := range state.VIPs {
		vip.Exposed = true
		vip.Relayed = []model.Relayed{{Frontend: model.Frontend{Addr: vip.Addr, Port: 80, Proto: model.TCP}, ProxyProtocol: 1}}
	}
	n.node.apply(state)
	n.holder.Serve(model.RelayPortV1, "relay")
	for _, vip := range vips {
		got := [...]string{n.requestAsUser(0, vip, 80), n.requestAsUser(model.RelayUser, vip, 80)[:1], n.requestAsUser(0, vip, 30999)}
		if want := [...]string{"relay", "b", "stranger"}; got != want {
			t.Errorf("at %s a process, the relay, and a process at an exposed port reach %q, want %q", vip, got, want)
		}
	}
}

// requestAsUser connects from the holder with the given user ID, and returns the name of the backend that answers.
func (n *network) requestAsUser(user int, addr string, port int) (name string) {
	n.holder.Do(func() error {
		if err := unix.Setfsuid(user); err != nil { // affects only this thread and the sockets that it creates
			return err
		}
		conn, err := net.DialTimeout("tcp", net.JoinHostPort(addr, fmt.Sprint(port)), patience)
		if err != nil {
			return err
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(patience))
		_, err = fmt.Fscan(conn, &name)
		return err
	})
	return name
}

// useServiceProxy hands port 80 of both VIPs to a service proxy that behaves like kube-proxy in nftables mode.
func (n *network) useServiceProxy(nodePort uint16) model.NodeState {
	run(n.t, n.holder, translating("proxy", -100, `
		ip daddr . th dport { 10.0.0.100 . 80, 10.0.0.1 . 30080 } meta l4proto { 6, 17 } dnat ip to 10.0.0.21:8080
		ip6 daddr . th dport { fd00::100 . 80, fd00::1 . 30080 } meta l4proto { 6, 17 } dnat ip6 to [fd00::21]:8080`),
		"nft", "-f", "-")
	state := n.state()
	for i, vip := range state.VIPs {
		for _, service := range vip.VirtualServices {
			vip.ServiceProxyFrontends = append(vip.ServiceProxyFrontends, service.Frontend)
			vip.HostPortRedirects = append(vip.HostPortRedirects, model.HostPortRedirect{Frontend: service.Frontend, NodePort: nodePort})
		}
		vip.VirtualServices = nil
		state.NodePortAddresses = append(state.NodePortAddresses, netip.MustParseAddr(holders[i]))
	}
	return state
}

// applyUntilProbed applies a state until the node has found the host ports of four frontends.
func (n *network) applyUntilProbed(state model.NodeState) {
	netnstest.Eventually(n.t, "the node knows the host ports", time.Minute, func() bool {
		return len(n.node.apply(state).Table.HostPortRedirects) == 4
	})
}

func TestKernelHostPortsGetNoConnectionOfTheServiceProxy(t *testing.T) {
	n := buildHost(t)
	state := n.useServiceProxy(30080)
	n.node.apply(model.NodeState{})
	if out := n.node.apply(state); len(out.Table.HostPortRedirects) > 0 {
		t.Errorf("without a host port the detours are %v", out.Table.HostPortRedirects)
	}
	pod := n.addHostPorts()
	netnstest.Eventually(t, "a check notices the host ports", time.Minute,
		func() bool { return n.node.Check() == datapath.LayerNFTables })
	n.applyUntilProbed(state)
	for _, vip := range vips {
		for who, from := range map[string]*netnstest.Space{"the client": n.client, "the holder": n.holder, "a pod": pod} {
			n.wantAnswer(who, from, vip, "b1")
		}
	}
	askWithoutChecksum(t, n.client, vips[0])
	n.node = newNode(t, n.holder)
	if out := n.node.apply(state); out.Writes > 0 || len(out.Table.HostPortRedirects) != 4 {
		t.Errorf("a new speaker has %d writes, and the detours %v", out.Writes, out.Table.HostPortRedirects)
	}
	for _, vip := range state.VIPs {
		vip.DeniedLocally = vip.ServiceProxyFrontends
	}
	n.node.apply(state)
	for _, vip := range vips {
		n.wantSilence("the holder, outside the source ranges,", n.holder, vip, 80)
	}
}

func TestKernelIPVSTakesWhatTheNodePortLeaves(t *testing.T) {
	n := buildHost(t)
	n.addHostPorts()
	n.applyUntilProbed(n.useServiceProxy(30081)) // the proxy is not ready, and the old virtual services stay for a while
	for _, vip := range vips {
		n.wantAnswer("the client", n.client, vip, "b")
		n.wantAnswer("the holder", n.holder, vip, "b")
	}
}

func TestKernelWithoutANodePortOnlyAnEndpointGetsConnections(t *testing.T) {
	n := buildHost(t)
	n.node.apply(model.NodeState{})
	n.addHostPorts()
	state := n.useServiceProxy(0)
	n.applyUntilProbed(state)
	for i, vip := range vips {
		n.wantSilence("the client", n.client, vip, 80)
		n.wantSilence("the holder", n.holder, vip, 80)
		n.wantAnswer("the client", n.client, holders[i], "stranger")
		state.VIPs[i].Endpoints = []netip.Addr{netip.MustParseAddr(podAddresses[i])}
	}
	n.applyUntilProbed(state)
	for _, vip := range vips {
		n.wantAnswer("the client", n.client, vip, "stranger")
	}
}
