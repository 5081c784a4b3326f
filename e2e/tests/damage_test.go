package tests

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// kernelDamage is an action of another program that breaks VIPs on their holder.
type kernelDamage struct {
	name string
	// byKubeProxy is true if the program is kube-proxy.
	byKubeProxy bool
	// similarTo names a similar damage. make test-all does only that one.
	similarTo string
	// run does the damage on a node.
	run func(context.Context, *labVariant, string) error
	// cleanUp repairs the damage to other programs. It may be nil.
	cleanUp func(context.Context, *labVariant, string) error
	// layer is the layer that the speaker must report as repaired, and event is a part of the
	// text. Only nodes where the command list shows an address must report: an isolated datapath
	// leaves little to damage on the host.
	layer, listCommand, event string
	// proxyMode limits the report to a mode of kube-proxy. It may be empty.
	proxyMode string
}

var damages = []kernelDamage{
	{
		name: "ipvsadm -C", layer: "ipvs", listCommand: "ipvsadm -Ln", event: "IPVS",
		run: runShell("ipvsadm -C; " + foreignServers),
	},
	{
		name: "delete table inet fairlead", similarTo: "nft flush ruleset", layer: "nftables",
		listCommand: "nft list table inet fairlead 2>/dev/null || true", event: "inet fairlead",
		run: runShell("nft delete table inet fairlead 2>/dev/null || true"),
	},
	{
		name: "flush table inet fairlead", similarTo: "nft flush ruleset", layer: "nftables",
		listCommand: "nft list table inet fairlead 2>/dev/null || true", event: "inet fairlead",
		run: runShell("nft flush table inet fairlead 2>/dev/null || true"),
	},
	{
		// The lab needs its own tables, so the script restores them at once.
		name: "nft flush ruleset", layer: "nftables", listCommand: "nft list ruleset",
		event: "inet fairlead",
		run: runShell("keep=$(nft list table inet lab-network; nft list table inet foreign); " +
			`nft flush ruleset; echo "$keep" | nft -f -`),
		cleanUp: func(ctx context.Context, c *labVariant, node string) error {
			if c.kubeProxyFlags == "" {
				return nil
			}
			return c.Fault(ctx, cluster.RestartKubeProxy, node)
		},
	},
	{
		name: "ip addr del", layer: "addresses", listCommand: "ip -o addr show", event: reason.RepairedAddresses.Sentence,
		run: func(ctx context.Context, c *labVariant, node string) error {
			for _, addr := range c.addresses {
				prefix := netip.PrefixFrom(addr, addr.BitLen())
				link := "eth0"
				if addr.Is6() {
					link = "lo"
				}
				if err := runShell("ip addr del "+prefix.String()+" dev "+link+
					" 2>/dev/null || true")(ctx, c, node); err != nil {
					return err
				}
			}
			return nil
		},
	},
	{
		// In nftables mode, kube-proxy empties the IPVS table at its start, if modprobe ip_vs
		// succeeds.
		name: "kube-proxy restarts", similarTo: "ipvsadm -C", byKubeProxy: true, layer: "ipvs", listCommand: "ipvsadm -Ln",
		event:     "kube-proxy",
		proxyMode: "--proxy-mode=nftables",
		run: func(ctx context.Context, c *labVariant, node string) error {
			return c.Fault(ctx, cluster.RestartKubeProxy, node)
		},
	},
	{
		// In ipvs mode, a sync of kube-proxy deletes the IPVS services of other programs.
		name: "kube-proxy syncs", similarTo: "ipvsadm -C", byKubeProxy: true,
		run: func(ctx context.Context, c *labVariant, node string) error {
			name := "sync-" + node
			service := scenario.Service(name, func(service *corev1.Service) {
				service.Spec.Type = corev1.ServiceTypeClusterIP
			})
			if _, err := c.CreateService(ctx, service); err != nil {
				return err
			}
			return c.Core.CoreV1().Services(service.Namespace).Delete(ctx, name,
				metav1.DeleteOptions{})
		},
	},
}

// runShell returns a function that runs a script on a node.
func runShell(script string) func(context.Context, *labVariant, string) error {
	return func(ctx context.Context, c *labVariant, node string) error {
		_, err := c.Output(ctx, node, "sh", "-c", script)
		return err
	}
}

// repairLimit is well below the interval of a full comparison by the speaker. If a repair takes
// longer, the speaker missed the damage or waited without need.
const repairLimit = 5 * time.Second

// checkRepair damages the holders while a client sends requests. It waits until the kernel state
// is as before, and until the speakers have reported the repair.
func (c *labVariant) checkRepair(t *testing.T, d kernelDamage) {
	if d.similarTo != "" {
		soakOnly(t, "make test-all has "+d.similarTo)
	}
	ctx := withTimeout(t.Context(), t)
	before := c.kernelState(t)
	repairsBefore, mustReport := map[string]int{}, map[string]bool{}
	holders := map[netip.Addr]string{}
	for _, addr := range c.addresses {
		node, err := c.Holder(ctx, addr, "")
		must(t, err)
		holders[addr] = node
		repairsBefore[node] = repairCount(t, c.Scenario, node, d.layer)
		if d.listCommand != "" && strings.Contains(c.kubeProxyFlags, d.proxyMode) {
			listed, err := c.Output(ctx, node, "sh", "-c", d.listCommand)
			must(t, err)
			mustReport[node] = mustReport[node] || strings.Contains(listed, addr.String())
		}
	}
	// The timeout is too short for a second SYN. So a failed request means a lost packet.
	probe, err := c.Probe(ctx, "client", cluster.ProbeOptions{Timeout: 900 * time.Millisecond},
		scenario.URLs(c.addresses)...)
	must(t, err)
	must(t, scenario.Until(ctx, probe.Up))
	running := errgroup.Group{}
	for node := range repairsBefore {
		running.Go(func() error { return d.run(ctx, c, node) })
	}
	must(t, running.Wait())
	c.waitForRepair(ctx, t, probe, before)
	c.stopProbe(t, d, probe)
	for addr, node := range holders {
		now, err := c.Holder(ctx, addr, "")
		must(t, err)
		if now != node && isStrictRun() { // a slow machine may move it
			t.Errorf("VIP %s moved from %s to %s during the repair", addr, node, now)
		}
		if now != node { // a speaker does not bind a VIP that has moved away
			mustReport[node] = mustReport[node] && d.layer != "addresses"
		}
	}
	for node := range mustReport {
		if mustReport[node] {
			c.waitForRepairReport(t, d, node, repairsBefore[node])
		}
	}
	for node := range repairsBefore {
		if d.cleanUp != nil {
			must(t, d.cleanUp(ctx, c, node))
		}
	}
	must(t, scenario.Until(ctx, func() error {
		time.Sleep(time.Second)
		return c.checkProxy(ctx)
	}))
	if strings.Contains(c.kubeProxyFlags, "--proxy-mode=nftables") {
		// kube-proxy may have emptied the IPVS table at its start.
		for node := range repairsBefore {
			must(t, runShell(foreignServers)(ctx, c, node))
		}
	}
}

// waitForRepair waits until the URLs of a probe answer and the kernel state is as before.
func (c *labVariant) waitForRepair(
	ctx context.Context, t *testing.T, probe *cluster.Probe, before map[string]string,
) {
	t.Helper()
	must(t, scenario.Until(ctx, func() error {
		// The pause lets lost requests time out and kube-proxy start. It also leaves the guest's
		// only processor to the speakers: each check starts slow processes.
		time.Sleep(time.Second)
		if err := probe.Up(); err != nil {
			return err
		}
		if err := c.checkProxy(ctx); err != nil {
			return err
		}
		if now := c.kernelState(t); !maps.Equal(now, before) {
			return fmt.Errorf("the kernel state of the nodes is %v, want %v", now, before)
		}
		return nil
	}))
}

// stopProbe ends the probe and records what the client saw.
func (c *labVariant) stopProbe(t *testing.T, d kernelDamage, probe *cluster.Probe) {
	t.Helper()
	summaries, err := probe.Stop()
	must(t, err)
	var gap, longest float64
	for _, seen := range summaries {
		t.Logf("%s: %d of %d requests failed, for %.0f ms %v; "+
			"longest time without an answer %.0f ms (longest pause of the probe %.0f ms)",
			seen.URL, seen.Failed, seen.Sent, seen.FailedForMS, seen.Why, seen.LongestGapMS,
			seen.LongestPauseMS)
		gap, longest = max(gap, seen.LongestGapMS), max(longest, seen.FailedForMS)
	}
	c.gaps = append(c.gaps, fmt.Sprintf("%s\t%.0f / %.0f", d.name, gap, longest))
	if gap > float64(repairLimit/time.Millisecond) && !c.proxyDeletesServices() {
		t.Errorf("longest time without an answer: %.0f ms", gap)
	}
}

// waitForRepairReport waits until the speaker of a node has counted a repair and has written an event.
func (c *labVariant) waitForRepairReport(t *testing.T, d kernelDamage, node string, before int) {
	t.Helper()
	part := d.event
	if d.layer == "ipvs" && strings.Contains(c.kubeProxyFlags, "--proxy-mode=ipvs") {
		part = "--ipvs-exclude-cidrs"
	}
	must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
		if now := repairCount(t, c.Scenario, node, d.layer); now <= before {
			return fmt.Errorf("node %s counts %d repairs of layer %s, want more than %d", node,
				now, d.layer, before)
		}
		return nil
	}))
	waitForEvent(t, c.Scenario, "Node", node, reason.RepairedIPVS.Code, part) // all repairs have the same code
}

// repairCount returns how often the speaker of a node has repaired a layer. It is 0 for an empty
// layer.
func repairCount(t *testing.T, s *scenario.Scenario, node, layer string) int {
	t.Helper()
	if layer == "" {
		return 0
	}
	return readMetric(t, s, node, fmt.Sprintf("fairlead_speaker_repairs_total{layer=%q}", layer))
}
