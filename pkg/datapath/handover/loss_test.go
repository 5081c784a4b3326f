package handover

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/seeds"
)

// onLossyPath runs a test with clients that are proven before the path begins to lose a share of the round trips.
func onLossyPath(t *testing.T, isFailover bool, share func(elapsed time.Duration) float64, test func(t *testing.T, n *fakeNode, clients int)) {
	for _, clients := range []int{1, 2000} {
		t.Run(fmt.Sprint(clients, " clients"), func(t *testing.T) {
			for seed := range seeds.Each(t, 1) {
				runOnNode(t, func(t *testing.T, n *fakeNode) {
					n.pass(vip, false, addresses("10.0.0.1", clients)...)
					view := holding(vip)
					view.Arrivals[0].IsFailover = isFailover
					n.Update(view)
					n.after(time.Second)

					random, start := rand.New(rand.NewPCG(seed, 0)), time.Now()
					n.locked(func() { n.loses = func() bool { return random.Float64() < share(time.Since(start)) } })
					test(t, n, clients)
				})
			}
		})
	}
}

func TestAHandoverOutlastsASlightLossAndShortOutages(t *testing.T) {
	share := func(elapsed time.Duration) float64 {
		switch phase := elapsed % (20 * time.Second); {
		case phase < time.Second:
			return 0.7
		case phase >= 10*time.Second && phase < 11250*time.Millisecond:
			return 1
		}
		return 0.1
	}
	onLossyPath(t, true, share, func(t *testing.T, n *fakeNode, _ int) {
		n.after(4 * time.Minute)
		n.expectResets(t)
		if refused := n.State().Passing[0].Refused; len(refused) > 0 {
			t.Errorf("%d clients are refused", len(refused))
		}

		n.locked(func() { n.loses = nil })
		n.after(5 * time.Second)
		if probes := n.after(10 * recheckEvery); probes > 10 {
			t.Errorf("%d probes after the loss has ended, want one in each period", probes)
		}
	})
}

func TestAPlannedMoveOutlastsACongestion(t *testing.T) {
	onLossyPath(t, false, func(time.Duration) float64 { return 0.44 }, func(t *testing.T, n *fakeNode, _ int) {
		n.after(20 * time.Second)
		n.expectResets(t)
	})
}

func TestAHeavyLossEndsAHandover(t *testing.T) {
	onLossyPath(t, true, func(time.Duration) float64 { return 0.44 }, func(t *testing.T, n *fakeNode, clients int) {
		start := time.Now()
		for len(n.State().Passing) > 0 && !n.State().Passing[0].Ending && time.Since(start) < 30*time.Second {
			n.after(tickEvery)
		}
		t.Log("ended after", time.Since(start))
		n.locked(func() {
			if len(n.resets) != 1 || n.resets[0].Connections < clients {
				t.Errorf("the resets are %+v, want one of all connections", n.resets)
			}
		})
	})
}
