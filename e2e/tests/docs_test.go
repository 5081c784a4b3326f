package tests

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

const (
	quickStart = "docs/start/install.md"
	// firstAddress is the address that the Service of the quick start gets in the lab.
	firstAddress = "10.87.200.10"
)

// TestCommandsOfTheDocumentation runs the commands that pages mark with "sh lab", in the order of a reader.
func TestCommandsOfTheDocumentation(t *testing.T) {
	s, ctx := connect(t)
	addPodOfQuickStart(ctx, t, s)
	for _, pages := range [][]string{{"README.md", "docs/troubleshooting.md"}, {quickStart}} {
		t.Run(pages[0], func(t *testing.T) {
			addr := netip.MustParseAddr(firstAddress)
			t.Cleanup(func() { undoQuickStart(t, s, addr) })
			for _, page := range pages {
				runCommands(withTimeout(ctx, t), t, markedCommands(t, page))
				s.WaitForAnswer(t, "client", addr, 80)
				waitForWhy(t, "default/web", "a holder of "+addr.String(), func(a explain.Answer) bool {
					return a.Healthy && a.Address == addr.String() && a.Node != ""
				})
			}
		})
	}
}

// TestExamplesOfTheTasksWork follows the quick start, and then one task after the other in the same cluster.
// A client must get an answer after each check, and at the end of each page.
func TestExamplesOfTheTasksWork(t *testing.T) {
	s, ctx := connect(t)
	addPodOfQuickStart(ctx, t, s)
	addr := netip.MustParseAddr(firstAddress)
	requested, mapped := netip.MustParseAddr("10.87.200.20"), netip.MustParseAddr("10.87.200.60")
	t.Cleanup(func() { undoQuickStart(t, s, netip.MustParseAddr(firstAddress), requested, mapped) })
	for _, page := range append([]string{quickStart}, taskPages(t)...) {
		steps := stepsOfPage(t, page)
		if !slices.ContainsFunc(steps, func(step pageStep) bool { return !step.isCheck() }) {
			continue // the page does not build on the quick start
		}
		if !slices.ContainsFunc(steps, pageStep.isCheck) {
			t.Errorf("%s does not check its result", page)
		}
		if page == "docs/tasks/addresses.md" {
			addr = requested
		}
		passed := t.Run(filepath.Base(page), func(t *testing.T) {
			for i, step := range steps {
				step.run(ctx, t)
				if step.isCheck() || i == len(steps)-1 {
					s.WaitForAnswer(t, "client", addr, 80)
				}
				if step.isCheck() && page == "docs/tasks/configmaps.md" {
					s.WaitForAnswer(t, "client", mapped, 80)
				}
			}
		})
		if !passed {
			return
		}
	}
	pageStep{
		heading:        "no task has undone an earlier one",
		commands:       "kubectl get vippool lan -o jsonpath='{.spec.exclude[0]} {.spec.forwarding} {.spec.healthCheck.type}'",
		expectedOutput: "10.87.200.110 Transparent HTTP",
	}.run(ctx, t)
}

// TestExamplesOfTheTasksAreValid lets the API server, or fairlead-lb, check every block of YAML. Of the recipes
// it checks the parts that are for Fairlead.
func TestExamplesOfTheTasksAreValid(t *testing.T) {
	_, ctx := connect(t)
	const lbFile, recipes = "# /etc/fairlead/lb.yaml", "docs/start/recipes.md"
	check := func(page, block string) {
		command := "kubectl apply --dry-run=server --validate=strict -f -"
		if strings.HasPrefix(block, lbFile) {
			command = "fairlead-lb check --file-only /dev/stdin"
		}
		if err := tryCommands(withTimeout(ctx, t), t, withInput(command, block)); err != nil {
			t.Errorf("%s: %v", page, err)
		}
	}
	for _, page := range taskPages(t) {
		for _, block := range blocksOf(t, page, "yaml(?: lab)?") {
			check(page, block)
		}
	}
	for object := range strings.SplitSeq(strings.Join(blocksOf(t, recipes, "yaml"), "---\n"), "---\n") {
		if strings.HasPrefix(object, lbFile) || strings.HasPrefix(object, "apiVersion: fairlead.dev/") {
			check(recipes, object)
		}
	}
}

// addPodOfQuickStart replaces the pod of the Deployment, because the lab has no kubelet.
func addPodOfQuickStart(ctx context.Context, t *testing.T, s *scenario.Scenario) {
	t.Helper()
	nodes, err := s.Nodes(ctx)
	must(t, err)
	_, err = s.AddPod(ctx, cluster.Pod{
		Name: "web-1", Namespace: scenario.Namespace, Node: nodes[0],
		Labels: map[string]string{"app": "web"}, Listen: []string{"http:80"},
	})
	must(t, err)
	t.Cleanup(func() { must(t, s.DeletePod(withTimeout(context.Background(), t), "web-1")) })
}

func undoQuickStart(t *testing.T, s *scenario.Scenario, addresses ...netip.Addr) {
	t.Helper()
	ctx := withTimeout(context.Background(), t)
	runCommands(ctx, t, `kubectl patch vippool lan --type=merge -p '{"spec":{"reuseDelaySeconds":0}}'
		kubectl -n fairlead-system delete configmap fairlead-vips --ignore-not-found
		kubectl delete service,deployment web`)
	must(t, s.WaitUntilRemoved(ctx, addresses...))
	runCommands(ctx, t, "kubectl delete vippool lan")
}

// taskPages returns the tasks in the order of the site's navigation.
func taskPages(t *testing.T) (pages []string) {
	t.Helper()
	files, err := os.ReadDir("../../docs/tasks")
	must(t, err)
	for _, file := range files {
		pages = append(pages, "docs/tasks/"+file.Name())
	}
	nav := readPage(t, "mkdocs.yml")
	place := func(page string) int { return strings.Index(nav, strings.TrimPrefix(page, "docs/")) }
	slices.SortFunc(pages, func(a, b string) int { return place(a) - place(b) })
	return pages
}

// blocksOf returns the blocks of code whose first line matches mark, with the addresses of the lab.
func blocksOf(t *testing.T, page, mark string) (blocks []string) {
	t.Helper()
	for _, match := range regexp.MustCompile("(?ms)^```"+mark+"\n(.*?)^```$").FindAllStringSubmatch(readPage(t, page), -1) {
		blocks = append(blocks, match[1])
	}
	return blocks
}

func markedCommands(t *testing.T, page string) string {
	t.Helper()
	commands := strings.Join(blocksOf(t, page, "sh lab"), "")
	if commands == "" {
		t.Fatalf("%s has no commands marked with sh lab", page)
	}
	return commands
}

func withInput(command, input string) string { return command + " <<'END'\n" + input + "END\n" }

// runCommands ends the test at the first command that fails.
func runCommands(ctx context.Context, t *testing.T, commands string) {
	t.Helper()
	must(t, tryCommands(ctx, t, commands))
}

// tryCommands is like outputOfCommands, and logs the output.
func tryCommands(ctx context.Context, t *testing.T, commands string) error {
	t.Helper()
	out, err := outputOfCommands(withTimeout(ctx, t), commands)
	if err == nil {
		t.Log(out)
	}
	return err
}

// outputOfCommands runs commands with the programs of this build, up to the first that fails.
func outputOfCommands(ctx context.Context, commands string) (string, error) {
	bin, err := filepath.Abs("../../bin")
	if err != nil {
		return "", err
	}
	var trace strings.Builder
	cmd := exec.CommandContext(ctx, "bash", "-euxo", "pipefail", "-c", commands)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	cmd.Stderr = &trace
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w:\n%s%s", err, &trace, out)
	}
	return string(out), nil
}
