// Package seeds gives random tests their seeds. Only tests import it.
//
// By default a test plays a few fixed seeds, so that CI is quick and repeatable. FAIRLEAD_SEED replaces the first seed
// of every test, and FAIRLEAD_SEED_COUNT the number of seeds. make test-random finds the tests that use this package,
// and runs them with new seeds.
package seeds

import (
	"flag"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// The environment variables that select the seeds.
const (
	FirstVariable = "FAIRLEAD_SEED"
	CountVariable = "FAIRLEAD_SEED_COUNT"
	longVariable  = "FAIRLEAD_LONG"
)

// Each yields the seeds of a test: by default, count seeds from 0. If the test fails in the body of the loop, Each logs
// the command that repeats this seed.
func Each(t testing.TB, count uint64) iter.Seq[uint64] { return From(t, 0, count) }

// From is like Each, with another default for the first seed. The kept seeds have found a fault before. They follow
// the others, unless the environment selects the seeds.
func From(t testing.TB, first, count uint64, kept ...uint64) iter.Seq[uint64] {
	t.Helper()
	first, count = Range(t, first, count)
	return func(yield func(uint64) bool) {
		for i := range count {
			if !play(t, first+i, yield) {
				return
			}
		}
		for _, seed := range kept {
			if !AreDefault() || !play(t, seed, yield) {
				return
			}
		}
	}
}

func play(t testing.TB, seed uint64, yield func(uint64) bool) (more bool) {
	failedBefore, returned := t.Failed(), false
	defer func() { // also runs after t.Fatal and after a panic
		wasAborted := !returned && !t.Skipped()
		if wasAborted || (t.Failed() && !failedBefore) {
			t.Log(HowToRepeat(t, seed))
		}
	}()
	more = yield(seed)
	returned = true
	return more
}

// Run is like Each, but plays each seed in a subtest, which may call t.Parallel.
func Run(t *testing.T, count uint64, test func(t *testing.T, seed uint64)) {
	t.Helper()
	first, count := Range(t, 0, count)
	for i := range count {
		t.Run(fmt.Sprint("seed ", first+i), func(t *testing.T) {
			play(t, first+i, func(seed uint64) bool {
				test(t, seed)
				return true
			})
		})
	}
}

// Range returns the first seed and the number of seeds, given their defaults. It is for tests with a loop of their
// own, which must add HowToRepeat to a failure.
func Range(t testing.TB, first, count uint64) (uint64, uint64) {
	t.Helper()
	first, count = number(t, FirstVariable, first), number(t, CountVariable, count)
	if count == 0 {
		t.Fatalf("%s is 0, so the test would check nothing: set it to 1 or more", CountVariable)
	}
	if !AreDefault() {
		// e2e/random.sh recognizes random tests by this line.
		t.Logf("Random test %s starts at seed %d", topLevelName(t), first)
	}
	return first, count
}

func number(t testing.TB, variable string, byDefault uint64) uint64 {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return byDefault
	}
	value, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		t.Fatalf("%s is %q: set it to a whole number, such as 7", variable, text)
	}
	return value
}

// AddFlags defines two flags that set the variables, for a test program that people also run directly.
func AddFlags(first, count string) {
	for name, variable := range map[string]string{first: FirstVariable, count: CountVariable} {
		flag.Func(name, "the same as "+variable, func(value string) error { return os.Setenv(variable, value) })
	}
}

// AreDefault reports whether the tests play their default seeds. Only then can a test demand that its seeds cover a
// certain case.
func AreDefault() bool { return os.Getenv(FirstVariable) == "" && os.Getenv(CountVariable) == "" }

// Long reports whether FAIRLEAD_LONG is set, as in make test-simulations. Slow tests then have more seeds by default.
func Long() bool { return os.Getenv(longVariable) != "" }

// HowToRepeat returns a sentence with the command that plays one seed of the test, from the root of the repository.
func HowToRepeat(t testing.TB, seed uint64) string {
	variables := fmt.Sprintf("%s=%d %s=1", FirstVariable, seed, CountVariable)
	if Long() {
		variables += " " + longVariable + "=1"
	}
	return fmt.Sprintf("To repeat seed %d, run: %s go test %s -run '^%s$'", seed, variables, packageDir, topLevelName(t))
}

func topLevelName(t testing.TB) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	return name
}

// packageDir is found at the start, because a test may change the working directory.
var packageDir = findPackageDir()

func findPackageDir() string {
	dir, err := os.Getwd()
	for root := dir; err == nil && root != filepath.Dir(root); root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			return "." + strings.TrimPrefix(dir, root)
		}
	}
	return "."
}
