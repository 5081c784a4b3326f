package speaker

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	corefake "k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/election"
	fairleadfake "github.com/fairlead/fairlead/pkg/generated/clientset/versioned/fake"
	"github.com/fairlead/fairlead/pkg/kube"
)

// TestSpeakerWithoutAPIServerKeepsBoundVIPs stops a speaker before the speaker has learnt the VIPs
// of its predecessor from the API server.
func TestSpeakerWithoutAPIServerKeepsBoundVIPs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := datapath.NewFakeKernel(nftables.NewFake())
		apply(t, f.NewDatapath(), holderState())
		f.Addresses.Writes() // forget the writes of the earlier speaker

		leases := corefake.NewSimpleClientset()
		var asked atomic.Bool
		leases.PrependReactor(
			"*",
			"leases",
			func(action clienttesting.Action) (bool, runtime.Object, error) {
				if action.GetVerb() != "list" && action.GetVerb() != "watch" {
					asked.Store(true)
					return true, nil, errors.New("the API server does not answer")
				}
				return false, nil, nil
			},
		)
		speaker := speakerOn(t, f, leases)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- speaker.Run(ctx) }()
		for deadline := time.Now().Add(30 * time.Second); !asked.Load(); time.Sleep(5 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("the speaker does not try to write its heartbeat")
			}
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if did := f.Addresses.Writes(); len(did) != 0 || !slices.Equal(f.Bound(), holderState().Bindings) {
			t.Errorf("the speaker changed %v; bound are %v", did, f.Bound())
		}
	})
}

// speakerOn returns a speaker with a fake kernel in an empty cluster.
func speakerOn(t *testing.T, f *datapath.FakeKernel, leases *corefake.Clientset) *Speaker {
	t.Helper()
	return newClusterSpeaker(t, Config{
		Kernel: datapath.Kernel{
			Sysctls:   f.Sysctls,
			Table:     f.Table,
			IPVS:      f.IPVS,
			Addresses: f.Addresses,
			Announcer: f.Announcer,
		},
		Host: Host{WatchInterfaces: func(ctx context.Context, _ func()) { <-ctx.Done() }},
	}, &kube.Clients{
		Core:     corefake.NewSimpleClientset(),
		Fairlead: fairleadfake.NewSimpleClientset(),
	}, leases, election.DefaultTiming())
}

// TestSpeakerThatStopsDuringItsFirstHeartbeatEndsItInOrder stops a speaker while the API server writes
// its heartbeat. If the speaker left this heartbeat behind, the peers would take it for killed.
func TestSpeakerThatStopsDuringItsFirstHeartbeatEndsItInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		leases := corefake.NewSimpleClientset()
		leases.PrependReactor("create", "leases", func(clienttesting.Action) (bool, runtime.Object, error) {
			cancel()
			time.Sleep(300 * time.Millisecond)
			return false, nil, nil
		})
		if err := speakerOn(t, datapath.NewFakeKernel(nftables.NewFake()), leases).Run(ctx); err != nil {
			t.Error(err)
		}
		left, err := leases.CoordinationV1().Leases("fairlead-system").List(t.Context(), metav1.ListOptions{})
		if err != nil || len(left.Items) > 0 {
			t.Errorf("a speaker without VIPs left the Leases %v, error %v", left, err)
		}
	})
}
