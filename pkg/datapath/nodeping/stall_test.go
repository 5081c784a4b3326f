package nodeping

import (
	"context"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"
)

// A speaker that is starved of CPU misses the keepalives of other speakers, and so checks their backends. In this test
// it stalls during each of these checks.
func TestAStarvedPingerCallsNoLivingNodeDead(t *testing.T) {
	const stall = 1200 * time.Millisecond
	runInBothModes(t, 1, nil, func(n *network) {
		stalled := func(ctx context.Context, _ Path, _ netip.Addr) Evidence {
			n.locked(func() { n.stall = stall })
			time.Sleep(stall)
			if ctx.Err() != nil {
				return Silence
			}
			return Program
		}
		n.locked(func() { n.checkOverride = stalled })
		n.Watch(map[Path]Target{{Node: "n0"}: {Addresses: n.nodes["n0"], Speaker: SpeakerGone}})
		n.wantNoneDead(time.Minute)
	})
}

func TestUnansweredChecksEndAndDelayNoDeath(t *testing.T) {
	runInBothModes(t, 1, nil, func(n *network) {
		var running atomic.Int32
		unanswered := func(ctx context.Context, _ Path, _ netip.Addr) Evidence {
			running.Add(1)
			defer running.Add(-1)
			<-ctx.Done()
			return Silence
		}
		n.locked(func() { n.checkOverride = unanswered })
		n.Watch(map[Path]Target{{Node: "n0"}: {Addresses: n.nodes["n0"], Speaker: SpeakerGone}})
		n.wantDeadAfter(2*time.Second, "n0")
		n.wantDeadAfter(time.Minute, "n0")
		if got, want := running.Load(), map[tickRate]int32{usual: 2, fast: 4}[n.tickRate]; got != want {
			t.Errorf("%d checks run, want the %d of the last second", got, want)
		}
		n.Watch(nil)
		n.wantDeadAfter(time.Second)
		if got := running.Load(); got != 0 {
			t.Errorf("%d checks run without a node", got)
		}
	})
}
