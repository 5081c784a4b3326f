package tests

import (
	"bytes"
	"context"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// labBlock matches a block of commands that a page marks with "sh lab".
var labBlock = regexp.MustCompile("(?ms)^```sh lab\n(.*?)^```$")

// TestCommandsOfTheDocumentation runs the marked commands of pages in the order of a reader. The
// lab has no kubelet, so a pod of the lab replaces the pod of the Deployment.
func TestCommandsOfTheDocumentation(t *testing.T) {
	s, ctx := connect(t)
	for _, pages := range [][]string{
		{"README.md", "docs/troubleshooting.md"}, {"docs/install.md"},
	} {
		t.Run(pages[0], func(t *testing.T) {
			nodes, err := s.Nodes(ctx)
			must(t, err)
			_, err = s.AddPod(ctx, cluster.Pod{
				Name: "web-1", Namespace: scenario.Namespace, Node: nodes[0],
				Labels: map[string]string{"app": "web"}, Listen: []string{"http:80"},
			})
			must(t, err)
			addr := netip.MustParseAddr("10.87.200.10")
			t.Cleanup(func() {
				ctx := withTimeout(context.Background(), t)
				runCommands(ctx, t, `kubectl patch vippool lan --type=merge \
					-p '{"spec":{"reuseDelaySeconds":0}}'
					kubectl delete service,deployment web`)
				must(t, s.DeletePod(ctx, "web-1"))
				must(t, s.Gone(ctx, addr))
				runCommands(ctx, t, "kubectl delete vippool lan")
			})
			for _, page := range pages {
				text, err := os.ReadFile(filepath.Join("../..", page))
				must(t, err)
				blocks := labBlock.FindAllSubmatch(text, -1)
				if len(blocks) == 0 {
					t.Errorf("%s has no commands marked with sh lab", page)
				}
				for _, block := range blocks {
					// Use the LAN of the lab instead of the addresses for documentation (RFC
					// 5737).
					commands := bytes.ReplaceAll(block[1], []byte("192.0.2."),
						[]byte("10.87.200."))
					runCommands(withTimeout(ctx, t), t, string(commands))
				}
				s.WaitForAnswer(t, "client", addr, 80)
				waitForWhy(withTimeout(ctx, t), t, "default/web", addr.String()+" is announced")
			}
		})
	}
}

// runCommands runs commands with the plugin of this build. The test ends at the first command that
// fails.
func runCommands(ctx context.Context, t *testing.T, commands string) {
	t.Helper()
	bin, err := filepath.Abs("../../bin")
	must(t, err)
	cmd := exec.CommandContext(ctx, "bash", "-euxo", "pipefail", "-c", commands)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}
