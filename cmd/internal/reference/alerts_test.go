package reference

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"text/template"

	"sigs.k8s.io/yaml"
)

const (
	runbooksPage = top + "/docs/operate/runbooks.md"
	runbooksURL  = "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md"
)

// writtenParts matches the hand-written part of a runbook, which does not come from alerts.yaml, up to the end of the
// section.
var writtenParts = regexp.MustCompile("(?s)\n\\*\\*First command:\\*\\* `.+\n\n\\| .+")

// alert is a rule of alerts.yaml.
type alert struct {
	Alert, For          string
	Labels, Annotations map[string]string
}

func (a alert) anchor() string { return "#" + strings.ToLower(a.Alert) }

// annotation returns an annotation with placeholders for its values.
func (a alert) annotation(t *testing.T, name string) string {
	t.Helper()
	labels := map[string]string{
		"service_namespace": "NAMESPACE", "service_name": "SERVICE", "node": "NODE", "dead_node": "NODE",
		"pool": "POOL", "family": "FAMILY", "layer": "LAYER", "kind": "KIND", "name": "NAME",
	}
	functions := template.FuncMap{"humanizePercentage": func(value string) string { return value + " %" }}
	parsed, err := template.New(a.Alert).Funcs(functions).Option("missingkey=zero").Parse(`{{$labels := .}}{{$value := "N"}}` + a.Annotations[name])
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := parsed.Execute(&out, labels); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// effect returns the first sentence of the description, which says what clients notice.
func (a alert) effect(t *testing.T) string {
	t.Helper()
	sentence, _, _ := strings.Cut(a.annotation(t, "description"), ". ")
	return strings.TrimSuffix(sentence, ".") + "."
}

func readAlerts(t *testing.T) (alerts []alert) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []alert } }
	if err := yaml.Unmarshal([]byte(read(t, top+"/charts/fairlead/monitoring/alerts.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	for _, group := range file.Groups {
		alerts = append(alerts, group.Rules...)
	}
	return alerts
}

// TestReferenceHasARunbookForEachAlert generates the beginning of each alert's section, and requires the page to have
// the hand-written rest.
func TestReferenceHasARunbookForEachAlert(t *testing.T) {
	parts := strings.Split(read(t, runbooksPage), "\n## ")
	page, written := parts[0], map[string]string{}
	for _, section := range parts[1:] {
		name, _, _ := strings.Cut(section, "\n")
		written[name] = writtenParts.FindString(section)
	}
	for _, a := range readAlerts(t) {
		if written[a.Alert] == "" {
			t.Errorf("give %s a section \"## %s\" with a first command, and causes and remedies", runbooksPage, a.Alert)
		}
		if got, want := a.Annotations["runbook_url"], runbooksURL+a.anchor(); got != want {
			t.Errorf("%s has the runbook_url %q, want %q", a.Alert, got, want)
		}
		page += fmt.Sprintf("\n## %s\n\n%s (%s after %s).\n\n**What clients notice:** %s\n%s",
			a.Alert, a.annotation(t, "summary"), a.Labels["severity"], a.For, a.effect(t), written[a.Alert])
		delete(written, a.Alert)
	}
	for name := range written {
		t.Errorf("%s has a section for %s, which is no alert", runbooksPage, name)
	}
	// After a failure, do not regenerate the page, because that would delete hand-written text.
	if !t.Failed() {
		checkFile(t, runbooksPage, page)
	}
}
