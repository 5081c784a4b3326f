package tests

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
)

// TestRestingNodesServeTheirPodsAndWake has a pool for three of five nodes, and pods on another one.
func TestRestingNodesServeTheirPodsAndWake(t *testing.T) {
	s, ctx := connect(t)
	if nodes, err := s.Nodes(ctx); err != nil || len(nodes) < 5 {
		t.Skip("needs five nodes: make test-rest")
	}
	skipIfIsolated(t, s)
	pool := s.TemporaryPool(t, transparent, scenario.OnNodes("n1", "n2", "n3"))
	addresses := webService(t, s, "early", "n2")
	waitForRest(t, s, "n4")
	waitForRest(t, s, "n5")

	late := webService(t, s, "late", "n4")
	for _, addr := range late {
		waitUntilClientSeen(t, s, "client", addr, 1)
		s.WaitForAnswer(t, "n5", addr, 80)
		s.WaitForAnswer(t, "n4", addr, 80)
	}
	if out, err := s.Output(ctx, "n5", "sh", "-c", "ipvsadm -Sn; nft list table inet fairlead | grep -e 10.87. -e fd87:; true"); err != nil || out != "" {
		t.Errorf("the kernel of n5 has %q (%v), want nothing about VIPs", out, err)
	}
	waitForStatus(t, "", "5 of 5 work; 2 of them rest", "3 of 3 speakers miss no peer")
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		out, failed, err := runPlugin(ctx, t, "test", "default/late")
		if err != nil || !strings.Contains(out, "to n4: the last trials have passed") {
			return errors.Join(err, fmt.Errorf("kubectl fairlead test:\n%s%s", out, failed))
		}
		return nil
	}))

	// The selector names only a resting node, and then another.
	next := []string{"n5", "n4"}
	flawless(t, func() error {
		node := next[0]
		next[0], next[1] = next[1], node

		seen := s.ProbeDuring(t, addresses[0], func(ctx context.Context) error {
			must(t, s.ChangePool(ctx, pool, func(spec *v1alpha1.VIPPoolSpec) { spec.NodeSelector = scenario.NodesNamed(node) }))
			return scenario.Until(ctx, func() error {
				holder, err := s.Holder(ctx, addresses[0], "")
				if err == nil && holder != node {
					err = fmt.Errorf("%s holds the VIP, want %s", holder, node)
				}
				return err
			})
		})
		if seen.Failed > 0 {
			return fmt.Errorf("%d requests failed while the VIP moved to %s", seen.Failed, node)
		}
		return nil
	})
	for _, addr := range late {
		waitUntilClientSeen(t, s, "client", addr, 1)
	}
}

func waitForRest(t *testing.T, s *scenario.Scenario, node string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		lease, err := s.Heartbeat(ctx, node)
		if err != nil {
			return err
		}
		if heartbeat, err := election.ReadHeartbeat(node, lease); err != nil || !heartbeat.Info.Resting {
			return errors.Join(err, fmt.Errorf("the speaker of %s does not rest", node))
		}
		return nil
	}))
}
