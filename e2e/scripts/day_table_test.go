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

// cell is the result of one act at one site.
type cell struct {
	failed             time.Duration // in the worse family
	broke, lostAddress bool
	red, warned        time.Duration
	status             string // the last one
}

// failedMargin is for the order of goroutines. A first failed request has no margin.
const failedMargin = time.Second

func (c cell) isWorseThan(old cell) bool {
	failsMore := c.failed > old.failed+failedMargin || old.failed == 0 && c.failed > 0
	losesMore := c.broke && !old.broke || c.lostAddress && !old.lostAddress
	return failsMore || losesMore || old.status == "green" && c.status != "green"
}

// misleadsMoreThan reports whether status is red for longer without an outage, or says less about the same outage.
func (c cell) misleadsMoreThan(old cell, statusMargin time.Duration) bool {
	if c.failed == 0 {
		return c.red > old.red+statusMargin
	}
	saysLess := c.red+c.warned < old.red+old.warned-statusMargin
	return saysLess && c.red+c.warned < c.failed-statusMargin
}

func (c cell) resembles(other cell, statusMargin time.Duration) bool {
	saysTheSame := (c.red-other.red).Abs() <= statusMargin && (c.warned-other.warned).Abs() <= statusMargin
	return saysTheSame && !c.isWorseThan(other) && !other.isWorseThan(c)
}

func (c cell) String() string {
	requests, connections, address, meanwhile := "ok", "ok", "stays", "green"
	if c.failed > 0 {
		requests = "fail " + formatSeconds(c.failed)
	}
	if c.broke {
		connections = "break"
	}
	if c.lostAddress {
		address = "lost"
	}
	if c.red > 0 {
		meanwhile = "red " + formatSeconds(c.red)
	}
	if c.warned > 0 {
		meanwhile = strings.TrimPrefix(meanwhile+", warns "+formatSeconds(c.warned), "green, ")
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
	cells        map[[2]string]cell // by act and site
}

const dayColumns = `| site                | requests    | connections | address | status meanwhile   | afterwards |
|---------------------|-------------|-------------|---------|--------------------|------------|
`

func parseDays(text string) dayTable {
	sections := strings.Split(text, "\n### ")
	table := dayTable{sections[0], map[[2]string]cell{}}
	for _, section := range sections[1:] {
		name, _, _ := strings.Cut(section, "\n")
		_, rows, _ := strings.Cut(section, dayColumns)
		for row := range strings.Lines(rows) {
			columns := strings.Split(row, "|")
			table.cells[[2]string{name, strings.TrimSpace(columns[1])}] = cell{
				failed: secondsAfter(columns[2], "fail"), broke: strings.Contains(columns[3], "break"),
				lostAddress: strings.Contains(columns[4], "lost"), status: strings.TrimSpace(columns[6]),
				red: secondsAfter(columns[5], "red"), warned: secondsAfter(columns[5], "warns"),
			}
		}
	}
	return table
}

func (table dayTable) String() string {
	var out strings.Builder
	out.WriteString(table.introduction)
	for _, a := range acts {
		fmt.Fprintf(&out, "\n### %s\n\n%s\n\n%s", a.name, a.text, dayColumns)
		for _, site := range daySites {
			if c, known := table.cells[[2]string{a.name, site.name}]; known && a.fits(site) {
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
	for _, a := range acts {
		for _, site := range daySites {
			if a.fits(site) {
				t.Run(a.name+"/"+site.name, func(t *testing.T) { table.compare(t, a, site) })
			}
		}
	}
	if *update {
		check(os.WriteFile(daysFile, []byte(table.String()), 0o644))
	} else if table.String() != text {
		t.Errorf("%s has other acts or sites than the test: run it with -update", daysFile)
	}
}

// compare plays one cell. With -update it records the result, unless that is worse.
func (table dayTable) compare(t *testing.T, a act, site daySite) {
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

func playDay(t *testing.T, a act, site daySite) (result cell, diary string) {
	logs.Reset()
	synctest.Test(t, func(t *testing.T) {
		d := newDay(t.Context(), site)
		defer d.end()
		if len(d.open) == 0 || d.cell.status != "green" {
			t.Fatalf("Before the act, %d connections are open, and status is %s: %v", len(d.open), d.cell.status, d.failing)
		}
		a.play(d)
		result, diary = d.finish(), strings.Join(d.diary, "\n")
		for _, err := range d.failures {
			t.Error(err)
		}
	})
	return result, diary
}
