package tests

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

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
		must(t, s.SetMaintenance(ctx, maintained, true))
		t.Cleanup(func() { must(t, s.SetMaintenance(context.Background(), maintained, false)) })

		waitForWhy(t, addr.String(), "the holder, the next holder and the node in maintenance", func(a explain.Answer) bool {
			return a.Healthy && a.Node == from && a.Interface != "" && a.Backends == "2/2" && slices.Equal(a.Services, []string{"default/asked"}) &&
				len(a.Next) == 1 && a.Next[0].Node == to && listsExcludedNode(a.Excluded, maintained, v1alpha1.LabelMaintenance)
		})

		if _, failed, err := runPlugin(ctx, t, "move", addr.String(), maintained); err == nil ||
			!strings.Contains(failed, v1alpha1.LabelMaintenance) {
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
		waitForWhy(t, "default/asked", "the move and its event", func(a explain.Answer) bool {
			isAnnouncement := func(e explain.Event) bool {
				return e.Reason == v1alpha1.VIPReasonAnnounced && strings.Contains(e.Message, to)
			}
			hasMoved := a.Moved != nil && a.Moved.From == from && a.Moved.To == to && strings.Contains(a.Moved.Reason, to)
			return a.Healthy && (a.Address != addr.String() || hasMoved && slices.ContainsFunc(a.Events, isAnnouncement))
		})
		must(t, s.SetMaintenance(ctx, maintained, false))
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
		must(t, s.SetMaintenance(ctx, node, true))
		defer func() { must(t, s.SetMaintenance(context.WithoutCancel(ctx), node, false)) }()
	}
	var addresses []netip.Addr
	for _, name := range []string{"gathered-1", "gathered-2", "gathered-3"} {
		addresses = append(addresses, webService(t, s, name, nodes[0])...)
	}
	wantSpread := func(want int) (holders []string) {
		t.Helper()
		held := map[string]int{}
		for _, addr := range addresses {
			s.WaitForAnswer(t, "client", addr, 80)
			holder, err := s.Holder(withTimeout(ctx, t), addr, "")
			must(t, err)
			held[holder]++
			holders = append(holders, holder)
		}
		for _, node := range nodes {
			if held[node] != want && (node == nodes[0] || want < len(addresses)) {
				t.Errorf("the nodes hold %v VIPs, want %d on %s", held, want, node)
			}
		}
		return holders
	}
	wantSpread(len(addresses))
	for _, node := range nodes[1:] {
		must(t, s.SetMaintenance(ctx, node, false))
	}
	// The plugin may still see the nodes in maintenance.
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		out, _, err := runPlugin(ctx, t, "rebalance", "--dry-run")
		want := fmt.Sprintf("%d of %d", len(addresses)-len(addresses)/len(nodes),
			len(addresses))
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("rebalance does not print %q", want)
		}
		return err
	}))
	wantSpread(len(addresses)) // no speaker moved the VIPs back
	_, _, err = runPlugin(ctx, t, "rebalance")
	must(t, err)
	before := wantSpread(len(addresses) / len(nodes))
	_, _, err = runPlugin(ctx, t, "rebalance")
	must(t, err)
	if after := wantSpread(len(addresses) / len(nodes)); !slices.Equal(after, before) {
		t.Errorf("a second rebalance changed the holders from %v to %v", before, after)
	}
}
