package leaseless

import (
	"os"
	"strconv"
	"testing"
)

// By default, shortRuns are played. Their seeds follow those of a long run, because make test-all has both.
const longRuns, shortRuns = 300, 32

// isLongRun reports whether make test-simulations or the soak runs the tests. Their many seeds would exceed the timeout of go test.
func isLongRun() bool { return os.Getenv("FAIRLEAD_LONG") != "" }

func firstSeed() uint64 {
	if !isLongRun() {
		return longRuns
	}
	return 0
}

// runs returns the number of plays in a test. FAIRLEAD_SIM_RUNS sets the number for a soak.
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
