package tests

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

// rebootedNode is the node in the commands of the manual.
const rebootedNode = "n1"

var (
	blockInList = regexp.MustCompile("(?ms)^    ```sh\n(.*?)^    ```$")
	minutes     = regexp.MustCompile(`\b\d+m\b`)
)

// rebootSteps has the commands of the numbered steps of "Reboot a node".
type rebootSteps struct{ drain, wait, reboot, restore, check string }

func readRebootSteps(t *testing.T) rebootSteps {
	t.Helper()
	_, section, _ := strings.Cut(readPage(t, "docs/operate/maintenance.md"), "\n## Reboot a node\n")
	section, _, _ = strings.Cut(section, "\n#")

	// Each step gets its own shell, so it needs the variable of the first. The test reboots the node in the place of ssh.
	const setNode = "export NODE=" + rebootedNode + "\n"
	const prelude = setNode + "ssh() { echo ssh \"$@\"; }\n"
	var steps []string
	for _, block := range blockInList.FindAllStringSubmatch(section, -1) {
		if strings.Count(block[1], "until ") > strings.Count(block[1], "timeout ") {
			t.Errorf("a loop has no timeout:\n%s", block[1])
		}
		// A loop must end before the test gives up, or it would run beside the next tests.
		steps = append(steps, prelude+minutes.ReplaceAllString(block[1], "2m"))
	}

	if len(steps) != 5 || !strings.Contains(section, setNode) {
		t.Fatalf("want five steps for node %s, but the section has these:\n%s", rebootedNode, strings.Join(steps, "\n"))
	}
	return rebootSteps{drain: steps[0], wait: steps[1], reboot: steps[2], restore: steps[3], check: steps[4]}
}

// TestRebootStepsAreReadable needs no lab, so an edit of the page that breaks the next test fails early.
func TestRebootStepsAreReadable(t *testing.T) { readRebootSteps(t) }

// TestRebootANode follows "Reboot a node" with a node that holds Layer 2 VIPs and announces BGP VIPs, both with their default
// forwarding mode. No new request may fail, and no open connection may break.
func TestRebootANode(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	r := &rebootSite{Scenario: s, t: t, steps: readRebootSteps(t)}

	// The VIPs begin on the node, so that no handover from another node is running.
	pool := s.TemporaryPool(t, scenario.OnNodes(rebootedNode))
	s.CreateBGPPoolAndPeer(t, nil)
	r.router = s.StartRouterForTest(t, "router", routerConfig(t))
	r.held, r.routed = r.addService("reboot-held", pool), r.addService("reboot-routed", "edge")
	for _, addr := range slices.Concat(r.held, r.routed) {
		s.WaitForAnswer(t, "far", addr, 80)
	}
	must(t, s.ChangePool(ctx, pool, scenario.OnNodes(rebootedNode, "n2")))

	t.Cleanup(func() {
		ctx := withTimeout(context.Background(), t)
		must(t, errors.Join(s.Fault(ctx, cluster.Heal, rebootedNode), s.SetMaintenance(ctx, rebootedNode, false), s.Cordon(ctx, rebootedNode, false)))
	})
	retryOnStall(t, r.followSteps)
}

// rebootSite has two Services whose pods are on n3.
type rebootSite struct {
	*scenario.Scenario
	t            *testing.T
	steps        rebootSteps
	router       *scenario.Router
	held, routed []netip.Addr
}

// addService creates a Service that has HTTP on port 80, and answers lines on port 9000.
func (r *rebootSite) addService(name, pool string) []netip.Addr {
	_, err := r.AddPod(r.t.Context(), cluster.Pod{
		Name: name + "-1", Namespace: scenario.Namespace, Node: "n3",
		Labels: map[string]string{"app": name}, Listen: []string{"http:8080", "tcp:9001"},
	})
	must(r.t, err)
	return exposePods(r.t, r.Scenario, scenario.Service(name, func(service *corev1.Service) {
		service.Annotations = map[string]string{viprequest.AnnotationPool: pool}
		service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{Name: "lines", Port: 9000, TargetPort: intstr.FromInt32(9001)})
	}), familyCount(r.t, r.Scenario), 1)
}

// followSteps returns what the clients have noticed. A step that fails ends the test.
func (r *rebootSite) followSteps() (noticed error) {
	t, ctx := r.t, r.t.Context()
	for _, addr := range r.held {
		moveTo(t, r.Scenario, addr, rebootedNode)
	}
	r.awaitRoutes(3)
	for _, node := range []string{rebootedNode, "n2"} {
		awaitTunnels(t, r.Scenario, node, 1, r.routed...)
	}

	held, routed := r.openConnections(r.held, 2), r.openConnections(r.routed, 5)
	options := cluster.ProbeOptions{Every: 100 * time.Millisecond, Timeout: 10 * time.Second}
	probe, err := r.Probe(ctx, "far", options, scenario.URLs(slices.Concat(r.held, r.routed))...)
	must(t, err)

	r.drain()
	waiting := startStep(t, r.steps.wait)
	waiting.awaitOutput("false")
	noticed = errors.Join(checkAnswers("after the drain", slices.Concat(held, routed)), waiting.checkRunning())
	closeConnections(held)
	waiting.awaitSuccess()

	r.reboot()
	runCommands(ctx, t, r.steps.restore)
	runCommands(ctx, t, r.steps.check)
	r.awaitRoutes(3)
	noticed = errors.Join(noticed, checkAnswers("after the reboot", routed))
	closeConnections(routed)

	summaries, err := probe.Stop()
	must(t, err)
	for _, seen := range summaries {
		t.Logf("%s: %d of %d requests failed", seen.URL, seen.Failed, seen.Sent)
		noticed = errors.Join(noticed, checkProbe(seen))
	}
	return noticed
}

// drain runs the first step, and waits until the node only finishes connections. The evicted pod has no Service, so the
// Layer 2 VIPs move only because of the label.
func (r *rebootSite) drain() {
	t, ctx := r.t, withTimeout(r.t.Context(), r.t)
	const name = "reboot-evicted"
	_, err := r.AddPod(ctx, cluster.Pod{Name: name, Namespace: scenario.Namespace, Node: rebootedNode, Listen: []string{"http:8080"}})
	must(t, err)
	defer func() { must(t, r.DeletePod(withTimeout(context.Background(), t), name)) }()

	// kubectl drain refuses a pod without a controller, and the garbage collector deletes one whose controller does not exist.
	node, err := r.Core.CoreV1().Nodes().Get(ctx, rebootedNode, metav1.GetOptions{})
	must(t, err)
	const owner = `{"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": %q, "uid": %q, "controller": true}]}}`
	pods := r.Core.CoreV1().Pods(scenario.Namespace)
	_, err = pods.Patch(ctx, name, types.MergePatchType, fmt.Appendf(nil, owner, node.Name, node.UID), metav1.PatchOptions{})
	must(t, err)

	runCommands(ctx, t, r.steps.drain)
	if _, err := pods.Get(ctx, name, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Fatalf("the drain has not evicted pod %s: %v", name, err)
	}

	r.awaitRoutes(2)
	waitForJSON(t, "status", "that the node only finishes connections", func(status explain.Status, _ bool) bool {
		return slices.ContainsFunc(status.Reboots, func(node explain.Reboot) bool {
			return node.Node == rebootedNode && node.HeldVIPs+node.RoutedVIPs == 0 && node.FinishingVIPs >= len(r.held)
		})
	})
}

// reboot runs the third step, and does the work of the machine and its kubelet.
func (r *rebootSite) reboot() {
	t, ctx := r.t, withTimeout(r.t.Context(), r.t)
	rebooting := startStep(t, r.steps.reboot)
	rebooting.awaitOutput("ssh " + rebootedNode + " sudo systemctl reboot\nfalse")

	must(t, r.Fault(ctx, cluster.ShutDownSpeaker, rebootedNode))
	must(t, r.Fault(ctx, cluster.PowerOff, rebootedNode))
	must(t, rebooting.checkRunning())

	_, err := r.Core.CoreV1().Nodes().PatchStatus(ctx, rebootedNode, fmt.Appendf(nil, `{"status": {"nodeInfo": {"bootID": %q}}}`, rand.Text()))
	must(t, err)
	must(t, r.Fault(ctx, cluster.PowerOn, rebootedNode))
	rebooting.awaitSuccess()
}

func (r *rebootSite) awaitRoutes(nodes int) {
	must(r.t, r.router.WaitForHops(withTimeout(r.t.Context(), r.t), nodes, r.routed...))
}

func (r *rebootSite) openConnections(addresses []netip.Addr, each int) (open []*connection) {
	for _, addr := range addresses {
		for range each {
			c, _ := openConnection(r.t, r.Scenario, "far", addr, 9000)
			open = append(open, c)
		}
	}
	return open
}

func checkAnswers(when string, open []*connection) (broken error) {
	for _, c := range open {
		if _, err := c.request(); err != nil {
			broken = errors.Join(broken, fmt.Errorf("%s: %w", when, err))
		}
	}
	return broken
}

func closeConnections(open []*connection) {
	for _, c := range open {
		c.close()
	}
}

// runningStep is a step of a page that waits for something that the test does.
type runningStep struct {
	t          *testing.T
	outputFile string
	ended      chan struct{}
	err        error // valid once ended is closed
}

func startStep(t *testing.T, commands string) *runningStep {
	step := &runningStep{t: t, outputFile: filepath.Join(t.TempDir(), "output"), ended: make(chan struct{})}
	ctx := withTimeout(t.Context(), t)
	go func() {
		defer close(step.ended)
		_, step.err = outputOfCommands(ctx, fmt.Sprintf("exec >%q\n%s", step.outputFile, commands))
	}()
	return step
}

// output is empty until the shell has created the file.
func (s *runningStep) output() string {
	text, _ := os.ReadFile(s.outputFile)
	return string(text)
}

func (s *runningStep) checkRunning() error {
	select {
	case <-s.ended:
		return errors.Join(fmt.Errorf("the step has ended too early, with the output %q", s.output()), s.err)
	default:
		return nil
	}
}

// awaitOutput waits until the step has printed a text, or has ended.
func (s *runningStep) awaitOutput(text string) {
	s.t.Helper()
	must(s.t, scenario.Until(withTimeout(s.t.Context(), s.t), func() error {
		if out := s.output(); s.checkRunning() == nil && !strings.Contains(out, text) {
			return fmt.Errorf("the step has printed %q, want %q", out, text)
		}
		return nil
	}))
}

func (s *runningStep) awaitSuccess() {
	s.t.Helper()
	<-s.ended
	must(s.t, s.err)
	if out := s.output(); !strings.HasSuffix(out, "true\n") {
		s.t.Fatalf("the step has printed %q, want true in the last line", out)
	}
}
