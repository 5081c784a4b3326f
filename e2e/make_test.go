package e2e

import (
	"fmt"
	"strings"
	"testing"
)

const passingTests = `=== RUN   TestA
    a_test.go:1: chatter
--- PASS: TestA (0.00s)
    --- PASS: TestA/part (0.00s)
--- SKIP: TestB (0.00s)`

const failingTest = `=== RUN   TestC
    c_test.go:1: the cause
        in two lines
=== CONT  TestD
    d_test.go:1: chatter
=== NAME  TestC
    logs.go:1: chatter
--- FAIL: TestC (0.00s)`

// runTests runs a copy of test.sh, beside a preflight.sh with a script. The stand-in for make has a package for each target.
func runTests(t *testing.T, preflight, variables, targets string) (string, error) {
	t.Helper()
	standIns := map[string]string{"preflight.sh": preflight, "make": `case "$*" in
		*" setup"*) ;;
		*blocked*) until [ -e ~/test-logs/good-shared2.ok ]; do sleep 0.1; done ;;
		*good*) echo '` + passingTests + `'; printf 'ok  \t%s\n' "$4" ;;
		*bad*) echo '` + failingTest + `'; exit 2 ;;
		*) echo 'lab: no guest'; exit 2 ;;
		esac`}
	return shell(t, "cp e2e/{test,timed,totals,failures}.sh ~ && "+variables+" ~/test.sh ~/test.log "+targets+
		" && grep -q chatter ~/test.log", standIns)
}

func TestTheRunnerShowsFailuresAndEndsWithTotals(t *testing.T) {
	for targets, want := range map[string]struct{ shown, totals string }{
		"good1 good2 'good3 good4'": {"", "4 passed, 0 failed, 4 skipped"},
		"bad good1 good2":           {"the cause\n        in two lines", "2 passed, 1 failed, 2 skipped"},
		"'' bad good":               {"--- FAIL: TestC", "1 passed, 1 failed, 1 skipped"},
		"'' '' 'broken good'":       {"lab: no guest", "1 passed, 1 failed, 1 skipped"},
	} {
		out, err := runTests(t, "exit 0", "", targets)
		if (err != nil) != (want.shown != "") || !strings.HasSuffix(out, "\n"+want.totals+"\n") || strings.Contains(out, "chatter") {
			t.Errorf("%s: error %v; want no chatter, and %q at the end of\n%s", targets, err, want.totals, out)
		}
		wantParts(t, out, want.shown)
	}
}

func TestTheFreeLaneTakesTheSharedLabs(t *testing.T) {
	for lanes, free := range map[string]string{"good blocked": "computing", "blocked good": "labs"} {
		out, err := runTests(t, "exit 0", "trap 'cat ~/times' EXIT; TIMES=~/times", "'' "+lanes+" 'good-shared1 good-shared2'")
		if err != nil || strings.Count(out, "|good-shared") != 2 {
			t.Errorf("%s: error %v; want each shared lab once in\n%s", lanes, err, out)
		}
		wantParts(t, out, "3 passed, 0 failed", free+"|good-shared1|0|", free+"|good-shared2|0|")
	}
}

func TestWithoutALabTheRunnerSaysSoAndFailsOnlyInCI(t *testing.T) {
	for variables, wantFailure := range map[string]bool{"": false, "CI=true": true} {
		out, err := runTests(t, "echo no root; exit 1", variables, "bad1 good bad2 bad3")
		if (err != nil) != wantFailure {
			t.Errorf("with %q the error is %v", variables, err)
		}
		wantParts(t, out, "test.log.\nNOT RUN: bad1 bad2 bad3\nno root\n", "1 passed, 0 failed, 1 skipped")
	}
}

func TestAQuickRunNeedsNoIPVSAndSaysWhatItLeftOut(t *testing.T) {
	out, err := runTests(t, `[ "$1" != ipvs ]`, "CI=true IPVS=no LEFT_OUT=labs", "'' good1 good2:name")
	if err != nil {
		t.Error(err)
	}
	wantParts(t, out, "Not run: labs.\nmake test-all runs them", "2 passed, 0 failed")
}

func TestOnlyTestsThatShouldHaveRunAreSkipped(t *testing.T) {
	skip := func(test, reason string) string {
		return fmt.Sprintf("=== RUN   %s\n    a_test.go:1: %s\n--- SKIP: %[1]s (0.00s)\n", test, reason)
	}
	const pass, end = "--- PASS: TestA (0.00s)\n", "ok  \ta\t1s\n"
	forKernel := skip("TestA", "run make test-kernel")
	for name, test := range map[string]struct{ log, want string }{
		"another part ran it":   {pass + end + forKernel + end, "1 passed, 0 failed, 0 skipped"},
		"two parts ran it":      {pass + end + pass + end, "1 passed, 0 failed, 0 skipped"},
		"it failed in one part": {"--- FAIL: TestA (0.00s)\nFAIL\ta\n" + pass + end, "0 passed, 1 failed, 0 skipped"},
		"it is for the soak":    {skip("TestA", "run make soak") + end, "0 passed, 0 failed, 0 skipped"},
		"it is for another lab": {skip("TestA", "run make test-lab NAME=dmz") + end, "0 passed, 0 failed, 0 skipped"},
		"its lab has skipped it": {
			skip("TestA", "run make test-lab NAME=rest") + end, "Skipped TestA: run make test-lab NAME=rest\n0 passed, 0 failed, 1 skipped",
		},
		"its part ran only a namesake": {
			pass + "ok  \tb\n" + forKernel + end, "Skipped TestA: run make test-kernel\n1 passed, 0 failed, 1 skipped",
		},
		"a subtest lacks a program": {
			skip("TestA/new", "no nft") + pass + end, "Skipped TestA/new: no nft\n1 passed, 0 failed, 1 skipped",
		},
	} {
		out, err := shell(t, "e2e/totals.sh 'test-kernel test-unit test-lab:rest' ~/log", map[string]string{"log": test.log})
		if err != nil || out != test.want+"\n" {
			t.Errorf("%s: error %v and\n%swant\n%s", name, err, out, test.want)
		}
	}
}

func TestPodmanPushesAllPlatforms(t *testing.T) {
	standIns := map[string]string{"docker": "echo buildah 1.28.2", "podman": "echo amd64", "go": "exit 0"}
	out, err := shell(t, "make image IMAGE=registry.invalid/f:1 IMAGE_ARGS='--platform linux/amd64,linux/arm64 --push'", standIns)
	if err != nil {
		t.Error(err)
	}
	wantParts(t, out, "BUILDPLATFORM=linux/amd64", "linux/arm64 --manifest registry.invalid/f:1", "podman manifest push --all")
}

func TestBaseImagesNameTheirRegistry(t *testing.T) {
	if out, _ := shell(t, "grep ^FROM Dockerfile | grep -v -e docker.io/ -e scratch", nil); out != "" {
		t.Errorf("podman does not find these images:\n%s", out)
	}
}
