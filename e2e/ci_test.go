package e2e

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// ciMake stands in for make. The target in FAILS fails, and the lane of labs waits for the other lane.
const ciMake = `case "$*" in
	"$FAILS" | *"setup $FAILS "*) echo "$FAILS is broken" >&2; exit 3 ;;
	lint) sleep 1 ;;
	test) exec e2e/test.sh bin/test.log kernel unit '' ;;
	test-more) exec e2e/test.sh bin/test-more.log '' race lab ;;
	*" kernel "*) for i in $(seq 12); do echo "--- PASS: Test$i (${i}0.00s)"; done; printf 'ok  \tkernel\n' ;;
	*" unit "* | *" race "*) printf '%s\n' '--- PASS: TestA (0.00s)' '    --- PASS: TestA/parallel (500.00s)'; printf 'ok  \tunit\n' ;;
	*" lab "*)
		until grep -q '|race|' "$TIMES"; do sleep 0.1; done
		printf '%s\n' '=== RUN   TestB/IPv6' '    b_test.go:1: attempt 1: a gap' '    b_test.go:1: attempt 2: another' '--- PASS: TestB (1.00s)'
		printf 'ok  \tlab\n' ;;
	esac`

// runCI runs a copy of .ci/run in a directory that has the logs of an earlier run. The last line has the exit status.
func runCI(t *testing.T, fails string) string {
	t.Helper()
	out, err := shell(t, `mkdir ~/{.ci,e2e,bin} && cp .ci/run ~/.ci && cp e2e/{test,timed,account,totals,failures}.sh ~/preflight.sh ~/e2e &&
		echo '--- PASS: TestStale (999.00s)' >~/bin/test-more.log && { FAILS=`+fails+` ~/.ci/run; echo "status $?"; }`,
		map[string]string{"make": ciMake, "preflight.sh": "exit 0"})
	if err != nil || strings.Contains(out, "TestStale") {
		t.Fatalf("error %v, or a test of an earlier run in\n%s", err, out)
	}
	return out
}

// wantLines expects lines that match some patterns, in their order.
func wantLines(t *testing.T, text string, patterns ...string) {
	t.Helper()
	if !regexp.MustCompile(`(?m)^` + strings.Join(patterns, `\n(?:.*\n)*`) + `$`).MatchString(text) {
		t.Errorf("the lines %q are missing in\n%s", patterns, text)
	}
}

func TestCIAccountsForItsTimeAndItsRetries(t *testing.T) {
	out := runCI(t, "nothing")
	const times = ` +\d+ +\d+`
	wantLines(t, out, `The time of this run, on \d+ CPUs \(.+\):`, `make lint +[1-9]\d* +\d+`, "make test"+times, "  kernel"+times,
		"  lane of computing"+times+"  ended last", "make test-more"+times, "  lane of computing"+times, "    race"+times,
		"  lane of labs"+times+"  ended last", "    lab"+times, "total"+times,
		"The slowest tests:\n +500 s  TestA in unit\n(?:.+\n){8} +50 s  Test5 in kernel\n\n"+
			"Retried TestB/IPv6 2 times, first: a gap\n14 passed, 0 failed, 0 skipped\nstatus 0")

	steps, total := 0, 0
	for _, row := range regexp.MustCompile(`(?m)^(make \S+|e2e/\S+ ipvs|total) +(\d+) +\d+$`).FindAllStringSubmatch(out, -1) {
		total, _ = strconv.Atoi(row[2])
		if row[1] != "total" {
			steps += total
		}
	}
	const rounding = 3 // half a second for each row
	if total == 0 || steps > total+rounding {
		t.Errorf("the steps took %d s, and the total is %d s:\n%s", steps, total, out)
	}
}

func TestAFailedCIHasItsTableAndItsStatus(t *testing.T) {
	for fails, want := range map[string][]string{
		"lint": {"lint is broken", "make lint .* failed\ntotal .* failed", "No check needed another attempt.\n0 passed, 1 failed, 0 skipped\nstatus 3"},
		"unit": {"make test .* failed", "    unit .* failed\ntotal .* failed", "12 passed, 1 failed, 0 skipped\nstatus 1"},
		"race": {"make test-more .* failed", "    race .* failed", "Retried TestB.*\n14 passed, 1 failed, 0 skipped\nstatus 1"},
	} {
		wantLines(t, runCI(t, fails), want...)
	}
}
