package bench

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"testing"

	"github.com/fairlead/fairlead/e2e/lab/load"
)

// The DSCP values of packets that end on arrival at the node of entry, at the backend's node, and at the client.
const endsAtEntry, endsAtBackend, endsAtClient = 1, 2, 3

// compareEstablished measures the packets of established connections on their whole way.
func (c *packetbed) compareEstablished(b *testing.B, duels []duel, kinds ...load.Traffic) {
	for _, traffic := range kinds {
		c.eachDuel(b, "established="+string(traffic), duels, func(b *testing.B, d duel, family ipFamily) {
			ours, rival := fastest(b, c.sendSegments(b, d, family, traffic), d.ours[family], burstRounds/2)
			reportBursts(b, "send/s", ours, rival)
		})
	}
}

// compareHolders measures the time of the holder alone, beside that of the node with kube-proxy. The holder limits
// what a VIP can carry. The duels have their backends on nodeFar, and only the first has answers through the holder.
func (c *packetbed) compareHolders(b *testing.B, duels []duel) {
	c.endPacketsOnArrival(b)
	c.compareShares(b, duels, load.ToServer, nodeFar, endsAtBackend)
	c.compareShares(b, duels[:1], load.FromServer, "client", endsAtClient)
	c.compareShares(b, duels, load.SYNs, nodeFar, endsAtBackend)
}

// endPacketsOnArrival lets the hosts drop and count the packets with their DSCP values.
func (c *packetbed) endPacketsOnArrival(b *testing.B) {
	for host, dscp := range map[string]int{
		nodeHolder: endsAtEntry, nodePlain: endsAtEntry, nodeFar: endsAtBackend, "client": endsAtClient,
	} {
		_, err := c.Output(b.Context(), host, "nft", fmt.Sprintf("table inet bench { counter ended { }; chain arrival { "+
			"type filter hook prerouting priority -500; ip dscp %d counter name ended drop; "+
			"ip6 dscp %[1]d counter name ended drop; }; }", dscp))
		must(b, err)
		b.Cleanup(func() {
			_, err := c.Output(context.Background(), host, "nft", "delete table inet bench")
			must(b, err)
		})
	}
}

// compareShares measures the time between the arrival of packets at the node of entry, and at the next host.
func (c *packetbed) compareShares(b *testing.B, duels []duel, traffic load.Traffic, next string, dscp int) {
	c.eachDuel(b, "holder="+string(traffic), duels, func(b *testing.B, d duel, family ipFamily) {
		c.takeEnded(b, next)
		results := c.sendSegments(b, d, family, traffic, fmt.Sprintf("--share=%d,%d", endsAtEntry, dscp))
		if ended, sent := c.takeEnded(b, next), len(results)*int(results[0].Done); ended < sent {
			b.Fatalf("only %d of %d packets have passed the node of entry", ended, sent)
		}
		var ours, rival []float64
		for _, round := range roundsOf(results, d.ours[family]) {
			ours, rival = append(ours, round[0].P50US), append(rival, round[1].P50US)
		}
		b.ReportMetric(median(ours), "us")
		b.ReportMetric(median(rival), "rival-us")
		figures{"packet/s": rival}.reportRatio(b, figures{"packet/s": ours}) // of times, so in reverse
	})
}

// takeEnded returns how many packets of compareHolders a host has dropped since the last call.
func (c *packetbed) takeEnded(b *testing.B, host string) int {
	b.Helper()
	text, err := c.Output(b.Context(), host, "nft", "reset counter inet bench ended")
	must(b, err)
	found := regexp.MustCompile(`packets (\d+)`).FindStringSubmatch(text)
	if found == nil {
		b.Fatalf("%s has no counter: %s", host, text)
	}
	count, err := strconv.Atoi(found[1])
	must(b, err)
	return count
}

func (c *packetbed) sendSegments(
	b *testing.B, d duel, family ipFamily, traffic load.Traffic, flags ...string,
) []load.Result {
	b.Helper()
	command := append([]string{
		"lab", "segments", "--traffic", string(traffic), "--rounds", strconv.Itoa(burstRounds),
		"--client", c.namespaceOf(b, "client"),
	}, flags...)
	for i, to := range []addressPair{d.ours, d.rival} {
		command = append(command, fmt.Sprint(netip.AddrPortFrom(to[family], portBulk), "=", c.namespaceOf(b, d.servers[i])))
	}
	return c.results(b, "fabric", command...)
}

// namespaceOf returns the file by which the fabric knows the network namespace of a host.
func (c *packetbed) namespaceOf(b *testing.B, host string) string {
	b.Helper()
	if c.namespaces[host] == "" {
		id, err := c.Output(b.Context(), host, "stat", "-Lc", "%i", "/proc/self/ns/net")
		must(b, err)
		c.namespaces[host], err = c.Output(b.Context(), "fabric", "sh", "-c",
			`stat -Lc '%i %n' /run/netns/* | sed -n "s/^$0 //p" | grep .`, id)
		must(b, err)
	}
	return c.namespaces[host]
}
