package tests

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// runPlugin runs kubectl fairlead of this build as the administrator of the cluster.
func runPlugin(ctx context.Context, t *testing.T, args ...string) (out, failed string, err error) {
	t.Helper()
	bin, err := filepath.Abs("../../bin")
	must(t, err)
	cmd := exec.CommandContext(withTimeout(ctx, t), "kubectl", append([]string{"fairlead"}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err = cmd.Run()
	t.Logf("kubectl fairlead %s: %v\n%s%s", strings.Join(args, " "), err, &stdout, &stderr)
	return stdout.String(), stderr.String(), err
}

// waitForWhy waits until kubectl fairlead why succeeds and prints all parts.
func waitForWhy(ctx context.Context, t *testing.T, what string, parts ...string) {
	t.Helper()
	must(t, scenario.Until(ctx, func() error {
		out, _, err := runPlugin(ctx, t, "why", what)
		for _, part := range parts {
			if err == nil && !strings.Contains(out, part) {
				err = fmt.Errorf("%q is missing", part)
			}
		}
		return err
	}))
}

// TestWhyAndMove explains and moves VIPs by kubectl fairlead, with one node in maintenance.
func TestWhyAndMove(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	nodes, err := s.Nodes(ctx)
	must(t, err)
	for _, addr := range webService(t, s, "asked", nodes[0], nodes[1]) {
		ctx := withTimeout(ctx, t)
		from, err := s.Holder(ctx, addr, "")
		must(t, err)
		var to, maintained string
		for _, node := range nodes {
			if node != from {
				to, maintained = maintained, node
			}
		}
		must(t, s.Maintain(ctx, maintained, true))
		t.Cleanup(func() { must(t, s.Maintain(context.Background(), maintained, false)) })

		waitForWhy(ctx, t, addr.String(), addr.String()+" is announced: node "+from+
			" holds it, and 2 of 2 backends are ready.\n",
			"Services:   default/asked\n", "Held by:    "+from+" on ", "Next:       "+to+"\n",
			maintained+": label "+v1alpha1.LabelMaintenance+"\n")

		if _, failed, err := runPlugin(ctx, t, "move", addr.String(), maintained); err == nil ||
			!strings.Contains(failed, "label "+v1alpha1.LabelMaintenance) {
			t.Errorf("a move to a node in maintenance is not refused: %v", err)
		}
		_, _, err = runPlugin(ctx, t, "move", addr.String(), to)
		must(t, err)
		vip, err := s.VIP(ctx, addr)
		must(t, err)
		if asked := vip.Annotations[v1alpha1.AnnotationMoveTo]; vip.Status.Node != to ||
			asked != "" {
			t.Errorf("VIP %s is on node %s, and has a request to move to %q", addr,
				vip.Status.Node, asked)
		}
		s.WaitForAnswer(t, "client", addr, 80)
		waitForWhy(ctx, t, "default/asked", "Moved:      from "+from+" to "+to+", ",
			"it was to move to "+to, "node "+to+" announces it")
		must(t, s.Maintain(ctx, maintained, false))
	}
}

// TestRebalanceSpreadsVIPs gathers the VIPs on one node. They stay there when the other nodes are
// back, until kubectl fairlead rebalance moves them.
func TestRebalanceSpreadsVIPs(t *testing.T) {
	soakOnly(t, "waits for many moves")
	s, ctx := connect(t)
	s.TemporaryPool(t)
	nodes, err := s.Nodes(ctx)
	must(t, err)
	for _, node := range nodes[1:] {
		must(t, s.Maintain(ctx, node, true))
		defer func() { must(t, s.Maintain(context.WithoutCancel(ctx), node, false)) }()
	}
	var addresses []netip.Addr
	for _, name := range []string{"gathered-1", "gathered-2", "gathered-3"} {
		addresses = append(addresses, webService(t, s, name, nodes[0])...)
	}
	wantSpread := func(want int) {
		t.Helper()
		held := map[string]int{}
		for _, addr := range addresses {
			s.WaitForAnswer(t, "client", addr, 80)
			holder, err := s.Holder(withTimeout(ctx, t), addr, "")
			must(t, err)
			held[holder]++
		}
		for _, node := range nodes {
			if held[node] != want && (node == nodes[0] || want < len(addresses)) {
				t.Errorf("the nodes hold %v VIPs, want %d on %s", held, want, node)
			}
		}
	}
	wantSpread(len(addresses))
	for _, node := range nodes[1:] {
		must(t, s.Maintain(ctx, node, false))
	}
	// The plugin may still see the nodes in maintenance.
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		out, _, err := runPlugin(ctx, t, "rebalance", "--dry-run")
		want := fmt.Sprintf("%d of %d VIPs will move", len(addresses)-len(addresses)/len(nodes),
			len(addresses))
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("rebalance does not print %q", want)
		}
		return err
	}))
	wantSpread(len(addresses)) // no speaker moved the VIPs back
	_, _, err = runPlugin(ctx, t, "rebalance")
	must(t, err)
	wantSpread(len(addresses) / len(nodes))
	out, _, err := runPlugin(ctx, t, "rebalance")
	if err != nil || !strings.Contains(out, "spread evenly") {
		t.Errorf("a second rebalance: %v", err)
	}
}
