package bench

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// balanceByKeepalived starts keepalived on its own node, with the default scheduler of Fairlead.
// It prepares the nodes of the servers for the kinds of forwarding that keep the address of the
// client. For masquerading it adds the rule from the documentation of keepalived.
func (c *testbed) balanceByKeepalived(b *testing.B) {
	b.Helper()
	ctx := withTimeout(b.Context(), b)
	config := c.keepalivedConfig()
	c.prepareForKeepalived(ctx, b)
	runKeepalived(b, c.Scenario, nodeKeepalived, "", config)
	for _, balancer := range keepalived {
		for family, addr := range balancer.addr {
			must(b, scenario.Until(ctx, func() error {
				out, err := c.Output(ctx, nodeKeepalived, "ipvsadm", "-Ln", "-t",
					netip.AddrPortFrom(addr, portLines).String())
				want := netip.AddrPortFrom(c.backends[1][family], portLines).String()
				if err == nil &&
					(!strings.Contains(out, want) || !strings.Contains(out, balancer.method)) {
					err = fmt.Errorf("keepalived has not programmed %s by %s: %s", addr,
						balancer.method, out)
				}
				return err
			}))
		}
	}
}

// keepalivedConfig returns a configuration with all forwardings, and adds their paths.
func (c *testbed) keepalivedConfig() string {
	var servers strings.Builder
	var v4, v6 []string
	for _, balancer := range keepalived {
		v4, v6 = append(v4, balancer.addr[ipv4].String()), append(v6, balancer.addr[ipv6].String())
		for family, addr := range balancer.addr {
			for _, port := range []int{portLines, portBulk, portClosed} {
				check := "TCP_CHECK {\n   connect_timeout 3\n  }"
				if port == portClosed {
					check = "" // a check of the closed port would fail
				}
				c.virtualServer(&servers, family, addr, port, balancer.kind, "TCP", check)
			}
			c.virtualServer(&servers, family, addr, portLines, balancer.kind, "UDP", "")
		}
		c.add(pathKeepalived+balancer.path, balancer.addr)
	}
	// A VRRP instance announces addresses of one family. The addresses of the other family are
	// excluded from its packets.
	return fmt.Sprintf("vrrp_instance bench {\n state MASTER\n interface eth0\n"+
		" virtual_router_id 51\n priority 100\n"+
		" virtual_ipaddress {\n  %s\n }\n virtual_ipaddress_excluded {\n  %s\n }\n}\n%s",
		strings.Join(v4, "\n  "), strings.Join(v6, "\n  "), servers.String())
}

// prepareForKeepalived configures the nodes of keepalived and of the servers.
func (c *testbed) prepareForKeepalived(ctx context.Context, b *testing.B) {
	b.Helper()
	run := func(node, script string) {
		_, err := c.Output(ctx, node, "sh", "-ec", script)
		must(b, err)
	}
	nat, route, tunnel := keepalived[0].addr, keepalived[1].addr, keepalived[2].addr
	run(nodeKeepalived, fmt.Sprintf(`
		sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.vs.conntrack=1
		hook='{ type nat hook postrouting priority srcnat - 5; }'
		for family in ip ip6; do
			nft add table $family keepalived
			nft "add chain $family keepalived postrouting $hook"
		done
		nft 'add rule ip keepalived postrouting ct original ip daddr %s masquerade'
		nft 'add rule ip6 keepalived postrouting ct original ip6 daddr %s masquerade'`,
		nat[ipv4], nat[ipv6]))
	for _, node := range []string{nodeBackend1, nodeBackend2} {
		run(node, fmt.Sprintf(`
			sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2
			ip link add keepalived type dummy
			ip link set keepalived up
			for vip in %s/32 %s/32; do ip addr add $vip dev keepalived; done
			for vip in %s/128 %s/128; do ip addr add $vip dev keepalived nodad; done
			ip link add tunl0 type ipip 2>&- || true
			ip link add ip6tnl0 type ip6tnl 2>&- || true
			ip link set tunl0 up
			ip link set ip6tnl0 up
			sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.tunl0.rp_filter=0`,
			route[ipv4], tunnel[ipv4], route[ipv6], tunnel[ipv6]))
	}
}

// virtualServer adds a virtual_server with the servers of a family to a configuration.
func (c *testbed) virtualServer(
	config *strings.Builder, family int, addr netip.Addr, port int, kind, protocol, check string,
) {
	fmt.Fprintf(config,
		"virtual_server %s %d {\n lb_algo mh\n mh-port\n mh-fallback\n lb_kind %s\n"+
			" protocol %s\n delay_loop 5\n", addr, port, kind, protocol)
	for _, backend := range c.backends {
		fmt.Fprintf(config, " real_server %s %d {\n  weight 1\n  %s\n }\n", backend[family], port,
			check)
	}
	config.WriteString("}\n")
}

// daemon is a keepalived on a node. It records the output.
type daemon struct {
	signals chan os.Signal
	done    chan struct{}
	mu      sync.Mutex
	output  strings.Builder
}

func (d *daemon) Write(output []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.output.Write(output)
}

// log returns the output so far.
func (d *daemon) log() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.output.String()
}

// end sends a signal, and waits for the end of keepalived.
func (d *daemon) end(signal os.Signal) {
	select {
	case d.signals <- signal:
	default: // an earlier signal is still on its way
	}
	<-d.done
}

// runKeepalived runs keepalived on a node until the end of the benchmark. The shell script prepare
// runs first.
func runKeepalived(b *testing.B, s *scenario.Scenario, node, prepare, config string) *daemon {
	b.Helper()
	d := &daemon{signals: make(chan os.Signal, 1), done: make(chan struct{})}
	var status error
	stdio := cluster.Stdio{In: strings.NewReader(config), Out: d, Err: d, Signals: d.signals}
	script := prepare + "\ncat > /run/keepalived.conf\n" +
		"exec keepalived --dont-fork --log-console --use-file /run/keepalived.conf"
	go func() {
		defer close(d.done)
		status = s.Exec(context.Background(), node, stdio, "sh", "-ec", script)
	}()
	b.Cleanup(func() {
		d.end(syscall.SIGTERM)
		if status != nil && b.Failed() {
			b.Logf("keepalived on %s ended: %v\n%s", node, status, d.log())
		}
	})
	return d
}
