package bench

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// The further nodes of BenchmarkLimit. nodeFar has only a backend there, and nodeHolder has today's speaker.
const (
	nodeReleased = "n4" // has the speaker of a release
	nodeLimit    = "n5" // has no Fairlead, and balances by IPVS with one SNAT rule
)

// entry is a node at which clients enter. Its own pod is a backend, as in a small cluster.
type entry struct {
	name, node string
	far, own   addressPair // lead to the pod of nodeFar, and to the node's own
}

// BenchmarkLimit measures Masquerade against the most that a design with IPVS can reach: IPVS with one SNAT rule. Today's
// speaker, a released one and kube-proxy each take turns with that limit, as in BenchmarkPackets.
func BenchmarkLimit(b *testing.B) {
	if os.Getenv("FAIRLEAD_UPGRADE") == "" {
		b.Skip("needs a lab that begins with a release: run make bench-packets")
	}
	s, ctx := connect(b)
	must(b, s.Fault(ctx, cluster.Upgrade, ""))
	must(b, s.Fault(ctx, cluster.StopSpeaker, nodeHolder))
	must(b, s.Fault(ctx, cluster.StartSpeaker, nodeHolder))
	c, limit := newLimitbed(b, s)
	proxy := entry{"kube-proxy", nodePlain, c.byKubeProxy(b, farPod), c.byKubeProxy(b, plainPod)}
	today, release := c.holderEntry(b, "today", nodeHolder), c.holderEntry(b, "release", nodeReleased)
	c.compareEntries(b, limit, today, release, proxy)
	// The machine's speed drifts between two rows, so only taking turns shows a difference of 2 %.
	b.Run("to-release", func(b *testing.B) { c.compareEntries(b, release, today) })
	b.Run("alone", func(b *testing.B) {
		c.compareHolders(b, []duel{{"today-to-kube-proxy", today.far, proxy.far, [2]string{farPod, farPod}}})
	})
}

// newLimitbed makes the nodes, and programs the limit.
func newLimitbed(b *testing.B, s *scenario.Scenario) (*packetbed, entry) {
	b.Helper()
	c := packetbedWithPods(b, s, nodeFar, nodePlain, nodeHolder, nodeReleased, nodeLimit)
	for _, node := range []string{nodeFar, nodePlain, nodeLimit} {
		c.removeFairlead(b, node)
	}
	limit := entry{"limit", nodeLimit, parseAddresses("10.87.231.1", "fd87::231:1"), parseAddresses("10.87.231.2", "fd87::231:2")}
	commands := []string{
		"sysctl -qw net.ipv4.vs.conntrack=1",
		"nft 'table inet limited { chain snat-all { type nat hook postrouting priority 95; " +
			"ct original ip daddr 10.87.231.0/24 masquerade; ct original ip6 daddr fd87::231:0/112 masquerade; }; }'",
	}
	for pod, vips := range map[string]addressPair{farPod: limit.far, podOf(nodeLimit): limit.own} {
		for family, vip := range vips {
			commands = append(commands, fmt.Sprintf("ip address add %s dev lo", vip))
			for _, port := range []uint16{portLines, portBulk, portClosed} {
				commands = append(commands, fmt.Sprintf("ipvsadm -A -t %s -s mh -b mh-fallback,mh-port; ipvsadm -a -t %[1]s -r %s -m",
					netip.AddrPortFrom(vip, port), netip.AddrPortFrom(c.ends[pod][family], port)))
			}
		}
	}
	_, err := c.Output(b.Context(), nodeLimit, "sh", "-ec", strings.Join(commands, "\n"))
	must(b, err)
	for _, vips := range []addressPair{limit.far, limit.own} {
		c.route(b, vips, nodeLimit)
		c.awaitAnswers(b, vips, false)
	}
	return c, limit
}

// holderEntry makes a node the only candidate of two Services.
func (c *packetbed) holderEntry(b *testing.B, name, node string) entry {
	b.Helper()
	c.pools[node] = c.TemporaryPool(b, scenario.OnNodes(node))
	return entry{name, node, c.byVIPOf(b, node, masquerade, farPod), c.byVIPOf(b, node, masquerade, podOf(node))}
}

// compareEntries measures the whole way through some entries, each in turns with the rival.
func (c *packetbed) compareEntries(b *testing.B, rival entry, entries ...entry) {
	b.Helper()
	var far, own, other []duel
	for _, e := range entries {
		pods := [2]string{podOf(e.node), podOf(rival.node)}
		far = append(far, duel{e.name, e.far, rival.far, [2]string{farPod, farPod}})
		own = append(own, duel{e.name, e.own, rival.own, pods})
		other = append(other, duel{e.name, c.ends[pods[0]], c.ends[pods[1]], pods})
	}
	c.compareBursts(b, "new", far)
	c.compareEstablished(b, far, load.FromServer, load.ToServer)
	c.compareBursts(b, "new-to-own-pod", own)
	b.Run("no-vip", func(b *testing.B) {
		c.compareBursts(b, "new", other)
		c.compareEstablished(b, other, load.ToServer)
	})
}
