package tests

import (
	"errors"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/election"
)

// TestAnUpgradeFromTheLastRelease replaces one speaker of the last release after the other. The two
// versions do not understand each other's signs of life. Still no VIP may move by itself, and each
// version must take over from the other.
func TestAnUpgradeFromTheLastRelease(t *testing.T) {
	if os.Getenv("FAIRLEAD_UPGRADE") == "" {
		t.Skip("needs a lab with the last release: run make test-upgrade")
	}
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := slices.Concat(webService(t, s, "one", "n1", "n2"), webService(t, s, "two", "n2", "n3"))
	spread := func() {
		for i, addr := range addresses {
			moveTo(t, s, addr, everyNode[i%3])
		}
	}
	undisturbed := func(change func()) {
		t.Helper()
		w := startWatch(t, s, addresses)
		change()
		time.Sleep(election.DefaultTiming().RestartGrace + 5*time.Second) // nobody waits longer
		must(t, w.stop())
	}
	replace := func(node string) {
		must(t, s.Fault(ctx, cluster.StopSpeaker, node))
		must(t, s.Fault(ctx, cluster.StartSpeaker, node))
	}
	kill := func(addr netip.Addr) {
		node, _ := failHolder(t, s, cluster.KillSpeaker, addr)
		must(t, s.Fault(ctx, cluster.StartSpeaker, node))
		must(t, scenario.Until(withTimeout(ctx, t), func() error { return s.CheckHeartbeat(ctx, node) }))
	}
	drainOld := func(drained bool) {
		must(t, errors.Join(s.Maintain(ctx, "n2", drained), s.Maintain(ctx, "n3", drained)))
	}

	spread()
	undisturbed(func() { must(t, s.Fault(ctx, cluster.Upgrade, "")); replace("n1") })
	kill(addresses[0]) // an old speaker takes over from the new one
	drainOld(true)     // old speakers hand over to the new one
	for _, addr := range addresses {
		awaitHolder(t, s, addr, "n1")
	}
	drainOld(false)
	spread() // the new speaker hands over to old ones
	undisturbed(func() { replace("n2") })
	kill(addresses[2]) // a new speaker takes over from the last old one
	for _, addr := range webService(t, s, "three", "n3") {
		s.WaitForAnswer(t, "client", addr, 80)
	}
}
