package seeds

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// recorder is a test whose failures do not fail the real one.
type recorder struct {
	testing.TB
	failed bool
	log    string
}

func (r *recorder) Failed() bool                    { return r.failed }
func (r *recorder) Log(args ...any)                 { r.log += fmt.Sprintln(args...) }
func (r *recorder) Logf(format string, args ...any) { r.Log(fmt.Sprintf(format, args...)) }
func (r *recorder) Fatalf(format string, args ...any) {
	r.Logf(format, args...)
	r.failed = true
	runtime.Goexit()
}

func record(t *testing.T, first, count string, test func(*recorder)) *recorder {
	t.Setenv(FirstVariable, first)
	t.Setenv(CountVariable, count)
	t.Setenv(longVariable, "")
	r := &recorder{TB: t}
	var running sync.WaitGroup
	running.Go(func() { test(r) })
	running.Wait()
	return r
}

func TestTheEnvironmentSelectsTheSeeds(t *testing.T) {
	for _, test := range []struct {
		first, count string
		want         []uint64
	}{
		{"", "", []uint64{5, 6, 99}},
		{"70", "", []uint64{70, 71}},
		{"", "3", []uint64{5, 6, 7}},
		{"0", "1", []uint64{0}},
	} {
		var got []uint64
		r := record(t, test.first, test.count, func(r *recorder) { got = slices.Collect(From(r, 5, 2, 99)) })
		if !slices.Equal(got, test.want) || strings.Contains(r.log, "To repeat") {
			t.Errorf("first %q, count %q: got %v and the log %q, want %v", test.first, test.count, got, r.log, test.want)
		}
	}
}

func TestInvalidSettingsFailTheTest(t *testing.T) {
	for _, values := range [][2]string{{"seven", ""}, {"-1", ""}, {"", "1e3"}, {"", "0"}} {
		if r := record(t, values[0], values[1], func(r *recorder) { Each(r, 1) }); !r.failed || !strings.Contains(r.log, FirstVariable) {
			t.Errorf("%q: failed is %t, and the log is %q", values, r.failed, r.log)
		}
	}
}

func TestAFailurePrintsItsCommand(t *testing.T) {
	const want = "To repeat seed 2, run: FAIRLEAD_SEED=2 FAIRLEAD_SEED_COUNT=1 go test ./pkg/seeds -run '^TestAFailurePrintsItsCommand$'\n"
	for name, fail := range map[string]func(*recorder){
		"error": func(r *recorder) { r.failed = true },
		"fatal": func(r *recorder) { r.Fatalf("wrong") },
		"panic": func(*recorder) { panic("wrong") },
	} {
		t.Run(name, func(t *testing.T) {
			r := record(t, "", "", func(r *recorder) {
				defer func() { _ = recover() }()
				for seed := range Each(r, 5) {
					if seed == 2 {
						fail(r)
					}
				}
			})
			if got := strings.TrimPrefix(r.log, "wrong\n"); got != want {
				t.Errorf("the log is %q, want %q", got, want)
			}
		})
	}
}

func TestRunPlaysEachSeedInASubtest(t *testing.T) {
	t.Setenv(FirstVariable, "8")
	t.Setenv(CountVariable, "")
	var got []string
	Run(t, 2, func(t *testing.T, seed uint64) { got = append(got, fmt.Sprint(t.Name(), " ", seed)) })
	if want := []string{t.Name() + "/seed_8 8", t.Name() + "/seed_9 9"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
