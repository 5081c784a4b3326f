package tests

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

func hasFirewall(host cluster.Host) bool { return host.Firewall != "" }

// remedies find the commands for each firewall in a message of Fairlead.
var remedies = map[string]*regexp.Regexp{
	cluster.UFW:       regexp.MustCompile(`ufw allow to NETWORK`),
	cluster.Firewalld: regexp.MustCompile(`firewall-cmd( --[a-z-]+(='[^']*')?)+`),
}

// TestNeighbourFirewall gives the VIPs to each node with a firewall. The firewall admits the cluster and has
// its defaults otherwise.
func TestNeighbourFirewall(t *testing.T) {
	s, ctx := connect(t)
	nodes := nodesWith(t, s, "--firewall", hasFirewall)
	s.TemporaryPool(t)
	w := newSite(t, s, masqueradeService, localService)
	played := map[string]bool{}
	for _, node := range nodes {
		if played[node.Firewall] {
			continue
		}
		played[node.Firewall] = true
		t.Run(node.Firewall, func(t *testing.T) {
			w.moveTo(t, node.Name)
			open := servedBy{}
			for way, addresses := range w.vips {
				for _, url := range scenario.URLs(addresses) {
					open[url] = w.podsBehind(way, node.Name)
				}
			}
			// The firewall admits other nodes. So the VIPs work, and only the firewall stops the client.
			wantServed(t, s, otherNode(node.Name), open)
			must(t, checkServedBy(ctx, s, "client", w.noPodServes()))
			wantFirewallUnchanged(t, s, node.Name)

			runFirewallRemedy(t, s, node, w.vips[masqueradeService])
			w.waitForAllPods(t, node.Name)
		})
	}
	t.Run("pods reach each other", w.wantPodsConnected)
}

// runFirewallRemedy runs the commands that check and an event name for the firewall of a node, for the pool of
// each VIP.
func runFirewallRemedy(t *testing.T, s *scenario.Scenario, node cluster.Host, vips []netip.Addr) {
	t.Helper()
	checked := runSpeaker(t, s, node.Name, "check")
	commands := remedies[node.Firewall].FindAllString(checked, -1)
	if len(commands) == 0 {
		t.Fatalf("check names no command of %s:\n%s", node.Firewall, checked)
	}
	waitForEvent(t, s, "Node", node.Name, reason.Firewall.Code, commands...)
	for _, vip := range vips {
		pool := netip.PrefixFrom(vip, vip.BitLen()-4).Masked() // of TemporaryPool
		script := strings.NewReplacer("NETWORK", pool.String(), "ipv4", strings.ToLower(familyName(vip))).
			Replace(strings.Join(commands, " && "))
		_, err := s.Output(withTimeout(t.Context(), t), node.Name, "sh", "-c", script)
		must(t, err)
	}
}

// TestNeighbourFirewallAfterABoot boots a node with a firewall, and then removes Fairlead from the node.
func TestNeighbourFirewallAfterABoot(t *testing.T) {
	s, ctx := connect(t)
	node := nodesWith(t, s, "--firewall", hasFirewall)[0].Name
	s.TemporaryPool(t)
	w := newSite(t, s, masqueradeService)
	must(t, s.Fault(ctx, cluster.PowerOff, node))
	must(t, s.Fault(ctx, cluster.PowerOn, node))
	w.moveTo(t, node)
	for _, addr := range w.vips[masqueradeService] {
		s.WaitForAnswer(t, otherNode(node), addr, 80)
	}
	must(t, checkServedBy(ctx, s, "client", w.noPodServes()))
	wantFirewallUnchanged(t, s, node)
	t.Run("cleanup", func(t *testing.T) {
		cleanNode(t, s, node)
		wantFirewallUnchanged(t, s, node)
		w.wantPodsConnected(t)
	})
}

// wantFirewallUnchanged compares each chain of a node's firewall with the time before Fairlead started.
func wantFirewallUnchanged(t *testing.T, s *scenario.Scenario, node string) {
	t.Helper()
	atBoot, err := s.Output(t.Context(), node, "cat", cluster.FirewallRules)
	must(t, err)
	today, err := s.Output(t.Context(), node, "nft", "--stateless", "list", "ruleset")
	must(t, err)
	before, after := chainsOf(atBoot), chainsOf(today)
	if len(before) == 0 {
		t.Fatalf("node %s booted without a chain:\n%s", node, atBoot)
	}
	for chain, rules := range before {
		if diff := cmp.Diff(rules, after[chain]); diff != "" {
			t.Errorf("node %s, %s has changed since the boot:\n%s", node, chain, diff)
		}
	}
}

// chainsOf returns the lines of each chain in a listing of nft, without those of kube-proxy and the plugin.
func chainsOf(ruleset string) map[string][]string {
	chains := map[string][]string{}
	var table, chain string
	for line := range strings.Lines(ruleset) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "table "):
			table = strings.TrimSuffix(line, " {")
		case strings.HasPrefix(line, "chain "):
			chain = fmt.Sprintf("%s, %s", table, strings.TrimSuffix(line, " {"))
			chains[chain] = nil
		case line == "}":
			chain = ""
		case chain != "" && !strings.Contains(line, "KUBE-") && !strings.Contains(line, "FLANNEL-"):
			chains[chain] = append(chains[chain], line)
		}
	}
	return chains
}
