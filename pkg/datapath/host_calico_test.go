package datapath_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// clearsMarkBits imitates Calico beside kube-proxy in ipvs mode. It clears four bits of each mark at a priority, and later
// drops the packets that have one of the upper eleven bits.
const clearsMarkBits = `table inet others {
	chain first { type filter hook output priority %d; meta mark set meta mark & 0xffe4ffff; }
	chain later { type filter hook output priority 0; meta mark & 0xffe00000 != 0 drop; }
}`

// Of two chains with the same priority, the kernel runs the newer one first.
func TestKernelMarksEndBeforeAnotherProgramChangesThem(t *testing.T) {
	n := newTunnelNetwork(t)
	for _, vip := range n.holderState.VIPs {
		if mark := vip.VirtualServices[0].Outside().Mark; mark&0xffe4ffff == mark {
			t.Fatalf("the imitation does not change the mark %#x", mark)
		}
	}

	for _, priority := range []int{-300, -450} {
		for _, host := range []*netnstest.Space{n.holder, n.backends[0]} {
			run(t, host, "table inet others {}; delete table inet others; "+fmt.Sprintf(clearsMarkBits, priority), "nft", "-f", "-")
		}
		n.wantSeen(n.client, clients)
	}
}

// withServiceProxy returns the state of withPod after a switch to the forwarding mode ServiceProxy.
func withServiceProxy(state model.NodeState, unbound bool) model.NodeState {
	state.VIPs = model.Map(state.VIPs, func(vip *model.VIP) *model.VIP {
		frontends := model.Map(vip.VirtualServices, func(s model.VirtualService) model.Frontend { return s.Frontend })
		return &model.VIP{Addr: vip.Addr, ServiceProxyFrontends: frontends, Unbound: unbound}
	})
	return state
}

// Calico takes a VIP for an address of the host, and then leaves the packets of kube-proxy's IPVS unchecked.
func TestKernelPoliciesApplyToTheIPVSOfKubeProxy(t *testing.T) {
	n, state := withPod(t, model.FromNode)
	state = withServiceProxy(state, false)
	state.KubeProxyIPVSFrontends = state.VIPs.ServiceProxyFrontends()
	for i, vip := range vips {
		for _, proto := range []string{"-t", "-u"} {
			frontend := net.JoinHostPort(vip, "80")
			run(t, n.holder, "", "ipvsadm", "-A", proto, frontend, "-s", "rr")
			run(t, n.holder, "", "ipvsadm", "-a", proto, frontend, "-m", "-r", net.JoinHostPort(podAddresses[i], "8080"))
		}
	}
	run(t, n.holder, firewallAndPolicy, "nft", "-f", "-")
	n.node.apply(state)

	for _, vip := range vips {
		for _, proto := range []string{"tcp", "udp"} {
			if _, _, err := n.client.Ask(proto, "", vip, 80); err != nil {
				t.Errorf("%s to %s: %v", proto, vip, err)
			}
			if name, _, err := n.backends[0].AskBriefly(proto, "", vip, 80); err == nil {
				t.Errorf("%s to %s: %s answered a forbidden client", proto, vip, name)
			}
		}
	}
}

// likeCalicoEBPF serves the new connections to port 80 of the VIPs, and leaves all other packets to the kernel.
const likeCalicoEBPF = `table inet others {
	chain services {
		type nat hook prerouting priority -100;
		ip daddr 10.0.0.100 tcp flags & syn != 0 tcp dport 80 dnat ip to 10.1.0.2:8080
		ip6 daddr fd00::100 tcp flags & syn != 0 tcp dport 80 dnat ip6 to [fd01::2]:8080
	}
}`

// localRoutes returns the VIPs at which Calico would serve NodePorts.
func localRoutes(t *testing.T, host *netnstest.Space) (local []string) {
	t.Helper()
	routes := run(t, host, "", "sh", "-ec", "ip -4 route show table all type local; ip -6 route show table all type local")
	for _, vip := range vips {
		if strings.Contains(routes, "local "+vip+" ") {
			local = append(local, vip)
		}
	}
	return local
}

func withUnboundVIPs(t *testing.T) (n *network, bound, unbound model.NodeState) {
	n, state := withPod(t, model.FromNode)
	state.Pods = nil
	n.holder.Serve(22, "holder")
	run(t, n.holder, likeCalicoEBPF, "nft", "-f", "-")
	return n, withServiceProxy(state, false), withServiceProxy(state, true)
}

func (n *network) wantAnswers(when string) {
	n.t.Helper()
	n.client.Forget()
	for _, vip := range vips {
		if _, _, err := n.client.Ask("tcp", "", vip, 80); err != nil {
			n.t.Errorf("%s, %s does not answer: %v", when, vip, err)
		}
	}
}

func TestKernelUnboundVIPsOfferOnlyTheirOwnPorts(t *testing.T) {
	n, bound, unbound := withUnboundVIPs(t)
	n.node.apply(bound)
	n.wantAnswers("while bound")
	if local := localRoutes(t, n.holder); len(local) != len(vips) {
		t.Fatalf("only %v are local addresses", local)
	}

	if out := n.node.apply(unbound); len(out.Bound) != len(vips) || len(out.Repairs) > 0 {
		t.Errorf("the change of the form leaves %v bound, with the repairs %v", out.Bound, out.Repairs)
	}
	n.wantAnswers("while unbound")
	if out := n.node.apply(unbound); out.Writes > 0 || localRoutes(t, n.holder) != nil {
		t.Errorf("%d writes for an unchanged state, and local routes for %v", out.Writes, localRoutes(t, n.holder))
	}
	for _, vip := range vips {
		for _, from := range []*netnstest.Space{n.client, n.holder} {
			for _, proto := range []string{"tcp", "udp"} {
				if name, _, err := from.AskBriefly(proto, "", vip, 22); err == nil {
					t.Errorf("%s answers at port 22/%s of %s", name, proto, vip)
				}
			}
		}
	}

	n.node.apply(bound)
	n.wantAnswers("when bound again")
	n.node.apply(bound)
	if left := run(t, n.holder, "", "sh", "-ec", "ip link; ip rule; ip -4 neigh show proxy"); strings.Contains(left, "veth-fl") ||
		strings.Contains(left, "lookup 756") || strings.Contains(left, vips[0]) {
		t.Errorf("something of the unbound form is left:\n%s", left)
	}
}

// The next speaker must not bind the VIPs while it waits for the election, and must remove them at an uninstallation.
func TestKernelANewSpeakerTakesOverUnboundVIPs(t *testing.T) {
	n, _, unbound := withUnboundVIPs(t)
	n.node.apply(unbound)

	n.node = newNode(t, n.holder)
	n.holder.Do(func() error { return n.node.ExtendLifetimes(unbound.Bindings, time.Minute) })
	n.wantAnswers("before the first Apply")
	if local := localRoutes(t, n.holder); local != nil {
		t.Errorf("%v have become local addresses", local)
	}

	n.holder.Do(func() error {
		addresses, err := netif.New(nil)
		if err != nil {
			return err
		}
		defer addresses.Close()
		held, err := addresses.Bound()
		if failed := addresses.Unbind(held); len(held) != len(vips) || len(failed) > 0 {
			t.Errorf("found %v, and cannot remove %v", held, failed)
		}
		_, errDevices := datapath.RemoveDevices(addresses)
		return errors.Join(err, errDevices)
	})
	if left := run(t, n.holder, "", "sh", "-ec", "ip neigh show proxy; ip route show table all; ip rule; ip link"); strings.Contains(left, vips[0]) ||
		strings.Contains(left, vips[1]+" ") || strings.Contains(left, "veth-fl") {
		t.Errorf("the cleanup has left:\n%s", left)
	}
}

func TestKernelUnboundVIPsStopAnsweringAfterTheirLifetime(t *testing.T) {
	n, _, unbound := withUnboundVIPs(t)
	n.node.apply(unbound)
	n.wantAnswers("at first")

	n.node.remainingAnnounceTime.Store(int64(time.Second))
	n.holder.Do(func() error { _, _, err := n.node.Refresh(); return err })
	n.node.remainingAnnounceTime.Store(0)
	for _, vip := range vips {
		netnstest.Eventually(t, "no answer to ARP or NDP for "+vip, 30*time.Second, func() bool {
			n.client.Forget()
			_, _, err := n.client.AskBriefly("tcp", "", vip, 80)
			return err != nil && n.client.Neighbour(vip) == nil
		})
	}

	n.node.remainingAnnounceTime.Store(int64(time.Hour))
	n.node.apply(unbound)
	n.wantAnswers("after the speaker has continued")
}

// Calico on the new holder does not know a connection that has moved, and leaves its packets to the kernel.
func TestKernelConnectionsThatMoveToAnUnboundVIPAreReset(t *testing.T) {
	for _, site := range []string{"Layer 2", "BGP", "spec.loadBalancerIP"} {
		n, _, unbound := withUnboundVIPs(t)
		switch site {
		case "BGP":
			unbound.Routed, unbound.Bindings = unbound.VIPs.Addrs(), nil
		case "spec.loadBalancerIP":
			run(t, n.holder, "", "sh", "-ec", "ip link add bpfin.cali up type veth peer name bpfout.cali; ip link set bpfout.cali up;"+
				"ip route add "+vips[0]+" dev bpfin.cali")
			run(t, n.holder, `table ip unknown { chain mark-them { type filter hook prerouting priority -600
				ip daddr `+vips[0]+` tcp flags & syn == 0 iifname != "lo" meta mark set 0x05000000; }; }`, "nft", "-f", "-")
		}
		n.node.apply(unbound)
		if local := localRoutes(t, n.holder); local != nil {
			t.Errorf("with %s, %v are local addresses", site, local)
		}

		for i, vip := range vips {
			conn := n.connectThrough(n.backends[0], podNodes[i], vip)
			run(t, n.client, "", "ip", "route", "replace", vip, "via", holders[i])
			_, _ = conn.Write([]byte("?"))
			if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("with %s, the connection to %s ends with %v, want a reset", site, vip, err)
			}
		}
		n.wantAnswers("after the move")
	}
}

// connectThrough opens a connection to port 80 of a VIP that another host has on lo.
func (n *network) connectThrough(host *netnstest.Space, via, vip string) (conn net.Conn) {
	addr := netip.MustParseAddr(vip)
	run(n.t, host, "", "ip", "route", "add", "local", vip, "dev", "lo")
	run(n.t, n.client, "", "ip", "route", "add", vip, "via", via)
	host.Do(func() error {
		listener, err := net.Listen([]string{"tcp4", "tcp6"}[addr.BitLen()/128], ":80")
		n.t.Cleanup(func() { _ = listener.Close() })
		return err
	})
	n.client.Do(func() (err error) {
		conn, err = net.DialTimeout("tcp", net.JoinHostPort(vip, "80"), patience)
		return err
	})
	n.t.Cleanup(func() { _ = conn.Close() })
	check(n.t, conn.SetDeadline(time.Now().Add(patience)))
	return conn
}
