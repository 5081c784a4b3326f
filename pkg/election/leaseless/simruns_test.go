package leaseless

import "github.com/fairlead/fairlead/pkg/seeds"

// longRuns and shortRuns are the numbers of simulation runs with and without FAIRLEAD_LONG. They use different seeds,
// because make test-all does both.
const longRuns, shortRuns = 300, 32

// defaultSeeds returns the first seed of a test, and their number.
func defaultSeeds() (first, count uint64) {
	if seeds.Long() {
		return 0, longRuns
	}
	return longRuns, shortRuns
}
