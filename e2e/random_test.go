package e2e

import (
	"strings"
	"testing"
)

// randomGo stands in for go. It prints its arguments, and fails if they match FAILS.
const randomGo = `echo "seed $FAIRLEAD_SEED: go $*" >>~/calls
	echo '    seeds.go:1: Random test TestA starts at seed 7'
	case "$*" in $FAILS) printf '%s\n' '=== RUN   TestA' '    seeds.go:1: To repeat seed 8, run: this' '--- FAIL: TestA (0.00s)'; exit 1 ;; esac`

func runRandom(t *testing.T, fails, arguments string) (string, error) {
	t.Helper()
	return shell(t, "touch ~/calls; trap 'cat ~/calls' EXIT; FAILS='"+fails+"' e2e/random.sh "+arguments, map[string]string{"go": randomGo})
}

func TestOneCommandRunsAllRandomTestsAndFuzzTargets(t *testing.T) {
	out, err := runRandom(t, "nothing", "7 5s")
	if err != nil {
		t.Error(err)
	}
	wantLines(t, out, `seed 7: go test .* -run \. .*\./pkg/election \./pkg/election/leaseless .*`,
		`.* -fuzz \^FuzzRequest\$ -fuzztime 1s \./pkg/config/viprequest`, `seed 7: go test .* \./e2e/scripts .* -for 4s`)
	targets, err := shell(t, `grep -rh --include='*_test.go' 'f \*testing\.F) {$' cmd e2e pkg charts`, nil)
	if got, want := strings.Count(out, " -fuzz "), strings.Count(targets, "func Fuzz"); err != nil || got != want {
		t.Errorf("%d of %d fuzz targets have run, error %v:\n%s", got, want, err, out)
	}
}

func TestRandomTestsGoOnAfterAFailure(t *testing.T) {
	for fails, want := range map[string]string{
		"*leaseless ./*": "To repeat seed 8, run: this",
		"*FuzzRequest*":  "Failed: FuzzRequest in ./pkg/config/viprequest",
		"*TestStories*":  "Failed: the stories",
	} {
		out, err := runRandom(t, fails, "7 5s")
		if err == nil {
			t.Errorf("%s: the script has succeeded", fails)
		}
		wantParts(t, out, want, "-for 4s")
	}
}

func TestRandomTestsRejectAnInvalidTime(t *testing.T) {
	if out, err := runRandom(t, "nothing", "7 10"); err == nil || !strings.Contains(out, "such as 90s") || strings.Contains(out, "go test") {
		t.Errorf("error %v, and the output is:\n%s", err, out)
	}
}

// A test with a fixed seed would never see new ones in make test-random. Benchmarks and the lab's programs may have their own.
func TestRandomTestsTakeTheirSeedsFromOnePackage(t *testing.T) {
	out, _ := shell(t, `for dir in $(grep -rl --include='*_test.go' '"math/rand' cmd e2e pkg | xargs -n1 dirname | sort -u); do
		[ $dir = e2e/bench ] || grep -q '/pkg/seeds"' $dir/*_test.go || echo $dir; done`, nil)
	if out != "" {
		t.Errorf("the tests of these packages draw random numbers, and must use pkg/seeds:\n%s", out)
	}
}
