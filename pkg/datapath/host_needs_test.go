package datapath_test

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

// plainHost returns a fairlead-lb host that does not forward packets, and that only binds both VIPs, without load
// balancing.
func plainHost(t *testing.T) (n *network, state model.NodeState) {
	n = newNetwork(t)
	n.node = newNodeOrHost(t, n.holder, true)
	n.holder.Serve(22, "holder")
	n.holder.Do(func() error { return netnstest.Sysctl("net/ipv4/ip_forward", "0") })
	for _, vip := range model.Map(vips, netip.MustParseAddr) {
		state.VIPs = append(state.VIPs, &model.VIP{Addr: vip, Exposed: true})
		state.Bindings = append(state.Bindings, model.Binding{Addr: vip, Interface: "eth0"})
	}
	n.node.apply(state)
	return n, state
}

func (n *network) expectHost(want string) {
	n.t.Helper()
	if got := n.probeHost(); got != want {
		n.t.Errorf("the host has %s, want %s", got, want)
	}
}

// probeHost connects to the holder's own server at both VIPs, and describes whether the host forwards packets, uses
// IPVS and tracks connections.
func (n *network) probeHost() (facts string) {
	n.t.Helper()
	var before int
	n.holder.Do(func() error { before, _ = sysctl.Conntrack(); return nil })
	for _, vip := range vips {
		if _, _, err := n.client.Ask("tcp", "", vip, 22); err != nil {
			n.t.Errorf("the holder's server at %s: %v", vip, err)
		}
	}
	n.holder.Do(func() error {
		read := func(path string) string {
			value, _ := os.ReadFile("/proc/sys/net/" + path)
			return strings.TrimSpace(string(value))
		}
		after, _ := sysctl.Conntrack()
		facts = fmt.Sprintf("forwarding %s %s, IPVS %s, tracks %t",
			read("ipv4/ip_forward"), read("ipv6/conf/all/forwarding"), read("ipv4/vs/conntrack"), after > before)
		return nil
	})
	return facts
}

func TestKernelPlainVIPsMakeNoRouter(t *testing.T) {
	n, state := plainHost(t)
	n.expectHost("forwarding 0 0, IPVS 0, tracks false")
	if out := n.node.apply(state); out.Writes > 0 {
		t.Errorf("%d writes for an unchanged state", out.Writes)
	}
	expectExpiry(t, n)
}

func TestKernelAReloadBringsWhatFrontendsAndClosedPortsNeed(t *testing.T) {
	for i, forwarding := range []string{"forwarding 1 0", "forwarding 0 1"} {
		n, plain := plainHost(t)
		n.backends[0].Serve(8080, "b1")
		vip, state := plain.VIPs[i], plain
		state.VIPs = plain.VIPs.With(model.Closed(vip.Addr)...)
		n.node.apply(state)
		if name, _, err := n.client.AskBriefly("tcp", "", vips[i], 22); err == nil {
			t.Errorf("closed port 22 of %s: %s answers", vip.Addr, name)
		}
		balance := func(how model.Forwarding) {
			backend := netip.MustParseAddrPort([]string{"10.0.0.21:8080", "[fd00::21]:8080"}[i])
			state.VIPs = plain.VIPs.With(vip.WithVirtualServices([]model.VirtualService{{
				Frontend:   model.Frontend{Addr: vip.Addr, Port: 8080, Proto: model.TCP},
				Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "rr"}},
				Backends:   []model.Backend{{Addr: backend, Weight: 1, Forwarding: how}},
			}}))
			if out := n.node.apply(state); len(out.Repairs) > 0 {
				t.Errorf("a reload blames other programs: %v", out.Repairs)
			}
		}
		balance(model.Direct)
		n.expectHost("forwarding 0 0, IPVS 0, tracks true")
		balance(model.Masquerade)
		n.expectHost(forwarding + ", IPVS 1, tracks true")
		if _, _, err := n.client.Ask("tcp", "", vips[i], 8080); err != nil {
			t.Errorf("the new frontend of %s: %v", vip.Addr, err)
		}
		n.node.apply(plain) // forwarding stays on, because containers may depend on it by now
		// The kernel frees deleted rules in the background, and tracks connections until then.
		want := forwarding + ", IPVS 1, tracks false"
		netnstest.Eventually(t, want, 20*time.Second, func() bool { return n.probeHost() == want })
	}
}
