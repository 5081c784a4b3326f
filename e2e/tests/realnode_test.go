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
func killHolder(t *testing.T, servers int, death scenario.Death, check func(scenario.Seen) error) {
	t.Helper()
	s, ctx := connect(t)
	s.NeedMembers(t, servers)
	site := s.NewSite(t, "site")
	flawless(t, func() error {
		seen := site.KillHolder(t, death)
		t.Log(seen)
		if err := check(seen); err != nil {
			site.Revive(t, seen.Dead)
			return err
		}
		if servers > 1 { // the Lease and the status follow without the dead node
			_, err := s.Holder(withTimeout(ctx, t), site.Addr, seen.Dead)
			must(t, err)
		}
		if verdictsOnNodes(t, s) == 0 {
			t.Errorf("no speaker has called %s dead", seen.Dead)
		}
		probe := site.Watch(t)
		site.Revive(t, seen.Dead)
		back := site.Stop(t, probe)
		t.Log("while the node returns:", back)
		return checkTakeover(back)
	})
}

func checkTakeover(seen scenario.Seen) error { return checkGap(seen.Outside, takeover) }

func TestRealNodeDiesWithTheAPIServerThatAllWatch(t *testing.T) {
	killHolder(t, 3, scenario.Death{Pinned: true}, checkTakeover)
}

// TestRealNodeDiesWithTheLeaderOfEtcd also slows the other members down. So their election takes longer than any
// limit of a test, and a successor that waits for it fails.
func TestRealNodeDiesWithTheLeaderOfEtcd(t *testing.T) {
	killHolder(t, 3, scenario.Death{Leader: true, SlowStore: true}, checkTakeover)
}

// TestRealNodeDiesWithTheOnlyAPIServerAndAPod also checks the pod, which Kubernetes never gives up here.
func TestRealNodeDiesWithTheOnlyAPIServerAndAPod(t *testing.T) {
	killHolder(t, 1, scenario.Death{Pinned: true, Leader: true}, func(seen scenario.Seen) error {
		return errors.Join(checkTakeover(seen), checkFailures(seen.Pods, deadPods))
	})
}

// TestRealNodeDiesAndANewServiceAnswers creates a Service while all programs still wait on the dead API server.
func TestRealNodeDiesAndANewServiceAnswers(t *testing.T) {
	s, ctx := connect(t)
	s.NeedMembers(t, 3)
	s.TemporaryPool(t)
	must(t, s.AddWebPods(ctx, "later", "n1"))
	t.Cleanup(func() { must(t, s.DeletePod(context.Background(), "later-1")) })
	const dead = "n3"
	flawless(t, func() error {
		ctx := withTimeout(ctx, t)
		must(t, s.Fault(ctx, cluster.LeadStore, "n1"))
		must(t, s.PinAPI(ctx, dead))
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
		if answered > otherServer {
			return fmt.Errorf("a new Service answered after %v, want at most %v", answered, otherServer)
		}
		return nil
	})
}

// otherServer is enough to notice a dead API server, and to meet its endpoint again a few times. client-go alone
// notices it after 45 s.
const otherServer = 20 * time.Second
