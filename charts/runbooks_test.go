package charts

import (
	"fmt"
	"strings"
	"testing"
)

func TestEachAlertLinksToItsRunbook(t *testing.T) {
	const project = "https://github.com/fairlead/fairlead/blob/main/docs/operate/runbooks.md"
	const own = "https://wiki.example/on%20call?page=$1&v=2"
	// The key is missing after helm upgrade --reuse-values from a chart without it.
	for value, base := range map[string]string{`""`: project, "null": project, `"` + own + `"`: own} {
		objects := mustRender(t, "monitoring: {rules: true, runbookURL: "+value+"}")
		for _, rule := range at(objects["PrometheusRule fairlead-system/fairlead"], "spec", "groups", 0, "rules").([]any) {
			want := base + "#" + strings.ToLower(at(rule, "alert").(string))
			if got := at(rule, "annotations", "runbook_url"); got != want {
				t.Errorf("with runbookURL %s an alert links to %v, want %s", value, got, want)
			}
		}
	}
}

func TestARunbookURLThatWouldBreakTheLinksIsRefused(t *testing.T) {
	for _, url := range []string{"https://a.example/#top", "https://a.example/a b", `https://a.example/"`, `https://a.example/\`} {
		_, err := render(t, fmt.Sprintf("image: %s\nmonitoring: {rules: true, runbookURL: %q}", image, url))
		if err == nil || !strings.Contains(err.Error(), "runbookURL") {
			t.Errorf("%s gives the error %v", url, err)
		}
	}
}
