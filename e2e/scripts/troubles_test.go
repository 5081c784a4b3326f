package scripts

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"golang.org/x/tools/txtar"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

const troublesFile = "common-troubles.md"

const troublesIntroduction = `# Common troubles, as a user sees them

Each section is the output of one simulated cluster with the nodes n1, n2 and n3. It shows each new log line once.
To change the file, run ` + "`go test ./e2e/scripts -run CommonTroubles -update`" + `, and then read it without the code.
`

// shippedVerbosity is the speaker's --v in the manifests.
const shippedVerbosity = 2

// reportTime lets all components report a trouble, or its end.
const reportTime = 25 * time.Second

func TestCommonTroubles(t *testing.T) {
	useOneThread(t)
	archive := must(txtar.ParseFile("testdata/troubles.txt"))
	page, number, played := troublesIntroduction, 0, 0
	for _, section := range archive.Files {
		if strings.HasSuffix(section.Name, ".yaml") {
			continue
		}
		number++
		t.Run(fmt.Sprint(number), func(t *testing.T) {
			played++
			logs.Reset()
			synctest.Test(t, func(t *testing.T) {
				page += fmt.Sprintf("\n## %d. %s\n\n```\n%s```\n", number, section.Name, playTrouble(t, archive, section))
			})
		})
	}
	switch {
	case played < number: // -run has chosen some
		t.Log(page)
	case *update:
		mustSucceed(os.WriteFile(troublesFile, []byte(page), 0o644))
	default:
		if diff := gocmp.Diff(strings.Split(string(must(os.ReadFile(troublesFile))), "\n"), strings.Split(page, "\n")); diff != "" {
			t.Errorf("%s is out of date: run the test with -update, and read the result (-want +got):\n%s", troublesFile, diff)
		}
	}
}

// troubleRun is one run of a script of troubles.txt.
type troubleRun struct {
	*scriptRun
	service   string
	text      string
	logOffset int // the logs before the trouble
	// working has the addresses that answer during the trouble. The advice must not take them down.
	working []string
}

// playTrouble returns what a user sees of a trouble, and checks that the rest of its script cures it.
func playTrouble(t *testing.T, archive *txtar.Archive, section txtar.File) string {
	tr := &troubleRun{scriptRun: &scriptRun{world: newWorld(t.Context()), archive: archive, sectionsCompared: map[string]int{}}}
	defer tr.killAll()
	tr.verbosity = shippedVerbosity
	mustSucceed(tr.addNodes([]string{"n1", "n2", "n3"}))
	mustSucceed(tr.createOrMerge([]byte(speakerDaemonSet)))
	tr.logOffset = len(readLogs())
	commands := tr.commands()
	commands["look"] = silentCommand("SERVICE CODE", tr.captureOutputs)
	_, err := executeScript(t, commands, section.Name, section.Data)
	err = errors.Join(err, tr.checkFixed())
	if err != nil {
		t.Errorf("%s: %v", section.Name, err)
	}
	return tr.text
}

const speakerDaemonSet = `{apiVersion: apps/v1, kind: DaemonSet,
  metadata: {name: fairlead-speaker, namespace: fairlead-system, labels: {app.kubernetes.io/name: fairlead}}}`

// wait lets time pass in longer steps than pass, because no client watches for gaps.
func (tr *troubleRun) wait() {
	for end := time.Now().Add(reportTime); time.Now().Before(end); {
		tr.advanceOneStep(100 * time.Millisecond)
	}
}

func (tr *troubleRun) captureOutputs(args []string) error {
	tr.service = args[0]
	tr.wait()
	written := len(tr.store.changesSince(0))
	tr.wait()
	var errs []error
	for _, c := range tr.store.changesSince(written) {
		if c.resource != "leases" {
			errs = append(errs, fmt.Errorf("%s %s is written although nothing changes", c.resource, c.name))
		}
	}
	errs = append(errs, tr.checkAgreement())
	tr.working = tr.answeringAddresses()
	screens := tr.outputs()
	for _, s := range screens {
		tr.text += s.String()
		errs = append(errs, s.checkWording())
	}
	tr.text = strings.TrimPrefix(tr.text, "\n")
	showsReason := func(s commandOutput) bool {
		return strings.HasPrefix(s.command, "kubectl get") && strings.Contains(s.String(), args[1])
	}
	if !slices.ContainsFunc(screens, showsReason) {
		errs = append(errs, fmt.Errorf("kubectl get does not show the reason %s", args[1]))
	}
	if tr.statusProblems() == nil {
		errs = append(errs, errors.New("status reports no trouble"))
	}
	return errors.Join(errs...)
}

// answeringAddresses returns the addresses of all Services that answer on port 80.
func (tr *troubleRun) answeringAddresses() (addresses []string) {
	for _, service := range listObjects[corev1.Service](tr.world, "services") {
		for _, ingress := range service.Status.LoadBalancer.Ingress {
			if tr.expectAnswer([]string{net.JoinHostPort(ingress.IP, "80")}) == nil {
				addresses = append(addresses, ingress.IP)
			}
		}
	}
	return addresses
}

// checkAgreement returns an error if why and the Service's condition Reachable differ. They may if no router has the route,
// because only why reads the errors of the sessions.
func (tr *troubleRun) checkAgreement() error {
	service := convert[corev1.Service](must(tr.store.get(keyOf("service", tr.service))))
	condition := meta.FindStatusCondition(service.Status.Conditions, viprequest.ConditionReachable)
	if condition == nil || condition.Reason == v1alpha1.VIPReasonNoRoute {
		return nil
	}
	for _, answer := range must(tr.reader().Why(tr.ctx, tr.service)) {
		if !answer.Healthy && !strings.Contains(condition.Message, answer.Summary) {
			return fmt.Errorf("why says %q, and the condition %q", answer.Summary, condition.Message)
		}
	}
	return nil
}

// statusProblems returns the problems and notes of status.
func (tr *troubleRun) statusProblems() (err error) {
	for _, part := range tr.status().Parts {
		for _, note := range append(part.Problems, part.Notes...) {
			err = errors.Join(err, fmt.Errorf("status reports %s", note))
		}
	}
	return err
}

// checkFixed returns an error unless status has nothing to report, a client gets an answer, and no working address is lost.
func (tr *troubleRun) checkFixed() error {
	if tr.service == "" {
		return errors.New("the script has not reached the command look")
	}
	tr.wait()
	service := convert[corev1.Service](must(tr.store.get(keyOf("service", tr.service))))
	err := errors.New("the Service has no address")
	if ingress := service.Status.LoadBalancer.Ingress; len(ingress) > 0 {
		err = tr.expectAnswer([]string{ingress[0].IP + ":80"})
	}
	answering := tr.answeringAddresses()
	for _, address := range tr.working {
		if !slices.Contains(answering, address) {
			err = errors.Join(err, fmt.Errorf("the working address %s is lost", address))
		}
	}
	for _, pool := range listObjects[v1alpha1.VIPPool](tr.world, "vippools") {
		if meta.FindStatusCondition(pool.Status.Conditions, v1alpha1.PoolAnnounceable) != nil {
			err = errors.Join(err, fmt.Errorf("pool %s still has the condition Announceable", pool.Name))
		}
	}
	err = errors.Join(err, tr.statusProblems())
	if err != nil {
		return fmt.Errorf("after the first advice: %w", err)
	}
	return nil
}
