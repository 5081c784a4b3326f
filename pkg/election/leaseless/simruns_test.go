package leaseless

import (
	"os"
	"strconv"
	"testing"
)

// longRuns and shortRuns are the numbers of simulation runs with and without FAIRLEAD_LONG. They use different seeds,
// because make test-all does both.
const longRuns, shortRuns = 300, 32

// isLongRun reports whether the tests were started by make test-simulations or by the soak test. These use so many
// seeds that a plain go test would time out.
func isLongRun() bool { return os.Getenv("FAIRLEAD_LONG") != "" }

func firstSeed() uint64 {
	if !isLongRun() {
		return longRuns
	}
	return 0
}

// runs returns the number of simulation runs in a test. FAIRLEAD_SIM_RUNS overrides the number for a soak test.
func runs(t *testing.T) uint64 {
	t.Helper()
	text := os.Getenv("FAIRLEAD_SIM_RUNS")
	switch {
	case text == "" && !isLongRun():
		return shortRuns
	case text == "":
		return longRuns
	}
	count, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	return count
}
