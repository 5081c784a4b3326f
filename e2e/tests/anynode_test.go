package tests

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// TestAStandbyPassesPacketsOn gives the router a static route to a node that does not hold the VIP. The
// second pool is outside the networks of the nodes.
func TestAStandbyPassesPacketsOn(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t, scenario.OnNodes("n1"))
	addresses := webService(t, s, "passed", "n3")
	s.NamedPool(t, "elsewhere", func(pool *v1alpha1.VIPPool) {
		scenario.OnNodes("n1")(&pool.Spec)
		pool.Spec.Interfaces, pool.Spec.Priority = []string{"eth0"}, 1
	}, "203.0.113.16/28", "fd52::10/124")
	for _, addr := range append(addresses, webService(t, s, "passed-far", "n3")...) {
		route := fmt.Sprint(addr, " via ", s.HostAddress(t, "n2", addr.Is4()))
		changeHost(t, s, "router", "ip route add "+route, "ip route del "+route)
		s.WaitForAnswer(t, "far", addr, 80)
		if _, _, err := sendRequests(ctx, s, "far", addr, 12); err != nil {
			t.Errorf("VIP %s through n2: %v", addr, err)
		}
	}
}

// TestOneSourcePortReachesTwoFrontends connects from one port to two VIPs with the same pod.
func TestOneSourcePortReachesTwoFrontends(t *testing.T) {
	s, _ := connect(t)
	s.TemporaryPool(t, scenario.OnNodes("n1"))
	w := newSite(t, s, masqueradeService, localService, transparentService)
	for family := range w.vips[masqueradeService] {
		for port := range uint16(3) {
			open := map[*connection]string{}
			for _, addresses := range w.vips {
				s.WaitForAnswer(t, "client", addresses[family], 80)
				c, server := openConnectionFrom(t, s, "client", "tcp", 20100+port,
					netip.AddrPortFrom(addresses[family], 9001))
				open[c] = server
			}
			for c, server := range open {
				if answer := c.mustRequest(); answer != server {
					t.Errorf("%s continues a connection to %s", answer, server)
				}
			}
		}
	}
}

// TestPacketTooBigReachesTheSender has a router that sends all ICMP errors to n1, and all connections to n2.
func TestPacketTooBigReachesTheSender(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.NamedPool(t, "edge", func(pool *v1alpha1.VIPPool) {
		pool.Spec.Announce, pool.Spec.Priority = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}, 1
	}, "198.51.100.0/28", "fd51::/124")
	for _, node := range everyNode {
		addFilters(t, s, node, map[string]string{"input": "meta l4proto { 1, 58 } ct state invalid drop"})
	}
	w := newSite(t, s, localService, transparentService)
	w.vips[masqueradeService] = w.expose(t, masqueradeService,
		annotate(viprequest.AnnotationForwarding, string(v1alpha1.ForwardMasquerade)))
	for _, vip := range w.vips[masqueradeService] {
		pool := netip.PrefixFrom(vip, vip.BitLen()-4).Masked()
		for _, change := range []string{
			fmt.Sprint("route $do ", pool, " via ", s.HostAddress(t, "n2", vip.Is4())),
			fmt.Sprint("route $do ", pool, " via ", s.HostAddress(t, "n1", vip.Is4()), " table 60"),
			fmt.Sprint("rule $do to ", pool, " iif lo lookup 60"),
			fmt.Sprint("route $do ", s.HostAddress(t, "far", vip.Is4()), " dev eth1 mtu lock 1300"),
		} {
			ip := map[bool]string{true: "ip -4 ", false: "ip -6 "}[vip.Is4()]
			changeHost(t, s, "router", ip+strings.Replace(change, "$do", "add", 1), ip+strings.Replace(change, "$do", "del", 1))
		}
	}
	for way, addresses := range w.vips {
		for _, addr := range addresses {
			s.WaitForAnswer(t, "far", addr, 80)
			for _, node := range everyNode { // pods remember the MTU of a path
				must(t, s.Exec(ctx, sitePod(node), cluster.Stdio{}, "sh", "-c", "ip route flush cache; ip -6 route flush cache"))
			}
			if out, err := s.Output(ctx, "far", "bash", "-ec", `for i in 1 2 3 4; do `+
				`timeout 30 head -c 20000 </dev/tcp/$0/9000 | wc -c | grep -x 20000; done`, addr.String()); err != nil {
				t.Errorf("%s VIP %s: a download hangs: %v %s", way, addr, err, out)
			}
		}
	}
}
