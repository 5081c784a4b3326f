package tests

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

// The helpers of this file read the JSON of kubectl fairlead, so that tests assert codes and values instead of sentences.

// runPlugin runs kubectl fairlead of this build as the administrator of the cluster.
func runPlugin(ctx context.Context, t *testing.T, args ...string) (out, failed string, err error) {
	t.Helper()
	bin, err := filepath.Abs("../../bin")
	must(t, err)
	cmd := exec.CommandContext(withTimeout(ctx, t), "kubectl", append([]string{"fairlead"}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err = cmd.Run()
	t.Logf("kubectl fairlead %s: %v\n%s%s", strings.Join(args, " "), err, &stdout, &stderr)
	return stdout.String(), stderr.String(), err
}

// waitForJSON repeats a command of the plugin until its JSON passes a check. passed says that the exit status was 0.
func waitForJSON[T any](t *testing.T, command, want string, check func(result T, passed bool) bool) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		var result T
		out, _, failed := runPlugin(ctx, t, append(strings.Fields(command), "-o", "json")...)
		if err := json.Unmarshal([]byte(out), &result); err != nil {
			return errors.Join(failed, err)
		}
		if !check(result, failed == nil) {
			time.Sleep(500 * time.Millisecond) // each attempt logs the whole output
			return fmt.Errorf("kubectl fairlead %s does not show %s", command, want)
		}
		return nil
	}))
}

func containsAll(text string, values ...string) bool {
	return !slices.ContainsFunc(values, func(value string) bool { return !strings.Contains(text, value) })
}

// waitForWhy waits until each answer of kubectl fairlead why passes a check, and the exit status agrees with the answers.
func waitForWhy(t *testing.T, subject, want string, check func(explain.Answer) bool) {
	t.Helper()
	waitForJSON(t, "why "+subject, want, func(result struct{ VIPs []explain.Answer }, passed bool) bool {
		healthy := true
		for _, answer := range result.VIPs {
			if !check(answer) {
				return false
			}
			healthy = healthy && answer.Healthy
		}
		return len(result.VIPs) > 0 && passed == healthy
	})
}

// waitForPort waits until kubectl fairlead why calls the VIPs healthy, and one port of each passes a check.
func waitForPort(t *testing.T, subject, want string, check func(explain.Port) bool) {
	t.Helper()
	waitForWhy(t, subject, want, func(a explain.Answer) bool { return a.Healthy && slices.ContainsFunc(a.Ports, check) })
}

// waitUntilMasqueraded waits until kubectl fairlead why says that connections to the backends on a node are masqueraded.
func waitUntilMasqueraded(t *testing.T, addr netip.Addr, node string) {
	t.Helper()
	waitForPort(t, addr.String(), "masquerading to "+node, func(p explain.Port) bool { return slices.Contains(p.MasqueradedOn, node) })
}

// waitForWhyText waits until kubectl fairlead why succeeds and prints all parts. It is for causes that have no code.
func waitForWhyText(t *testing.T, subject string, parts ...string) {
	t.Helper()
	must(t, scenario.Until(t.Context(), func() error {
		out, _, err := runPlugin(t.Context(), t, "why", subject)
		if err == nil && !containsAllWrapped(out, parts...) {
			err = fmt.Errorf("kubectl fairlead why %s does not print all of %q", subject, parts)
		}
		return err
	}))
}

// containsAllWrapped reports whether a text has all parts, wherever its lines and sentences begin.
func containsAllWrapped(text string, parts ...string) bool {
	text = strings.ToLower(strings.Join(strings.Fields(text), " "))
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, strings.ToLower(part)) })
}

// listsExcludedNode reports whether a list has a node, with some values in its reason.
func listsExcludedNode(list []explain.Exclusion, node string, values ...string) bool {
	return slices.ContainsFunc(list, func(e explain.Exclusion) bool { return e.Node == node && containsAll(e.Reason, values...) })
}

// statusPart is what a part of kubectl fairlead status must show.
type statusPart struct {
	name string
	// numbers are all numbers in the summary, in order. Nil accepts any summary.
	numbers []int
	// code is the code of a problem, whose objects and message contain the values. Without a code, the part has no problem.
	code   string
	values []string
}

var wholeNumber = regexp.MustCompile(`\b\d+\b`)

func (want statusPart) matches(part explain.Part) bool {
	numbers := wholeNumber.FindAllString(part.Summary, -1)
	if part.Name != want.name || want.numbers != nil && fmt.Sprint(numbers) != fmt.Sprint(want.numbers) {
		return false
	}
	if want.code == "" {
		return len(part.Problems) == 0
	}
	return slices.ContainsFunc(part.Problems, func(note explain.Note) bool {
		return note.Code == want.code && containsAll(fmt.Sprint(note.Objects, note.Arguments, note.Message), want.values...)
	})
}

// The verdicts of kubectl fairlead status and test.
type commandVerdict string

const (
	passes     commandVerdict = "passes"
	fails      commandVerdict = "fails"
	anyVerdict commandVerdict = "passes or fails"
	// passesFully is for a test without a warning or an untried step.
	passesFully commandVerdict = "passes with all steps ok"
)

func (v commandVerdict) allows(passed bool) bool { return v == anyVerdict || passed == (v != fails) }

// waitForStatus waits until kubectl fairlead status has a verdict and some parts.
func waitForStatus(t *testing.T, want commandVerdict, parts ...statusPart) {
	t.Helper()
	waitForJSON(t, "status", fmt.Sprintf("that it %s, with %+v", want, parts), func(status explain.Status, passed bool) bool {
		isMissing := func(part statusPart) bool { return !slices.ContainsFunc(status.Parts, part.matches) }
		return want.allows(passed) && !slices.ContainsFunc(parts, isMissing)
	})
}

// testStep is a step that kubectl fairlead test must report.
type testStep struct {
	name   string
	state  connectivity.State
	code   string
	values []string // in any of its fields
}

func okStep(name string, values ...string) testStep {
	return testStep{name, connectivity.OK, "", values}
}

func brokenStep(name, code string, values ...string) testStep {
	return testStep{name, connectivity.Broken, code, values}
}

// matches accepts any code if the wanted step has none.
func (want testStep) matches(step connectivity.Step) bool {
	text := strings.Join([]string{step.Seen, step.Cause, step.Remedy, step.Backend, step.Pod}, " ")
	return step.Name == want.name && step.State == want.state && (want.code == "" || step.Code == want.code) &&
		containsAll(text, want.values...)
}

// waitForTest waits until kubectl fairlead test has a verdict and some steps.
func waitForTest(t *testing.T, arguments string, want commandVerdict, steps ...testStep) {
	t.Helper()
	waitForJSON(t, "test "+arguments, fmt.Sprintf("that it %s, with %+v", want, steps), func(result connectivity.Result, passed bool) bool {
		var all []connectivity.Step
		for _, path := range result.Paths {
			all = append(all, path.Steps...)
		}
		if want == passesFully && slices.ContainsFunc(all, func(step connectivity.Step) bool { return step.State != connectivity.OK }) {
			return false
		}
		isMissing := func(step testStep) bool { return !slices.ContainsFunc(all, step.matches) }
		return want.allows(passed) && !slices.ContainsFunc(steps, isMissing)
	})
}
