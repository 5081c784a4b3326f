package scenario

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// NodeFailure says what else fails when the holder of a Site loses power. One of the pods always does.
type NodeFailure struct {
	// Pinned means that all connections of speakers and controllers lead to the holder's API server.
	Pinned bool
	// IsEtcdLeader means that the holder's etcd member leads. Otherwise another does.
	IsEtcdLeader bool
	// SlowEtcd means that etcd is slow from the same moment until the VIP answers again.
	SlowEtcd bool
	// IdleBefore is how long the cluster is left alone between these arrangements and the death.
	IdleBefore time.Duration
}

// FailoverResult is what a client saw of a Site.
type FailoverResult struct {
	// DeadNode is the node that lost power.
	DeadNode string
	// Outside are the requests to the server outside the cluster, and Pods those to the pods.
	Outside, Pods cluster.ProbeSummary
}

func (s FailoverResult) String() string {
	return fmt.Sprintf("no holder for %.0f ms; %d of %d requests to pods failed %v, within %.0f ms from %s "+
		"(longest pause of the probe %.0f ms)", s.Outside.LongestGapMS, s.Pods.Failed, s.Pods.Sent, s.Pods.Why,
		s.Pods.FailedForMS, s.Pods.FirstFailed, s.Pods.LongestPauseMS)
}

// A client goes on for shortestWatch after a death. If the VIP is still silent, it gives up after longestWatch.
const shortestWatch, longestWatch = 6 * time.Second, 20 * time.Second

// KillHolder switches the holder off while a client sends requests. The node stays off until Revive.
func (s *Site) KillHolder(t testing.TB, death NodeFailure) FailoverResult {
	t.Helper()
	ctx := WithTimeout(t.Context(), t)
	var probe *cluster.Probe
	var node string
	// On a busy machine, the leader of etcd or the holder may change meanwhile.
	Must(t, Until(ctx, func() (err error) {
		node, err = s.prepareFailure(ctx, death)
		if err != nil {
			return err
		}
		time.Sleep(death.IdleBefore)
		probe = s.StartProbe(t)
		time.Sleep(time.Second) // for the watches that pinning has ended
		err = s.checkPrepared(ctx, death, node)
		if err != nil {
			s.StopProbe(t, probe)
		}
		return err
	}))
	t.Cleanup(func() {
		if t.Failed() { // later tests need the node
			Must(t, s.Fault(context.Background(), cluster.QuickStore, ""))
			Must(t, s.Fault(context.Background(), cluster.Heal, node))
		}
	})
	if death.SlowEtcd {
		Must(t, s.Fault(ctx, cluster.SlowStore, ""))
	}
	end := time.Now().Add(shortestWatch)
	Must(t, s.Fault(ctx, cluster.PowerOff, node))
	time.Sleep(time.Until(end))
	silent, cancel := context.WithTimeout(ctx, longestWatch-shortestWatch)
	defer cancel()
	_ = Until(silent, probe.Up) // the summary tells of a failure
	seen := s.StopProbe(t, probe)
	seen.DeadNode = node
	Must(t, s.Fault(ctx, cluster.QuickStore, ""))
	return seen
}

// StartProbe starts a client, and waits for its first answers.
func (s *Site) StartProbe(t testing.TB) *cluster.Probe {
	t.Helper()
	probe, err := s.Probe(t.Context(), "client", cluster.ProbeOptions{}, URL(s.Addr, podsPort), URL(s.Addr, outsidePort))
	Must(t, err)
	Must(t, Until(WithTimeout(t.Context(), t), probe.Up))
	return probe
}

// StopProbe ends a client of Watch.
func (s *Site) StopProbe(t testing.TB, probe *cluster.Probe) FailoverResult {
	t.Helper()
	summaries, err := probe.Stop()
	Must(t, err)
	if len(summaries) != 2 {
		t.Fatalf("the probe returned %d summaries, want 2", len(summaries))
	}
	return FailoverResult{Pods: summaries[0], Outside: summaries[1]} // in the order of the URLs
}

// PowerOnAndWait switches a node on, and waits until the cluster is whole.
func (s *Site) PowerOnAndWait(t testing.TB, node string) {
	t.Helper()
	Must(t, s.Fault(WithTimeout(t.Context(), t), cluster.PowerOn, node))
	Must(t, s.WaitUntilHealthy(WithTimeout(t.Context(), t)))
}

// prepareFailure creates the conditions of a death, and returns the holder.
func (s *Site) prepareFailure(ctx context.Context, death NodeFailure) (node string, err error) {
	members, err := s.ControlPlaneMembers(ctx)
	if err != nil {
		return "", err
	}
	node, err = s.Holder(ctx, s.Addr, "")
	if err != nil {
		return "", err
	}
	other := s.nodes[(slices.Index(s.nodes, node)+1)%len(s.nodes)]
	switch {
	case len(members) == 1 && death.IsEtcdLeader && node != members[0].Node:
		node, err = members[0].Node, s.Move(ctx, s.Addr, members[0].Node)
	case len(members) == 1 && !death.IsEtcdLeader && node == members[0].Node:
		node, err = other, s.Move(ctx, s.Addr, other)
	case len(members) > 1 && death.IsEtcdLeader:
		err = s.Fault(ctx, cluster.LeadStore, node)
	case len(members) > 1:
		err = s.Fault(ctx, cluster.LeadStore, other)
	}
	if err == nil && death.Pinned {
		err = s.PinAPIServer(ctx, node)
	}
	return node, err
}

// checkPrepared returns an error unless a node's death would have its conditions.
func (s *Site) checkPrepared(ctx context.Context, death NodeFailure, node string) error {
	holder, err := s.Holder(ctx, s.Addr, "")
	if err != nil {
		return err
	}
	leader, err := s.EtcdLeader(ctx)
	if err != nil {
		return err
	}
	if holder != node || (leader == node) != death.IsEtcdLeader {
		return fmt.Errorf("%s should die, but %s holds the VIP and %s leads etcd", node, holder, leader)
	}
	if death.Pinned {
		return s.CheckPinned(ctx, node)
	}
	return nil
}
