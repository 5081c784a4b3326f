package scripts

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/jsonpath"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model"
)

// screen is the output of one command. The file shows its first lines, or with 0 all of them.
type screen struct {
	command string
	lines   []string
	first   int
}

func newScreen(command, text string) screen {
	return screen{command: command, lines: strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })}
}

func (s screen) String() string {
	if len(s.lines) == 0 {
		return ""
	}
	shown := s.lines[:min(len(s.lines), cmp.Or(s.first, len(s.lines)))]
	return "\n$ " + s.command + "\n" + strings.Join(shown, "\n") + "\n"
}

func (tr *trouble) screens() []screen {
	return []screen{
		tr.getServices(), tr.get("vippools"), tr.get("vips"), tr.get("bgppeers"),
		tr.getEvents(), tr.whyScreen(), tr.statusScreen(), tr.logScreen(),
	}
}

func table(command string, rows [][]string) screen {
	if len(rows) == 1 {
		return screen{}
	}
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 3, ' ', 0)
	for _, row := range rows {
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	check(w.Flush())
	s := newScreen(command, text.String())
	s.lines = model.Map(s.lines, func(line string) string { return strings.TrimRight(line, " ") })
	return s
}

func (tr *trouble) getServices() screen {
	rows := [][]string{{"NAME", "TYPE", "EXTERNAL-IP"}}
	for _, service := range all[corev1.Service](tr.world, "services") {
		addresses := model.Map(service.Status.LoadBalancer.Ingress, func(i corev1.LoadBalancerIngress) string { return i.IP })
		rows = append(rows, []string{service.Name, string(service.Spec.Type), cmp.Or(strings.Join(addresses, ","), "<pending>")})
	}
	return table("kubectl get services", rows)
}

// column is a printer column of a CustomResourceDefinition.
type column struct {
	Name, Type, JSONPath string
	Priority             int
}

// get prints a resource with the columns of its definition.
func (tr *trouble) get(resource string) screen {
	objects, _ := tr.store.list(key{resource: resource})
	if len(objects) == 0 {
		return screen{}
	}
	var crd struct {
		Spec struct {
			Versions []struct{ AdditionalPrinterColumns []column }
		}
	}
	check(yaml.Unmarshal(must(os.ReadFile("../../manifests/crds/fairlead.dev_"+resource+".yaml")), &crd))
	columns := append([]column{{Name: "Name", JSONPath: ".metadata.name"}}, crd.Spec.Versions[0].AdditionalPrinterColumns...)
	columns = slices.DeleteFunc(columns, func(c column) bool { return c.Priority > 0 })
	rows := [][]string{model.Map(columns, func(c column) string { return strings.ToUpper(c.Name) })}
	for _, o := range objects {
		rows = append(rows, model.Map(columns, func(c column) string { return c.cell(o) }))
	}
	return table("kubectl get "+resource, rows)
}

// cell prints the first match, as the API server does.
func (c column) cell(o *object) string {
	if c.Type == "date" {
		return anyAge
	}
	path := jsonpath.New(c.Name).AllowMissingKeys(true)
	check(path.Parse("{" + c.JSONPath + "}"))
	results := must(path.FindResults(o.Object))
	if len(results) == 0 || len(results[0]) == 0 {
		return ""
	}
	value := results[0][0].Interface()
	if text, is := value.(string); is {
		return text
	}
	return string(must(json.Marshal(value)))
}

// recordedEvents returns the events by object, each once.
func (tr *trouble) recordedEvents() (events []string) {
	tr.locked(func() { events = model.Distinct(tr.events) })
	return events
}

func (tr *trouble) getEvents() screen {
	return screen{command: "kubectl get events", lines: tr.recordedEvents()}
}

var eventLine = regexp.MustCompile(`^(\S+): (\w+) (\w+): (.*)$`)

// storeVIPEvents gives the API server the events that why reads.
func (tr *trouble) storeVIPEvents() {
	for i, line := range tr.recordedEvents() {
		match := eventLine.FindStringSubmatch(line)
		if _, err := netip.ParseAddr(match[1]); err != nil {
			continue
		}
		check(tr.put(must(json.Marshal(corev1.Event{
			TypeMeta:       metav1.TypeMeta{APIVersion: "v1", Kind: "Event"},
			ObjectMeta:     metav1.ObjectMeta{Namespace: "default", Name: fmt.Sprint("event-", i)},
			InvolvedObject: corev1.ObjectReference{Kind: "VIP", Name: match[1]},
			Type:           match[2], Reason: match[3], Message: match[4], LastTimestamp: metav1.Now(),
		}))))
	}
}

func (tr *trouble) reader() *collect.Reader {
	p := &process{world: tr.world, name: administrator}
	return &collect.Reader{Clients: p.clients(), SystemNamespace: namespace, DefaultNamespace: "default", Now: time.Now}
}

// The order of goroutines may change an age by a second, so the file has the same age everywhere.
const anyAge = "25s"

var age = regexp.MustCompile(`\b\d+s\b`)

func (tr *trouble) whyScreen() screen {
	tr.storeVIPEvents()
	var text strings.Builder
	answers, err := tr.reader().Why(tr.ctx, tr.service)
	if err != nil {
		fmt.Fprintln(&text, err)
	}
	for _, answer := range answers {
		check(answer.Write(&text))
	}
	s := newScreen("kubectl fairlead why "+tr.service, age.ReplaceAllString(text.String(), anyAge))
	s.first = 10
	return s
}

func (tr *trouble) status() explain.Status {
	status, _, err := tr.reader().Status(tr.ctx, false)
	check(err)
	return status
}

// statusScreen leaves out the parts that have nothing to report.
func (tr *trouble) statusScreen() screen {
	status := tr.status()
	status.Parts = slices.DeleteFunc(status.Parts, func(p explain.Part) bool { return len(p.Problems)+len(p.Notes) == 0 })
	var text strings.Builder
	check(status.Write(&text, false))
	return newScreen("kubectl fairlead status", age.ReplaceAllString(text.String(), anyAge))
}

var (
	logLine = regexp.MustCompile(`(?m)^[IWE]\d{4} [^\]]*/?\b(\w+\.go):\d+\] (".*) logger="([\w-]+)"(.*)$`)
	// byChance matches values that differ between runs.
	byChance = regexp.MustCompile(` (took|writes|held|epoch)=\S+`)
)

// logScreen leaves out the steps of the election, whose order differs between runs, client-go, and the last words of a killed process.
func (tr *trouble) logScreen() screen {
	var lines []string
	for _, match := range logLine.FindAllStringSubmatch(readLogs()[tr.logRead:], -1) {
		if match[1] != "transition_log.go" && match[1] != "reflector.go" && !strings.Contains(match[0], errDead.Error()) {
			lines = append(lines, match[3]+": "+match[2]+byChance.ReplaceAllString(match[4], ""))
		}
	}
	return screen{command: "kubectl -n fairlead-system logs ...", lines: model.Distinct(lines)}
}
