package tests

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// foreignServers adds IPVS services of another program. On a node with one address family, the
// command for the other family fails without harm.
const foreignServers = "ipvsadm -A -t 192.0.2.1:80 -s rr && " +
	"ipvsadm -a -t 192.0.2.1:80 -r 192.0.2.2:80 -m -w 3; " +
	"ipvsadm -A -t [2001:db8::1]:80 -s wlc && " +
	"ipvsadm -a -t [2001:db8::1]:80 -r [2001:db8::2]:80 -m -w 3; true"

// foreignState is the kernel state of other programs on each node, as commands print it.
type foreignState struct {
	*labVariant
	state map[string]string
}

// addForeignState creates kernel state on every node that Fairlead must not touch: IPVS services
// with backends, addresses on the LAN interface and on a dummy interface, and an nftables table.
// The state ends with the test.
func addForeignState(t *testing.T, c *labVariant) foreignState {
	t.Helper()
	f := foreignState{labVariant: c, state: map[string]string{}}
	for i, node := range c.nodes {
		script := "set -e; ip link add foreign0 type dummy; ip link set foreign0 up; nft '" +
			foreignTable + "'; " + foreignServers
		for _, addr := range c.addresses {
			lan := netip.MustParseAddr(fmt.Sprintf("10.87.201.%d", i+1))
			dummy := netip.MustParseAddr("198.51.100.1")
			if addr.Is6() {
				lan = netip.MustParseAddr(fmt.Sprintf("fd87::201:%d", i+1))
				dummy = netip.MustParseAddr("2001:db8:1::1")
			}
			bits := addr.BitLen()
			script += fmt.Sprintf(
				"; ip addr add %s dev eth0 nodad; ip addr add %s dev foreign0 nodad",
				netip.PrefixFrom(lan, bits), netip.PrefixFrom(dummy, bits))
			t.Cleanup(func() {
				_, err := c.Output(context.Background(), node, "ip", "addr", "del",
					netip.PrefixFrom(lan, bits).String(), "dev", "eth0")
				must(t, err)
			})
		}
		_, err := c.Output(t.Context(), node, "sh", "-c", script)
		must(t, err)
		t.Cleanup(func() {
			_, err := c.Output(context.Background(), node, "sh", "-c",
				"ip link del foreign0; nft delete table inet foreign; "+
					"ipvsadm -D -t 192.0.2.1:80; ipvsadm -D -t [2001:db8::1]:80; true")
			must(t, err)
		})
		f.state[node] = f.read(t, node)
		for _, part := range []string{"192.0.2.2:80", "201", "foreign0", "set kept"} {
			if !strings.Contains(f.state[node], part) {
				t.Fatalf("node %s lacks the foreign %q:\n%s", node, part, f.state[node])
			}
		}
	}
	return f
}

const foreignTable = "add table inet foreign; " +
	"add set inet foreign kept { type ipv4_addr; elements = { 192.0.2.7 }; }; " +
	"add chain inet foreign input { type filter hook input priority 0; }; " +
	"add rule inet foreign input ip saddr @kept drop"

// read lists the state until two listings agree, because a listing is not atomic while the speaker or kube-proxy writes.
func (f foreignState) read(t *testing.T, node string) string {
	t.Helper()
	state := f.list(t, node)
	must(t, scenario.Until(t.Context(), func() error {
		previous := state
		state = f.list(t, node)
		if state != previous {
			return fmt.Errorf("the kernel state of other programs on node %s keeps changing: %q, then %q", node, previous, state)
		}
		return nil
	}))
	return state
}

func (f foreignState) list(t *testing.T, node string) string {
	t.Helper()
	out, err := f.Output(t.Context(), node, "sh", "-c",
		"ipvsadm -Sn | grep -F -e 192.0.2.1: -e 2001:db8::1; "+
			"ip -o addr show dev eth0 | grep -F -e 10.87.201. -e fd87::201:; "+
			"ip -o addr show dev foreign0 scope global; nft list table inet foreign")
	must(t, err)
	return out
}

// check compares the kernel state of other programs with the state before. It also sends requests
// from every node to a ClusterIP, which belongs to kube-proxy.
func (f foreignState) check(t *testing.T) {
	for _, node := range f.nodes {
		before, now := strings.Split(f.state[node], "\n"), strings.Split(f.read(t, node), "\n")
		if !slices.Equal(before, now) {
			t.Errorf("the kernel state of other programs on node %s has lost %q and gained %q. It is now %q",
				node, linesOnlyIn(before, now), linesOnlyIn(now, before), now)
		}
	}
	if f.kubeProxyFlags == "" {
		return
	}
	service, err := f.Core.CoreV1().Services(scenario.Namespace).Get(t.Context(), "matrix",
		metav1.GetOptions{})
	must(t, err)
	for _, text := range service.Spec.ClusterIPs {
		for _, node := range f.nodes {
			f.WaitForAnswer(t, node, netip.MustParseAddr(text), 80)
		}
	}
}

// linesOnlyIn returns the lines that a has more often than b.
func linesOnlyIn(a, b []string) []string {
	a = slices.Clone(a)
	for _, line := range b {
		if i := slices.Index(a, line); i >= 0 {
			a = slices.Delete(a, i, i+1)
		}
	}
	return a
}
