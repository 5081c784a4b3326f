package scripts

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/seeds"
)

const daysFile = "ordinary-days.md"

// dayResult is the result of one act at one site.
type dayResult struct {
	failedFor                        time.Duration // in the worse family
	connectionBroke, lostAddress     bool
	statusFailedFor, statusWarnedFor time.Duration
	status                           string // the last one
}

// failedMargin is for the order of goroutines. A first failed request has no margin.
const failedMargin = time.Second

func (c dayResult) isWorseThan(old dayResult) bool {
	failsMore := c.failedFor > old.failedFor+failedMargin || old.failedFor == 0 && c.failedFor > 0
	losesMore := c.connectionBroke && !old.connectionBroke || c.lostAddress && !old.lostAddress
	return failsMore || losesMore || old.status == "green" && c.status != "green"
}

// misleadsMoreThan reports whether status is red for longer without an outage, or says less about the same outage.
func (c dayResult) misleadsMoreThan(old dayResult, statusMargin time.Duration) bool {
	if c.failedFor == 0 {
		return c.statusFailedFor > old.statusFailedFor+statusMargin
	}
	saysLess := c.statusFailedFor+c.statusWarnedFor < old.statusFailedFor+old.statusWarnedFor-statusMargin
	return saysLess && c.statusFailedFor+c.statusWarnedFor < c.failedFor-statusMargin
}

func (c dayResult) resembles(other dayResult, statusMargin time.Duration) bool {
	saysTheSame := (c.statusFailedFor-other.statusFailedFor).Abs() <= statusMargin && (c.statusWarnedFor-other.statusWarnedFor).Abs() <= statusMargin
	return saysTheSame && !c.isWorseThan(other) && !other.isWorseThan(c)
}

func (c dayResult) String() string {
	requests, connections, address, meanwhile := "ok", "ok", "stays", "green"
	if c.failedFor > 0 {
		requests = "fail " + formatSeconds(c.failedFor)
	}
	if c.connectionBroke {
		connections = "break"
	}
	if c.lostAddress {
		address = "lost"
	}
	if c.statusFailedFor > 0 {
		meanwhile = "red " + formatSeconds(c.statusFailedFor)
	}
	if c.statusWarnedFor > 0 {
		meanwhile = strings.TrimPrefix(meanwhile+", warns "+formatSeconds(c.statusWarnedFor), "green, ")
	}
	return fmt.Sprintf("%-11s | %-11s | %-7s | %-18s | %-10s", requests, connections, address, meanwhile, c.status)
}

func formatSeconds(d time.Duration) string {
	return fmt.Sprint(d.Round(100*time.Millisecond).Seconds(), " s")
}

// secondsAfter returns the time that follows a word, or 0.
func secondsAfter(text, word string) time.Duration {
	_, rest, found := strings.Cut(text, word)
	if !found {
		return 0
	}
	return must(time.ParseDuration(strings.Fields(rest)[0] + "s"))
}

// dayTable is the content of daysFile.
type dayTable struct {
	introduction string
	cells        map[[2]string]dayResult // by act and site
}

const dayColumns = `| site                | requests    | connections | address | status meanwhile   | afterwards |
|---------------------|-------------|-------------|---------|--------------------|------------|
`

func parseDays(text string) dayTable {
	sections := strings.Split(text, "\n### ")
	table := dayTable{sections[0], map[[2]string]dayResult{}}
	for _, section := range sections[1:] {
		name, _, _ := strings.Cut(section, "\n")
		_, rows, _ := strings.Cut(section, dayColumns)
		for row := range strings.Lines(rows) {
			columns := strings.Split(row, "|")
			table.cells[[2]string{name, strings.TrimSpace(columns[1])}] = dayResult{
				failedFor: secondsAfter(columns[2], "fail"), connectionBroke: strings.Contains(columns[3], "break"),
				lostAddress: strings.Contains(columns[4], "lost"), status: strings.TrimSpace(columns[6]),
				statusFailedFor: secondsAfter(columns[5], "red"), statusWarnedFor: secondsAfter(columns[5], "warns"),
			}
		}
	}
	return table
}

func (table dayTable) String() string {
	var out strings.Builder
	out.WriteString(table.introduction)
	for _, a := range operations {
		fmt.Fprintf(&out, "\n### %s\n\n%s\n\n%s", a.name, a.description, dayColumns)
		for _, site := range daySites {
			if c, known := table.cells[[2]string{a.name, site.name}]; known && a.appliesTo(site) {
				fmt.Fprintf(&out, "| %-19s | %v |\n", site.name, c)
			}
		}
	}
	return out.String()
}

func TestOrdinaryDays(t *testing.T) {
	if !seeds.Long() {
		t.Skip("make test-simulations plays the ordinary days, and so does FAIRLEAD_LONG=1")
	}
	useOneThread(t)
	text := string(must(os.ReadFile(daysFile)))
	table := parseDays(text)
	for _, a := range operations {
		for _, site := range daySites {
			if a.appliesTo(site) {
				t.Run(a.name+"/"+site.name, func(t *testing.T) { table.compare(t, a, site) })
			}
		}
	}
	if *update {
		mustSucceed(os.WriteFile(daysFile, []byte(table.String()), 0o644))
	} else if table.String() != text {
		t.Errorf("%s has other acts or sites than the test: run it with -update", daysFile)
	}
}

// compare plays one cell. With -update it records the result, unless that is worse.
func (table dayTable) compare(t *testing.T, a operation, site daySite) {
	got, diary := playDay(t, a, site)
	at := [2]string{a.name, site.name}
	want, known := table.cells[at]
	switch {
	case known && got.resembles(want, a.statusMargin()):
	case known && (got.isWorseThan(want) || got.misleadsMoreThan(want, a.statusMargin())):
		t.Errorf("A cell may only get better.\nwas: %v\nis:  %v\n%s", want, got, diary)
	case *update:
		table.cells[at] = got
		t.Logf("%v\n%s", got, diary)
	default:
		t.Errorf("The cell has changed. If it is better, run the test with -update.\nwas: %v\nis:  %v\n%s", want, got, diary)
	}
}

func playDay(t *testing.T, a operation, site daySite) (result dayResult, diary string) {
	logs.Reset()
	synctest.Test(t, func(t *testing.T) {
		d := newDayRun(t.Context(), site)
		defer d.killAll()
		if len(d.openConnections) == 0 || d.result.status != "green" {
			t.Fatalf("Before the act, %d connections are open, and status is %s: %v", len(d.openConnections), d.result.status, d.lastFailure)
		}
		a.run(d)
		result, diary = d.finish(), strings.Join(d.log, "\n")
		for _, err := range d.failures {
			t.Error(err)
		}
	})
	return result, diary
}
