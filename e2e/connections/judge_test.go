package connections

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/lab/traffic"
)

// exception allows some kinds of failures in some rows, because a sentence of the manual says that they happen.
type exception struct {
	page, sentence string
	rows           func(row) bool
	kinds          []traffic.Kind
	// servers limits the exception to the connections of some servers, if it is not empty.
	servers []string
	// limit is the most failures that the exception allows in a check, or 0 for any number.
	limit int
}

// cited has all exceptions of exceptions_test.go.
var cited []exception

// cite declares an exception. page is relative to docs.
func cite(page, sentence string, rows func(row) bool, kinds ...traffic.Kind) exception {
	cited = append(cited, exception{page: page, sentence: sentence, rows: rows, kinds: kinds})
	return cited[len(cited)-1]
}

func with(exceptions []exception, more ...exception) []exception {
	return slices.Concat(exceptions, more)
}

func (e exception) to(servers ...string) exception {
	e.servers = servers
	return e
}

// of limits an exception to some of its rows.
func (e exception) of(rows func(row) bool) exception {
	all := e.rows
	e.rows = func(r row) bool { return all(r) && rows(r) }
	return e
}

func (e exception) atMost(limit int) exception {
	e.limit = limit
	return e
}

func (e exception) allows(r row, f traffic.Failure) bool {
	return e.rows(r) && slices.Contains(e.kinds, f.Kind) && (len(e.servers) == 0 || slices.Contains(e.servers, f.Server))
}

// outcome is what the clients have noticed between two checks.
type outcome struct {
	rows   []row
	report traffic.Report
}

// tally is a list of texts that prints how often each occurs.
type tally []string

func (t tally) String() string {
	counts := map[string]int{}
	for _, text := range t {
		counts[text]++
	}
	var parts []string
	for _, text := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%d × %s", counts[text], text))
	}
	return strings.Join(parts, ", ")
}

// sort lists the failures that each exception allows, and describes the others.
func (o outcome) sort(exceptions []exception) (allowed []tally, violations []string) {
	allowed = make([]tally, len(exceptions))
	for _, r := range o.rows {
		var others tally
		detail := ""
		for _, f := range o.report[r.target.Name].Failures {
			i := slices.IndexFunc(exceptions, func(e exception) bool { return e.allows(r, f) })
			if i >= 0 && (exceptions[i].limit == 0 || len(allowed[i]) < exceptions[i].limit) {
				allowed[i] = append(allowed[i], string(f.Kind)+" of "+r.name)
			} else {
				others, detail = append(others, strings.TrimSuffix(string(f.Kind)+" at "+f.Server, " at ")), f.Detail
			}
		}
		if len(others) > 0 {
			violations = append(violations, fmt.Sprintf("%s: %s (last: %s)", r.target.Name, others, detail))
		} else if _, ok := o.report[r.target.Name]; !ok {
			violations = append(violations, r.target.Name+": no report")
		}
	}
	return allowed, violations
}

// verdict returns an error for the failures that no exception allows.
func (o outcome) verdict(exceptions []exception) error {
	if _, violations := o.sort(exceptions); len(violations) > 0 {
		return fmt.Errorf("clients noticed what the manual does not allow:\n  %s", strings.Join(violations, "\n  "))
	}
	return nil
}

func (o outcome) summary(exceptions []exception) string {
	var long, short int
	for _, result := range o.report {
		for _, count := range result.Open {
			long += count
		}
		for _, count := range result.New {
			short += count
		}
	}
	allowed, violations := o.sort(exceptions)
	text := fmt.Sprintf("%d open and %d new connections", long, short)
	if len(violations) > 0 {
		text += fmt.Sprintf(", and %d rows FAIL", len(violations))
	}
	for i, failures := range allowed {
		if len(failures) > 0 {
			text += fmt.Sprintf("\n%s, as %s says: %s", failures, exceptions[i].page, exceptions[i].sentence)
		}
	}
	return text
}

func TestTheManualHasEachCitedSentence(t *testing.T) {
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	for _, e := range cited {
		text, err := os.ReadFile("../../docs/" + e.page)
		if err != nil || e.sentence == "" || !strings.Contains(oneLine(string(text)), oneLine(e.sentence)) {
			t.Errorf("docs/%s does not say %q (error: %v). Update the sentence in exceptions_test.go, or remove the exception", e.page, e.sentence, err)
		}
	}
}

func TestAnExceptionAllowsOnlyWhatItNames(t *testing.T) {
	r := row{mode: &mode{local: true}, target: traffic.Target{Name: "a"}}
	reset := traffic.Failure{Kind: traffic.Reset, Server: "web-1"}
	o := outcome{rows: []row{r}, report: traffic.Report{"a": {Failures: []traffic.Failure{reset, reset}}}}
	fits := exception{rows: func(r row) bool { return r.local }, kinds: []traffic.Kind{traffic.Reset}}
	if err := o.verdict([]exception{fits.to("web-1").atMost(2)}); err != nil {
		t.Error(err)
	}
	for name, e := range map[string]exception{
		"another server": fits.to("web-2"),
		"a lower limit":  fits.atMost(1),
		"another kind":   {rows: fits.rows, kinds: []traffic.Kind{traffic.Hang}},
		"fewer rows":     fits.of(isInternal),
		"another row":    {rows: func(r row) bool { return r.egress }, kinds: fits.kinds},
	} {
		if o.verdict([]exception{e}) == nil {
			t.Errorf("an exception for %s allows the resets", name)
		}
	}
}
