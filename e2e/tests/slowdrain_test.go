package tests

import (
	"context"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// TestADrainMovesTheVIPWhileTheStoreIsSlow: every renewal of a heartbeat takes up to 2 s, and so is late.
func TestADrainMovesTheVIPWhileTheStoreIsSlow(t *testing.T) {
	soakOnly(t, "waits for a slow store")
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addr := webService(t, s, "slow-drain", "n1")[0]
	holder, err := s.Holder(ctx, addr, "")
	must(t, err)
	t.Cleanup(func() {
		ctx := withTimeout(context.Background(), t)
		must(t, s.Fault(ctx, cluster.QuickStore, ""))
		must(t, s.SetMaintenance(ctx, holder, false))
	})
	must(t, s.Fault(ctx, cluster.SlowStore, ""))
	time.Sleep(4 * time.Second) // two late renewals
	must(t, s.SetMaintenance(ctx, holder, true))
	_, err = s.Holder(ctx, addr, holder)
	must(t, err)
	s.WaitForAnswer(t, "client", addr, 80)
}
