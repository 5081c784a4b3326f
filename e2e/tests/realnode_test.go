package tests

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// The tests of this file need a lab with --control-planes (make test-lab NAME=real-nodes). Every node has a pod there.

// killHolder lets a holder die, checks what a client saw, and brings the node back.
func killHolder(t *testing.T, servers int, death scenario.NodeFailure, check func(scenario.FailoverResult) error) {
	t.Helper()
	s, ctx := connect(t)
	s.RequireControlPlanes(t, servers)
	site := s.NewSite(t, "site")
	retryOnStall(t, func() error {
		seen := site.KillHolder(t, death)
		t.Log(seen)
		if err := check(seen); err != nil {
			site.PowerOnAndWait(t, seen.DeadNode)
			return err
		}
		if servers > 1 { // the Lease and the status follow without the dead node
			_, err := s.Holder(withTimeout(ctx, t), site.Addr, seen.DeadNode)
			must(t, err)
		}
		if countLivenessChanges(t, s) == 0 {
			t.Errorf("no speaker has called %s dead", seen.DeadNode)
		}
		probe := site.StartProbe(t)
		site.PowerOnAndWait(t, seen.DeadNode)
		back := site.StopProbe(t, probe)
		t.Log("while the node returns:", back)
		return checkTakeover(back)
	})
}

func checkTakeover(seen scenario.FailoverResult) error { return checkGap(seen.Outside, maxTakeoverGap) }

func TestRealNodeDiesWithTheAPIServerThatAllWatch(t *testing.T) {
	killHolder(t, 3, scenario.NodeFailure{Pinned: true}, checkTakeover)
}

// TestRealNodeDiesWithTheLeaderOfEtcd also slows the other members down. So their election takes longer than any
// limit of a test, and a successor that waits for it fails.
func TestRealNodeDiesWithTheLeaderOfEtcd(t *testing.T) {
	killHolder(t, 3, scenario.NodeFailure{IsEtcdLeader: true, SlowEtcd: true}, checkTakeover)
}

// TestRealNodeDiesWithTheOnlyAPIServerAndAPod also checks the pod, which Kubernetes never gives up here.
func TestRealNodeDiesWithTheOnlyAPIServerAndAPod(t *testing.T) {
	killHolder(t, 1, scenario.NodeFailure{Pinned: true, IsEtcdLeader: true}, func(seen scenario.FailoverResult) error {
		return errors.Join(checkTakeover(seen), checkFailures(seen.Pods, maxDeadPodTime))
	})
}

// TestRealNodeDiesAndANewServiceAnswers creates a Service while all programs still wait on the dead API server.
func TestRealNodeDiesAndANewServiceAnswers(t *testing.T) {
	s, ctx := connect(t)
	s.RequireControlPlanes(t, 3)
	s.TemporaryPool(t)
	must(t, s.AddWebPods(ctx, "later", "n1"))
	t.Cleanup(func() { must(t, s.DeletePod(context.Background(), "later-1")) })
	const dead = "n3"
	retryOnStall(t, func() error {
		ctx := withTimeout(ctx, t)
		must(t, s.Fault(ctx, cluster.LeadStore, "n1"))
		must(t, s.PinAPIServer(ctx, dead))
		time.Sleep(time.Second) // for the watches that pinning has ended
		must(t, s.Fault(ctx, cluster.PowerOff, dead))
		defer func() { must(t, s.Fault(context.Background(), cluster.PowerOn, dead)) }()
		began := time.Now()
		_, err := s.CreateService(ctx, scenario.Service("later", scenario.IPv4Only))
		must(t, err)
		addresses, err := s.Addresses(ctx, "later", 1)
		must(t, err)
		addressed := time.Since(began)
		s.WaitForAnswer(t, "client", addresses[0], 80)
		answered := time.Since(began)
		t.Logf("the address came after %v, and the answer after %v", addressed, answered)
		must(t, s.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, "later", metav1.DeleteOptions{}))
		if answered > apiFailoverTime {
			return fmt.Errorf("a new Service answered after %v, want at most %v", answered, apiFailoverTime)
		}
		return nil
	})
}

// apiFailoverTime is enough to notice a dead API server, and to meet its endpoint again a few times. client-go alone
// notices it after 45 s.
const apiFailoverTime = 20 * time.Second
