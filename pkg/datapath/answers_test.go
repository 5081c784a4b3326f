package datapath

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/nft"
)

// TestTunnelsEndWhileAnswersAreLost checks that one client that ignores answers ends no tunnels if
// another client got some lately.
func TestTunnelsEndWhileAnswersAreLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakes(nft.NewFake())
		d, pod, end := f.datapath(), server(vip4, 80, "10.244.1.2:8080"), netip.MustParseAddr("10.87.0.1")
		unwrapped := pod
		unwrapped.Frontend = pod.Unwrapped()
		want := model.NodeState{
			VIPs: model.Serving(pod, unwrapped),
			Shared: model.Shared{
				Wrapped: []netip.Addr{end}, Carriers: []model.Carrier{{Pod: netip.IPv4Unspecified(), End: end}},
			},
		}
		check := func(when string, lost bool) {
			t.Helper()
			noticed := false
			for range 2 * silentChecks {
				noticed = d.CheckAnswers() || noticed
				time.Sleep(time.Second)
			}
			outcome := apply(t, d, want)
			if noticed != lost || errors.Is(outcome.Unwrapping, errAnswersLost) != lost ||
				slices.Contains(outcome.Ends, end) == lost {
				t.Errorf("%s: noticed %t, tunnels to %v, reason %v", when, noticed, outcome.Ends, outcome.Unwrapping)
			}
		}
		apply(t, d, want)
		f.table.Repeat(true)
		check("no client gets answers", true)
		time.Sleep(lostFor)
		f.table.Repeat(false)
		check("an hour later they do", false)
		f.table.Repeat(true)
		check("one client ignores answers", false)
	})
}
