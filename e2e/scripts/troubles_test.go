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
		check(os.WriteFile(troublesFile, []byte(page), 0o644))
	default:
		if diff := gocmp.Diff(strings.Split(string(must(os.ReadFile(troublesFile))), "\n"), strings.Split(page, "\n")); diff != "" {
			t.Errorf("%s is out of date: run the test with -update, and read the result (-want +got):\n%s", troublesFile, diff)
		}
	}
}

// trouble is one run of a script of troubles.txt.
type trouble struct {
	*play
	service string
	text    string
	logRead int // the logs before the trouble
	// working has the addresses that answer during the trouble. The advice must not take them down.
	working []string
}

// playTrouble returns what a user sees of a trouble, and checks that the rest of its script cures it.
func playTrouble(t *testing.T, archive *txtar.Archive, section txtar.File) string {
	tr := &trouble{play: &play{world: newWorld(t.Context()), archive: archive, shown: map[string]int{}}}
	defer tr.end()
	tr.verbosity = shippedVerbosity
	check(tr.addNodes([]string{"n1", "n2", "n3"}))
	check(tr.put([]byte(speakerDaemonSet)))
	tr.logRead = len(readLogs())
	commands := tr.commands()
	commands["look"] = silently("SERVICE CODE", tr.look)
	_, err := execute(t, commands, section.Name, section.Data)
	err = errors.Join(err, tr.checkCure())
	if err != nil {
		t.Errorf("%s: %v", section.Name, err)
	}
	return tr.text
}

const speakerDaemonSet = `{apiVersion: apps/v1, kind: DaemonSet,
  metadata: {name: fairlead-speaker, namespace: fairlead-system, labels: {app.kubernetes.io/name: fairlead}}}`

// wait lets time pass in longer steps than pass, because no client watches for gaps.
func (tr *trouble) wait() {
	for end := time.Now().Add(reportTime); time.Now().Before(end); {
		tr.passStep(100 * time.Millisecond)
	}
}

func (tr *trouble) look(args []string) error {
	tr.service = args[0]
	tr.wait()
	written := len(tr.store.since(0))
	tr.wait()
	var errs []error
	for _, c := range tr.store.since(written) {
		if c.resource != "leases" {
			errs = append(errs, fmt.Errorf("%s %s is written although nothing changes", c.resource, c.name))
		}
	}
	errs = append(errs, tr.checkAgreement())
	tr.working = tr.answeringAddresses()
	screens := tr.screens()
	for _, s := range screens {
		tr.text += s.String()
		errs = append(errs, s.checkWording())
	}
	tr.text = strings.TrimPrefix(tr.text, "\n")
	showsReason := func(s screen) bool {
		return strings.HasPrefix(s.command, "kubectl get") && strings.Contains(s.String(), args[1])
	}
	if !slices.ContainsFunc(screens, showsReason) {
		errs = append(errs, fmt.Errorf("kubectl get does not show the reason %s", args[1]))
	}
	if tr.complaints() == nil {
		errs = append(errs, errors.New("status reports no trouble"))
	}
	return errors.Join(errs...)
}

// answeringAddresses returns the addresses of all Services that answer on port 80.
func (tr *trouble) answeringAddresses() (addresses []string) {
	for _, service := range all[corev1.Service](tr.world, "services") {
		for _, ingress := range service.Status.LoadBalancer.Ingress {
			if tr.answers([]string{net.JoinHostPort(ingress.IP, "80")}) == nil {
				addresses = append(addresses, ingress.IP)
			}
		}
	}
	return addresses
}

// checkAgreement returns an error if why and the Service's condition Reachable differ. They may if no router has the route,
// because only why reads the errors of the sessions.
func (tr *trouble) checkAgreement() error {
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

// complaints returns the problems and notes of status.
func (tr *trouble) complaints() (err error) {
	for _, part := range tr.status().Parts {
		for _, note := range append(part.Problems, part.Notes...) {
			err = errors.Join(err, fmt.Errorf("status reports %s", note))
		}
	}
	return err
}

// checkCure returns an error unless status has nothing to report, a client gets an answer, and no working address is lost.
func (tr *trouble) checkCure() error {
	if tr.service == "" {
		return errors.New("the script has not reached the command look")
	}
	tr.wait()
	service := convert[corev1.Service](must(tr.store.get(keyOf("service", tr.service))))
	err := errors.New("the Service has no address")
	if ingress := service.Status.LoadBalancer.Ingress; len(ingress) > 0 {
		err = tr.answers([]string{ingress[0].IP + ":80"})
	}
	answering := tr.answeringAddresses()
	for _, address := range tr.working {
		if !slices.Contains(answering, address) {
			err = errors.Join(err, fmt.Errorf("the working address %s is lost", address))
		}
	}
	for _, pool := range all[v1alpha1.VIPPool](tr.world, "vippools") {
		if meta.FindStatusCondition(pool.Status.Conditions, v1alpha1.PoolAnnounceable) != nil {
			err = errors.Join(err, fmt.Errorf("pool %s still has the condition Announceable", pool.Name))
		}
	}
	err = errors.Join(err, tr.complaints())
	if err != nil {
		return fmt.Errorf("after the first advice: %w", err)
	}
	return nil
}
