package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/scenario"
)

const (
	burstRounds     = 400
	idleConnections = 150_000
	burstSize       = 64
	unitFlows       = "flow/s"
)

// BenchmarkPackets measures the kernel's time for a new connection: a SYN from the client to a closed port,
// and the refusal. The paths take turns with bursts of 64 connections, which last a millisecond or two. So
// other programs leave many rounds alone. A figure is the median of the ratios within these rounds.
//
// The holder gets one kind of VIP after the other, and with each its table gets more rules. Established connections
// and the holder's own share follow. At last the holder has many idle connections, and then no rules.
func BenchmarkPackets(b *testing.B) {
	s, ctx := connect(b)
	if nodes, err := s.Nodes(ctx); err != nil || len(nodes) != packetNodes {
		b.Skipf("needs %d nodes: run make bench-packets", packetNodes)
	}
	c := newPacketbed(b, s)
	duels := []duel{
		c.againstKubeProxy(b, masquerade, farPod),
		c.withoutVIP("no-vip", holderPod), c.withoutVIP("no-vip-standby", standbyPod),
		c.withoutVIP("no-vip-no-candidate", idlePod),
	}
	throughHolder := []duel{duels[0]}
	c.awaitRest(b)
	c.compareBursts(b, "with="+masquerade, duels)
	b.Run("alone-with="+masquerade, func(b *testing.B) { c.compareHolders(b, throughHolder) })
	isolated, err := scenario.Isolated(b.Context(), s, nodeHolder)
	must(b, err)
	if !isolated {
		for _, next := range []struct{ forwarding, backend string }{{"direct", farHost}, {transparent, farPod}} {
			d := c.againstKubeProxy(b, next.forwarding, next.backend)
			c.awaitUntracked(b, d.ours)
			duels, throughHolder = append(duels, d), append(throughHolder, d)
			c.compareBursts(b, "with="+d.name, duels)
		}
		duels = append(duels, duel{
			"masquerade-own-pod", c.byVIP(b, masquerade, holderPod), c.byKubeProxy(b, plainPod), [2]string{holderPod, plainPod},
		})
		c.compareBursts(b, "with=own-pod", duels)
	}
	c.compareEstablished(b, duels, load.ToServer, load.FromServer, load.Download)
	b.Run("alone", func(b *testing.B) { c.compareHolders(b, throughHolder) })
	b.Run(fmt.Sprintf("idle=%d", idleConnections), func(b *testing.B) { c.besideIdle(b, duels[0]) })
	if !isolated {
		b.Run("rules=none", func(b *testing.B) { c.withIPVSAlone(b, duels[1]) })
	}
}

// duel is a way through Fairlead, and the same way through kube-proxy or a node without Fairlead.
type duel struct {
	name        string
	ours, rival addressPair
	servers     [2]string // the hosts behind both
}

func (c *packetbed) againstKubeProxy(b *testing.B, forwarding, backend string) duel {
	return duel{forwarding, c.byVIP(b, forwarding, backend), c.byKubeProxy(b, backend), [2]string{backend, backend}}
}

func (c *packetbed) withoutVIP(name, pod string) duel {
	return duel{name, c.ends[pod], c.ends[plainPod], [2]string{pod, plainPod}}
}

func (c *packetbed) eachDuel(b *testing.B, name string, duels []duel, measure func(*testing.B, duel, ipFamily)) {
	b.Helper()
	for _, family := range c.families {
		b.Run(name+"/family="+family.String(), func(b *testing.B) {
			for _, d := range duels {
				b.Run("path="+d.name, func(b *testing.B) {
					for b.Loop() {
						measure(b, d, family)
					}
				})
			}
		})
	}
}

func (c *packetbed) compareBursts(b *testing.B, name string, duels []duel) {
	b.Helper()
	c.eachDuel(b, name, duels, func(b *testing.B, d duel, family ipFamily) {
		ours, rival := c.bursts(b, d, family)
		reportBursts(b, unitFlows, ours, rival)
	})
}

func reportBursts(b *testing.B, unit string, ours, rival []float64) {
	b.ReportMetric(1e6/median(ours), "us")
	b.ReportMetric(1e6/median(rival), "rival-us")
	figures{unit: ours}.reportRatio(b, figures{unit: rival})
}

// bursts returns the rates of new connections on both ways.
func (c *packetbed) bursts(b *testing.B, d duel, family ipFamily) (ours, rival []float64) {
	b.Helper()
	const warmUp = 5
	targets := []netip.AddrPort{
		netip.AddrPortFrom(d.ours[family], portClosed), netip.AddrPortFrom(d.rival[family], portClosed),
	}
	results := c.sendBursts(b, load.Kernel, warmUp+burstRounds, targets)
	return fastest(b, results[2*warmUp:], d.ours[family], burstRounds*9/10)
}

// roundsOf returns the two results of each round, with that of one address first.
func roundsOf(results []load.Result, first netip.Addr) (rounds [][]load.Result) {
	for round := range slices.Chunk(results, 2) {
		if netip.MustParseAddrPort(round[0].Target).Addr() != first {
			slices.Reverse(round)
		}
		rounds = append(rounds, round)
	}
	return rounds
}

// fastest returns the rates of both ways in the fastest quarter of the rounds. Other programs interrupt the
// longer burst more often, so all rounds together would make the slower way look worse on a busy machine.
func fastest(b *testing.B, results []load.Result, first netip.Addr, needed int) (ours, rival []float64) {
	b.Helper()
	rounds := slices.DeleteFunc(roundsOf(results, first), func(round []load.Result) bool {
		return round[0].Failed+round[1].Failed > 0
	})
	if len(rounds) < needed {
		b.Fatalf("only %d of %d rounds have all answers", len(rounds), burstRounds)
	}
	slices.SortFunc(rounds, func(x, y []load.Result) int { // the product favours neither way
		return cmp.Compare(y[0].PerSecond*y[1].PerSecond, x[0].PerSecond*x[1].PerSecond)
	})
	for _, round := range rounds[:burstRounds/4] {
		ours, rival = append(ours, round[0].PerSecond), append(rival, round[1].PerSecond)
	}
	return ours, rival
}

// sendBursts sends from new addresses of the client, so that no packet meets an old connection.
func (c *packetbed) sendBursts(
	b *testing.B, what load.Measure, rounds int, targets []netip.AddrPort,
) []load.Result {
	b.Helper()
	command := []string{"lab", "load", "--measure", string(what), "--rounds", strconv.Itoa(rounds),
		"--from", c.newSources(b, targets).String()}
	for _, target := range targets {
		command = append(command, target.String())
	}
	return c.results(b, "client", command...)
}

// results runs a command that prints results of package load.
func (c *packetbed) results(b *testing.B, host string, command ...string) (results []load.Result) {
	b.Helper()
	text, err := c.Output(b.Context(), host, command...)
	must(b, err)
	for line := range strings.Lines(text) {
		var result load.Result
		must(b, json.Unmarshal([]byte(line), &result))
		results = append(results, result)
	}
	return results
}

// besideIdle measures a duel without and with idle connections through both ways. The figure "kept" is the
// quotient of the two ratios.
func (c *packetbed) besideIdle(b *testing.B, d duel) {
	for b.Loop() {
		c.awaitFewConnections(b)
		before := medianRatio(c.bursts(b, d, ipv4))
		c.openIdleConnections(b, d)
		ours, rival := c.bursts(b, d, ipv4)
		for _, node := range []string{nodeHolder, nodePlain} {
			if n := c.connectionsOf(b, node); n < idleConnections {
				b.Fatalf("conntrack of %s has only %d connections: raise net.netfilter.nf_conntrack_max", node, n)
			}
		}
		reportBursts(b, unitFlows, ours, rival)
		b.ReportMetric(medianRatio(ours, rival)/before, "kept")
	}
}

func medianRatio(ours, rival []float64) float64 {
	ratios := make([]float64, len(ours))
	for i := range ours {
		ratios[i] = ours[i] / rival[i]
	}
	return median(ratios)
}

// withIPVSAlone measures a duel after the holder has lost its speaker and its rules. IPVS keeps its
// connections, and looks up every packet that the node forwards.
func (c *packetbed) withIPVSAlone(b *testing.B, d duel) {
	must(b, c.Fault(b.Context(), cluster.KillSpeaker, nodeHolder))
	b.Cleanup(func() { must(b, c.Fault(context.Background(), cluster.StartSpeaker, nodeHolder)) })
	_, err := c.Output(b.Context(), nodeHolder, "nft", "delete table inet fairlead")
	must(b, err)
	for b.Loop() {
		ours, rival := c.bursts(b, d, ipv4)
		reportBursts(b, unitFlows, ours, rival)
	}
}

// awaitFewConnections waits until the holder's IPVS has forgotten the connections of earlier bursts.
func (c *packetbed) awaitFewConnections(b *testing.B) {
	b.Helper()
	ctx := withTimeout(b.Context(), b)
	must(b, scenario.Until(ctx, func() error {
		text, err := c.Output(ctx, nodeHolder, "sh", "-c", "sleep 2; "+scenario.InAllNamespaces("ipvsadm -Ln")+
			` | awk '$1 == "->" {n += $5 + $6} END {print n + 0}'`)
		if n, _ := strconv.Atoi(text); n > idleConnections/100 {
			return fmt.Errorf("IPVS has %d connections", n)
		}
		return err
	}))
}

func (c *packetbed) openIdleConnections(b *testing.B, d duel) {
	b.Helper()
	// As on a machine with more than 4 GB. Only a guest lets the lab write these settings.
	_, _ = c.Output(b.Context(), "fabric", "sh", "-c", "cd /proc/sys/net/netfilter && "+
		"echo 262144 >nf_conntrack_buckets && echo 1048576 >nf_conntrack_max")
	for _, node := range []string{nodeHolder, nodePlain} {
		_, err := c.Output(b.Context(), node, "sh", "-c",
			scenario.InAllNamespaces("sysctl -qw net.netfilter.nf_conntrack_udp_timeout=300"))
		must(b, err)
	}
	var targets []netip.AddrPort
	for _, port := range portsIdle {
		targets = append(targets, netip.AddrPortFrom(d.ours[ipv4], port), netip.AddrPortFrom(d.rival[ipv4], port))
	}
	c.sendBursts(b, load.Open, idleConnections/len(portsIdle)/burstSize+1, targets)
}

func (c *packetbed) connectionsOf(b *testing.B, node string) int {
	b.Helper()
	text, err := c.Output(b.Context(), node, "cat", "/proc/sys/net/netfilter/nf_conntrack_count")
	must(b, err)
	n, err := strconv.Atoi(text)
	must(b, err)
	return n
}
