package tests

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

const (
	quickStart = "docs/start/quickstart.md"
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
				waitForWhy(withTimeout(ctx, t), t, "default/web", addr.String()+" is announced")
			}
		})
	}
}

// TestExamplesOfTheTasksWork applies the blocks marked "yaml lab" after the quick start. Then the
// page's own check must pass, and a client must get an answer.
func TestExamplesOfTheTasksWork(t *testing.T) {
	s, ctx := connect(t)
	addPodOfQuickStart(ctx, t, s)
	otherAddress := map[string]string{"addresses.md": "10.87.200.20", "configmaps.md": "10.87.200.60"}
	for _, page := range taskPages(t) {
		objects := strings.Join(blocksOf(t, page, "yaml lab"), "---\n")
		if objects == "" {
			continue
		}
		t.Run(filepath.Base(page), func(t *testing.T) {
			ctx := withTimeout(ctx, t)
			addr := netip.MustParseAddr(cmp.Or(otherAddress[filepath.Base(page)], firstAddress))
			t.Cleanup(func() { undoQuickStart(t, s, netip.MustParseAddr(firstAddress), addr) })
			runCommands(ctx, t, markedCommands(t, quickStart)+withInput("kubectl apply -f -", objects))
			check := markedCommands(t, page)
			must(t, scenario.Until(ctx, func() error { return tryCommands(ctx, t, check) }))
			s.WaitForAnswer(t, "client", addr, 80)
		})
	}
}

// TestExamplesOfTheTasksAreValid lets the API server, or fairlead-lb, check every block of YAML.
func TestExamplesOfTheTasksAreValid(t *testing.T) {
	_, ctx := connect(t)
	for _, page := range taskPages(t) {
		for _, block := range blocksOf(t, page, "yaml(?: lab)?") {
			command := "kubectl apply --dry-run=server --validate=strict -f -"
			if strings.HasPrefix(block, "# /etc/fairlead/lb.yaml") {
				command = "fairlead-lb check --file-only /dev/stdin"
			}
			if err := tryCommands(withTimeout(ctx, t), t, withInput(command, block)); err != nil {
				t.Errorf("%s: %v", page, err)
			}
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
	must(t, s.Gone(ctx, addresses...))
	runCommands(ctx, t, "kubectl delete vippool lan")
}

func taskPages(t *testing.T) (pages []string) {
	t.Helper()
	files, err := os.ReadDir("../../docs/tasks")
	must(t, err)
	for _, file := range files {
		pages = append(pages, "docs/tasks/"+file.Name())
	}
	return pages
}

// blocksOf returns the blocks of code whose first line matches mark. They get the LAN of the lab in the
// place of the addresses for documentation (RFC 5737).
func blocksOf(t *testing.T, page, mark string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", page))
	must(t, err)
	for _, match := range regexp.MustCompile("(?ms)^```"+mark+"\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, strings.ReplaceAll(match[1], "192.0.2.", "10.87.200."))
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

// tryCommands runs commands with the programs of this build, up to the first that fails.
func tryCommands(ctx context.Context, t *testing.T, commands string) error {
	t.Helper()
	bin, err := filepath.Abs("../../bin")
	must(t, err)
	cmd := exec.CommandContext(ctx, "bash", "-euxo", "pipefail", "-c", commands)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w:\n%s", err, out)
	}
	t.Logf("%s", out)
	return nil
}
