package connections

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/lab/traffic"
)

// This file compares the manual's tables of open connections with the exceptions that the operations allow. It needs no lab.

const tablePage = "../../docs/operate/planned-moves.md"

// A cell of the manual's tables begins with one of these promises.
const (
	allContinue = "continue"
	someBreak   = "some break"
	allBreak    = "break"
)

// promises are in order, from the strongest to the weakest.
var promises = []string{allContinue, someBreak, allBreak}

// The columns that not every operation plays.
const (
	localColumn = "`Local`"
	dsrColumn   = "`Direct`, `Tunnel`"
)

var allColumns = []string{"`Masquerade`", "`Transparent`", localColumn, dsrColumn, "`ServiceProxy`", "PROXY protocol"}

// unplayedCells lists, for each event, the columns that no operation plays. Nothing checks what these cells promise.
var unplayedCells = map[string][]string{
	"The holder is drained":                            allColumns,
	"A pod terminates in a rollout":                    {localColumn, dsrColumn},
	"The holder shuts down or loses power":             allColumns,
	"An announcer gets the maintenance label":          allColumns,
	"An announcer's only pod terminates in a rollout":  {dsrColumn},
	"A node gets its first pod, or its last pod exits": {dsrColumn},
	"An announcer shuts down or loses power":           allColumns,
}

// playedEvent is a row of the manual's table, and the step of an operation that plays it.
type playedEvent struct {
	// event is the row's first cell, without links.
	event string
	modes []mode
	// source is the code that passes the exceptions to the step. The test looks it up, so that the step cannot get others unnoticed.
	source     string
	exceptions []exception
	// untouched lists the columns whose backends the step does not change.
	untouched []string
}

var playedEvents = []playedEvent{
	{
		event: "The holder's speaker is replaced, as in an upgrade", modes: layer2Modes,
		source: `r.check("its next speaker has started while etcd was slow")`,
	},
	{
		event: "The holder is cordoned", modes: layer2Modes,
		source: `"the holder is cordoned", recovered(), holderCordoned...)`, exceptions: holderCordoned,
	},
	{
		event: "The maintenance label or `move` moves the VIP", modes: layer2Modes,
		source: `"the VIPs have moved", recovered(), plannedMove...)`, exceptions: plannedMove,
	},
	{
		event: "A pod terminates in a rollout", modes: layer2Modes, untouched: []string{localColumn, dsrColumn},
		source: `"the first pod terminates", unused("web-2"), podsChange...)`, exceptions: podsChange,
	},
	{
		event: "The holder pauses briefly, and the VIP moves", modes: pauseModes,
		source:     `"it has returned just after a failover", recovered(), shortPause...)`,
		exceptions: shortPause,
	},
	{
		event: "The holder's speaker crashes, and the VIP moves", modes: layer2Modes,
		source: `"standbys have taken over", recovered(), takeover...)`, exceptions: takeover,
	},
	{
		event: "An announcer's speaker is replaced, with graceful restart", modes: bgpModes,
		source: `"announcer replaced", restartSpeaker(cluster.StopSpeaker, "n1", anotherAnnouncer)`, exceptions: []exception{anotherAnnouncer},
	},
	{
		event: "An announcer is cordoned, which also begins a drain", modes: bgpModes,
		source: `"n1 is cordoned", recovered(), announcersChange...)`, exceptions: announcersChange,
	},
	{
		event: "An announcer's only pod terminates in a rollout", modes: bgpModes, untouched: []string{dsrColumn},
		source: `"the only pod of n1 terminates", unused("web-1"), lastPodTerminates...)`, exceptions: lastPodTerminates,
	},
	{
		event: "A node gets its first pod, or its last pod exits", modes: bgpModes, untouched: []string{dsrColumn},
		source: `"n1 gets a new pod", r.localHops(2), podNodesChange...)`, exceptions: podNodesChange,
	},
}

// column returns the heading of the column that describes a mode, or "" if other pages describe it.
func (m *mode) column() string {
	switch {
	case m.egress || m.pool == oneAnnouncer:
		return ""
	case m.isDSR():
		return dsrColumn
	case m.backends != "":
		return ""
	case m.proxyProtocol:
		return "PROXY protocol"
	case m.local && m.forwarding != serviceProxy:
		return localColumn
	}
	return "`" + m.forwarding + "`"
}

// promiseOf returns the most that the manual can promise for a mode's TCP connections from outside the cluster.
func promiseOf(m *mode, exceptions []exception) string {
	weakest := 0
	for _, e := range exceptions {
		endsTCP := slices.Contains(e.kinds, traffic.Reset) || slices.Contains(e.kinds, traffic.Hang)
		if !endsTCP || !e.rows(row{mode: m, host: "client"}) {
			continue
		}
		promise := allBreak
		if len(e.servers) > 0 {
			promise = someBreak
		}
		weakest = max(weakest, slices.Index(promises, promise))
	}
	return promises[weakest]
}

// tableCell is a cell of the manual's table, without links and emphasis.
type tableCell struct{ event, column, text string }

var markup = regexp.MustCompile(`\]\([^)]*\)|\[|\*\*`)

// cellsOf returns the cells of all tables whose first column is "event".
func cellsOf(page string) (cells []tableCell) {
	split := func(line string) []string { return strings.Split(strings.Trim(line, "|- "), " | ") }
	for _, table := range strings.Split(markup.ReplaceAllString(page, ""), "\n| event |")[1:] {
		table, _, _ = strings.Cut(table, "\n\n")
		lines := strings.Split(table, "\n")
		columns := split(lines[0])
		for _, line := range lines[1:] {
			texts := split(line)
			for i, text := range texts[1:] {
				cells = append(cells, tableCell{event: texts[0], column: columns[i], text: text})
			}
		}
	}
	return cells
}

// compareTable describes each difference between the manual's tables and what the operations enforce.
func compareTable(page string, events []playedEvent, unplayed map[string][]string) (problems []string) {
	type place struct{ event, column string }
	enforced := map[place][]string{}
	for event, columns := range unplayed {
		for _, column := range columns {
			enforced[place{event, column}] = nil // the cell must exist
		}
	}
	for _, e := range events {
		for _, m := range e.modes {
			if column := m.column(); column != "" && !slices.Contains(e.untouched, column) {
				at := place{e.event, column}
				enforced[at] = append(enforced[at], promiseOf(&m, e.exceptions))
			}
		}
	}

	for _, cell := range cellsOf(page) {
		at := place{cell.event, cell.column}
		isListed := slices.Contains(unplayed[cell.event], cell.column)
		if problem := cell.compare(enforced[at], isListed); problem != "" {
			problems = append(problems, fmt.Sprintf("%q with %s says %q, but %s", cell.event, cell.column, cell.text, problem))
		}
		delete(enforced, at)
	}
	for at := range enforced {
		problems = append(problems, fmt.Sprintf("%q has no cell for %s", at.event, at.column))
	}
	return problems
}

// compare says how a cell differs from the promises that are enforced for the modes of its column, or returns "".
func (c tableCell) compare(enforced []string, isListedAsUnplayed bool) string {
	i := slices.IndexFunc(promises, func(promise string) bool { return strings.HasPrefix(c.text, promise) })
	switch {
	case i < 0:
		return fmt.Sprintf("must begin with one of %q", promises)
	case len(enforced) == 0 && !isListedAsUnplayed:
		return "no operation plays it. Add it to unplayedCells"
	case len(enforced) > 0 && isListedAsUnplayed:
		return "an operation plays it. Remove it from unplayedCells"
	}
	for _, promise := range enforced {
		if promise != promises[i] {
			return fmt.Sprintf("the operation's exceptions amount to %q", promise)
		}
	}
	return ""
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestTheManualsTablePromisesWhatTheLabEnforces(t *testing.T) {
	for _, problem := range compareTable(readFile(t, tablePage), playedEvents, unplayedCells) {
		t.Errorf("%s: %s", filepath.Base(tablePage), problem)
	}
	operations := readFile(t, "layer2_test.go") + readFile(t, "pause_test.go") + readFile(t, "bgp_test.go") + readFile(t, "operations_test.go")
	for _, e := range playedEvents {
		if !strings.Contains(operations, e.source) {
			t.Errorf("no operation has the code %s. Update the source and the exceptions of %q in playedEvents", e.source, e.event)
		}
	}
}

func TestAWrongCellOfTheManualIsFound(t *testing.T) {
	events := []playedEvent{{
		event: "A move", modes: []mode{{forwarding: transparent}},
		exceptions: []exception{{rows: isTransparent, kinds: []traffic.Kind{traffic.Reset}, servers: []string{"web-1"}}},
	}}
	const first, second = "\n| event | `Transparent` |\n|---|---|\n", "\n\n| event | `Local` |\n|---|---|\n"
	const correct = first + "| A [move](x.md) | some break |" + second + "| A move | **break** |\n"
	unplayed := map[string][]string{"A move": {localColumn}}
	if problems := compareTable(correct, events, unplayed); len(problems) > 0 {
		t.Errorf("correct tables have the problems %q", problems)
	}

	for name, c := range map[string]struct {
		page     string
		unplayed map[string][]string
	}{
		"a stronger promise":           {strings.Replace(correct, "some break", "continue", 1), unplayed},
		"a weaker promise":             {strings.Replace(correct, "some break", "break", 1), unplayed},
		"an unknown promise":           {strings.Replace(correct, "**break**", "survive", 1), unplayed},
		"a played cell in the list":    {correct, map[string][]string{"A move": {localColumn, "`Transparent`"}}},
		"an unplayed cell not in it":   {correct, nil},
		"a missing played cell":        {second + "| A move | break |\n", unplayed},
		"a missing cell from the list": {first + "| A move | some break |\n", unplayed},
	} {
		if problems := compareTable(c.page, events, c.unplayed); len(problems) != 1 {
			t.Errorf("%s causes the problems %q, want one", name, problems)
		}
	}
}
