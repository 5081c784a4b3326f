package tests

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// labAddresses puts addresses of the lab in the place of those for documentation (RFC 5737). The first is the
// reader's workstation, which is the host of the tests.
var labAddresses = strings.NewReplacer("192.0.2.200", "172.30.0.1", "192.0.2.", "10.87.200.")

var (
	headingOrBlock = regexp.MustCompile("(?ms)^## ([^\n]*)$|^```([^\n]*)\n(.*?)^```$")
	nodeOrAge      = regexp.MustCompile(`\bn\d\b|\b(\d+[ms])+$`)
)

// pageStep is a block that a page marks with "sh lab" or "yaml lab".
type pageStep struct {
	heading  string
	commands string
	// expectedOutput is the output on the page, from a following block that is marked "text lab".
	expectedOutput string
}

func readPage(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", page))
	must(t, err)
	return labAddresses.Replace(string(text))
}

// stepsOfPage returns the steps in the order of a reader.
func stepsOfPage(t *testing.T, page string) (steps []pageStep) {
	t.Helper()
	var heading string
	for _, match := range headingOrBlock.FindAllStringSubmatch(readPage(t, page), -1) {
		switch mark, block := match[2], match[3]; {
		case match[1] != "":
			heading = match[1]
		case mark == "sh lab":
			steps = append(steps, pageStep{heading: heading, commands: block})
		case mark == "yaml lab":
			steps = append(steps, pageStep{heading: heading, commands: withInput("kubectl apply -f -", block)})
		case mark == "text lab" && len(steps) == 0:
			t.Fatalf("%s shows an output before its first command", page)
		case mark == "text lab":
			steps[len(steps)-1].expectedOutput = block
		}
	}
	return steps
}

func (p pageStep) isCheck() bool {
	return p.expectedOutput != "" || strings.HasPrefix(p.heading, "Check")
}

// run runs the step, and returns its output. A change must work at once. A check is repeated until it passes.
func (p pageStep) run(ctx context.Context, t *testing.T) (out string) {
	t.Helper()
	ctx = withTimeout(ctx, t)
	try := func() (err error) {
		if out, err = outputOfCommands(ctx, p.commands); err != nil {
			return err
		}
		return checkOutputMatches(out, p.expectedOutput)
	}
	if p.isCheck() {
		must(t, scenario.Until(ctx, try))
	} else {
		must(t, try())
	}
	t.Logf("%s:\n%s", p.heading, out)
	return out
}

// checkOutputMatches returns an error unless an output has the shown lines, in their order. "…" stands for any text.
// The widths of columns, the names of nodes and an age in the last column may differ.
func checkOutputMatches(out, shown string) error {
	var rest string
	for line := range strings.Lines(out) {
		rest += comparableLine(line) + "\n"
	}
	for line := range strings.Lines(shown) {
		want := comparableLine(line)
		if want == "" || want == "…" {
			continue
		}
		pattern := "(?m)^" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*") + "\n"
		found := regexp.MustCompile(pattern).FindStringIndex(rest)
		if found == nil {
			return fmt.Errorf("the page shows %q, but the output is:\n%s", line, out)
		}
		rest = rest[found[1]:]
	}
	return nil
}

func comparableLine(line string) string {
	return nodeOrAge.ReplaceAllString(strings.Join(strings.Fields(line), " "), "*")
}

func TestShownOutputIsCompared(t *testing.T) {
	const out = "NAME  NODE  BACKENDS  AGE\nweb   n3    1/1       2m5s\n"
	for shown, want := range map[string]bool{
		"web n1 1/1 6s":    true,
		"NAME …\n…\nweb …": true,
		"web n1 0/1 6s":    false,
		"web n1":           false,
		"web …\nNAME …":    false,
		"web …\nweb …":     false,
	} {
		if err := checkOutputMatches(out, shown); (err == nil) != want {
			t.Errorf("%q: got %v, want a match: %t", shown, err, want)
		}
	}
}
