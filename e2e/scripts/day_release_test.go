package scripts

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// regressionsSince lists the rows of an older table that are missing or worse.
func (table dayTable) regressionsSince(old dayTable) (losses []string) {
	for at, was := range old.cells {
		is, known := table.cells[at]
		switch {
		case !known:
			losses = append(losses, fmt.Sprintf("The row %s/%s is missing.", at[0], at[1]))
		case is.isWorseThan(was) || is.misleadsMoreThan(was, operation{name: at[0]}.statusMargin()):
			losses = append(losses, fmt.Sprintf("The row %s/%s is worse.\nwas: %v\nis:  %v", at[0], at[1], was, is))
		}
	}
	slices.Sort(losses)
	return losses
}

// A commit may edit daysFile, so only the file of a release shows every loss.
func TestNoDayIsWorseThanInTheRelease(t *testing.T) {
	path := os.Getenv("FAIRLEAD_RELEASED_DAYS")
	if path == "" {
		t.Skip("make test-upgrade gets the table of the last release")
	}
	released := parseDays(string(must(os.ReadFile(path))))
	if len(released.cells) == 0 {
		t.Fatalf("%s has no row that parseDays can read", path)
	}
	for _, loss := range parseDays(string(must(os.ReadFile(daysFile)))).regressionsSince(released) {
		t.Error(loss)
	}
}

func TestAnEditOfTheTableHidesNoLoss(t *testing.T) {
	const row = "| BGP | ok | ok | stays | green | green |\n"
	table := func(rows string) dayTable { return parseDays("\n### cordon\n" + dayColumns + rows) }
	for edited, want := range map[string]int{
		row: 0,
		"":  1,
		strings.Replace(row, "ok", "fail 13.4 s", 1): 1,
		strings.Replace(row, "green", "red 5 s", 1):  1,
	} {
		if losses := table(edited).regressionsSince(table(row)); len(losses) != want {
			t.Errorf("the row %q gives the losses %q, want %d", edited, losses, want)
		}
	}
}
