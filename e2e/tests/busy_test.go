package tests

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/election"
)

// TestABusyMachineMovesNothing runs ten busy programs for each processor of the nodes, and at least thirty. The
// speakers answer late, but nobody is dead, every kernel serves, and every backend stays.
func TestABusyMachineMovesNothing(t *testing.T) {
	skipUnlessQuiet(t)
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "busy", "n1", "n2")
	text, err := s.Output(ctx, "n1", "nproc")
	must(t, err)
	processors, err := strconv.Atoi(text)
	must(t, err)
	began := time.Now()
	retryOnStall(t, func() error {
		w, before := startAvailabilityWatch(t, s, addresses), countLivenessChanges(t, s)
		busy, stop := context.WithTimeout(ctx, scenario.EnvDuration(t, "FAIRLEAD_BUSY", 4*election.DefaultTiming().LeaseDuration))
		defer stop()
		var work sync.WaitGroup
		for range max(30, 10*processors) {
			work.Go(func() {
				// The end of the context ends the program, which is no fault.
				_ = s.Exec(busy, "n1", cluster.Stdio{}, "sh", "-c", "while :; do :; done")
			})
		}
		work.Wait()
		err := w.stop()
		if changes := countLivenessChanges(t, s) - before; changes > 0 {
			err = errors.Join(err, fmt.Errorf("speakers changed their list of dead nodes %d times", changes))
		}
		return err
	})
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
	checkNoAlarmSince(t, s, began)
}

// checkNoAlarmSince fails if a speaker has reported connections without an answer, or taken a backend out.
func checkNoAlarmSince(t *testing.T, s *scenario.Scenario, since time.Time) {
	t.Helper()
	events, err := s.Core.CoreV1().Events("").List(t.Context(), metav1.ListOptions{})
	must(t, err)
	for _, event := range events.Items {
		isAlarm := strings.HasSuffix(event.Reason, "Unanswered") || event.Reason == "BackendDown"
		if isAlarm && event.LastTimestamp.After(since) {
			t.Errorf("false alarm: %s", event.Message)
		}
	}
}

// countLivenessChanges counts how often speakers have called a node dead, or alive again.
func countLivenessChanges(t *testing.T, s *scenario.Scenario) (count int) {
	t.Helper()
	nodes, err := s.Nodes(t.Context())
	must(t, err)
	for _, node := range nodes {
		path, err := s.Logs(t.Context(), "fairlead-speaker-"+node)
		must(t, err)
		text, err := os.ReadFile(path)
		must(t, err)
		count += strings.Count(string(text), `" dead=`) // the first key of that log line
	}
	return count
}

// TestAVIPThatIsGoneForAMomentLosesNoRequest removes the address, as the kernel does if a busy speaker prolongs it too
// late. The client repeats its SYN, which must not take the way of the first one.
func TestAVIPThatIsGoneForAMomentLosesNoRequest(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, scenario.OnNodes("n3"))
	addresses := webService(t, s, "lapse", "n1", "n2")
	remove := fmt.Sprintf("for i in $(seq 12); do ip address delete %s/32 dev eth0; sleep 0.3; done", addresses[0])
	retryOnStall(t, func() error {
		w := startAvailabilityWatch(t, s, addresses[:1])
		_, err := s.Output(ctx, "n3", "sh", "-c", remove)
		must(t, err)
		return w.stop()
	})
}
