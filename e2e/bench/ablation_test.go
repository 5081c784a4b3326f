package bench

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// ablation is a difference between the holder and the limit, and the command that ends it on one of both.
type ablation struct{ without, node, command string }

var ablations = []ablation{
	{"nothing", nodeHolder, "true"},
	{"restoring-replies", nodeHolder, "nft flush chain inet fairlead reply-check"},
	// A kernel that once had a routing rule keeps the slow lookup, so the limit gets such rules instead.
	{"routing-rules", nodeLimit, "for table in 7476 7477; do ip rule add priority 76 iif lo fwmark $table lookup $table; done"},
	// From here on the holder's own pod gets its first packets directly.
	{"chains-of-the-loop", nodeHolder, deleteChains("route-output", "raw-prerouting", "prerouting-before-conntrack", "filter-forward")},
	{"prerouting", nodeHolder, deleteChains("filter-prerouting")},
	{"input-and-output", nodeHolder, deleteChains("filter-input", "output-before-ipvs", "output-after-ipvs", "nat-output")},
	{"postrouting", nodeHolder, deleteChains("filter-postrouting")},
}

// BenchmarkAblation shows what keeps Masquerade from the limit of BenchmarkLimit. The holder loses its speaker, and then one
// group of rules after the other. The lab is of no use afterwards.
//
// One run on a busy machine gave these ratios to the limit for IPv4 (±0.02 at most):
//
//	                                           new   established  new, to the holder's own pod
//	all rules                                  0.81  0.83         0.57
//	without restoring the source of replies    0.85  0.84         0.59
//	and without the loop's two routing rules   0.88  0.86         0.62
//	and without the loop's four base chains    0.91  0.91         0.89
//	and without all filter chains              0.96  1.00         0.94
//
// The first three groups of rules must stay:
//   - Replies need their source restored if two IPVS services share a backend. The second may be another program's.
//   - The routing rule for table 7477 lets a firewall's reverse path filter pass the policy loop, and such a filter may
//     start at any time. Any routing rule slows the kernel's route lookup, even after its removal.
//   - The loop's base chains could attach to the ingress of veth-fl-in instead. But a saved ruleset with that chain
//     does not load at boot, while the device is missing (seen on Linux 5.10). Nor can the chains be merged, because
//     each must run before or after certain chains of other programs.
//
// Fairlead also leaves net.ipv4.vs.snat_reroute alone. With the value 0 replies are faster, but IPVS does not route
// them by the VIP as source.
func BenchmarkAblation(b *testing.B) {
	s, ctx := connect(b)
	if nodes, err := s.Nodes(ctx); err != nil || len(nodes) != packetNodes {
		b.Skipf("needs %d nodes: run make bench-ablation", packetNodes)
	}
	c, limit := newLimitbed(b, s)
	c.families = []ipFamily{ipv4}
	holder := c.holderEntry(b, "today", nodeHolder)
	c.holdWithoutSpeaker(b, holder.far, holder.own)
	for _, step := range ablations {
		b.Run("without="+step.without, func(b *testing.B) {
			_, err := c.Output(b.Context(), step.node, "sh", "-ec", step.command)
			must(b, err)
			c.compareEntries(b, limit, holder)
		})
	}
}

func deleteChains(chains ...string) string {
	var commands []string
	for _, chain := range chains {
		commands = append(commands, fmt.Sprintf("nft 'flush chain inet fairlead %s; delete chain inet fairlead %[1]s'", chain))
	}
	return strings.Join(commands, "\n")
}

// holdWithoutSpeaker kills the holder's speaker, and gives the node its VIPs without a lifetime.
func (c *packetbed) holdWithoutSpeaker(b *testing.B, pairs ...addressPair) {
	b.Helper()
	must(b, c.Fault(b.Context(), cluster.KillSpeaker, nodeHolder))
	b.Cleanup(func() { must(b, c.Fault(context.Background(), cluster.StartSpeaker, nodeHolder)) })
	for _, vips := range pairs {
		for _, vip := range vips {
			_, err := c.Output(b.Context(), nodeHolder, "ip", "address", "replace", vip.String(), "dev", "lo")
			must(b, err)
			b.Cleanup(func() {
				_, err := c.Output(context.Background(), nodeHolder, "ip", "address", "flush", "dev", "lo", "to", vip.String())
				must(b, err)
			})
		}
		c.route(b, vips, nodeHolder)
	}
}
