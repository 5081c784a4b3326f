package tests

import (
	"context"
	"strconv"
	"sync"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/election"
)

// TestABusyMachineMovesNothing runs ten busy programs for each processor of the nodes. The speakers
// answer late, but nobody is dead, and every kernel serves.
func TestABusyMachineMovesNothing(t *testing.T) {
	skipUnlessQuiet(t)
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "busy", "n1", "n2")
	text, err := s.Output(ctx, "n1", "nproc")
	must(t, err)
	processors, err := strconv.Atoi(text)
	must(t, err)
	flawless(t, func() error {
		w := startWatch(t, s, addresses)
		busy, stop := context.WithTimeout(ctx, scenario.EnvDuration(t, "FAIRLEAD_BUSY", 4*election.DefaultTiming().TTake))
		defer stop()
		var work sync.WaitGroup
		for range 10 * processors {
			work.Go(func() {
				// The end of the context ends the program, which is no fault.
				_ = s.Exec(busy, "n1", cluster.Stdio{}, "sh", "-c", "while :; do :; done")
			})
		}
		work.Wait()
		return w.stop()
	})
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
}
