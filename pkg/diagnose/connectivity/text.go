package connectivity

import (
	"cmp"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// shownBackends limits the lines that are printed for backends in the same State.
const shownBackends = 8

// Write prints the summary with its cause and remedy, the steps, and how thorough the test was. Ports and backends with
// equal results share a line. The cause is printed for the first Broken step of each path, and for each warning.
func (r Result) Write(w io.Writer) error {
	p := &printer{explained: map[string]bool{}}
	p.printLine(r.Summary)

	if i := slices.IndexFunc(r.Paths, func(path Path) bool { return path.firstBroken() != nil }); i >= 0 {
		first := r.Paths[i].firstBroken()
		p.printLine("Cause:  " + reason.Sentences(first.Cause))
		p.printLine("Remedy: " + reason.Sentences(first.Remedy))
		p.explained[first.Cause] = true
	}

	for _, paths := range groupEqualPaths(r.Paths) {
		p.printLine("")
		p.printPaths(paths)
	}

	if len(r.Unread) > 0 || r.Proof != "" {
		p.printLine("")
	}
	for _, unread := range r.Unread {
		p.printLine("Not read: " + unread)
	}
	if r.Proof != "" {
		p.printLine(r.Proof)
	}

	_, err := io.WriteString(w, p.String())
	return err
}

type printer struct {
	strings.Builder
	explained map[string]bool // the causes and remedies that have been printed, so that they are not repeated
}

func (p *printer) printLine(text string) { p.WriteString(printable.Line(text) + "\n") }

func (p *printer) printStep(state State, name, seen string) {
	fmt.Fprintf(p, "  %-8s %-13s %s\n", state, name, printable.Line(seen))
}

// titleOf returns the name of a step in text output. JSON output keeps the name in Step.Name, which must not change.
func titleOf(name string) string {
	if name == stepLiveness {
		return "keepalives"
	}
	return name
}

// printPaths prints a group of paths with equal results: one title for all ports, and the steps of the first path.
func (p *printer) printPaths(paths []Path) {
	path := paths[0]
	title := paths[0].name()
	if len(paths) > 1 {
		title = path.Address + ", ports " + portsOf(paths)
	}
	p.printLine(strings.TrimSpace(path.Service + " " + title))

	lines := map[State]int{}
	hidden := map[State]int{}
	first := true // no broken step has been printed yet
	for _, steps := range model.GroupBy(path.Steps, backendKey) {
		s := steps[0]
		if s.Backend != "" {
			lines[s.State]++
		}
		if s.Backend != "" && lines[s.State] > shownBackends {
			hidden[s.State] += len(steps)
			continue
		}

		p.printStep(s.State, titleOf(s.Name), seenOf(steps, len(paths) > 1))
		isFirstBroken := s.State == Broken && first
		isNewWarning := s.State == Warning && !p.explained[s.Remedy]
		if !p.explained[s.Cause] && (isFirstBroken || isNewWarning) {
			p.explained[s.Cause], p.explained[s.Remedy] = true, true
			p.printStep("", "  cause:", reason.Sentences(s.Cause))
			p.printStep("", "  remedy:", reason.Sentences(s.Remedy))
		}
		first = first && s.State != Broken
	}

	for _, state := range []State{Broken, Warning, Failed, Untried, OK} {
		if hidden[state] > 0 {
			p.printStep(state, stepBackend, fmt.Sprintf("%d more; use -o json to list them", hidden[state]))
		}
	}
}

// groupEqualPaths joins the paths that differ only in their ports.
func groupEqualPaths(paths []Path) [][]Path {
	return model.GroupBy(paths, func(path Path) string {
		var key strings.Builder
		fmt.Fprintln(&key, path.Service, path.Address)
		for _, s := range path.Steps {
			fmt.Fprintln(&key, backendKey(s), hostOf(s))
		}
		return key.String()
	})
}

// backendKey returns a key for grouping steps. Backends with equal results have the same key.
func backendKey(s Step) string {
	return fmt.Sprint(s.Name, "\n", s.State, "\n", cmp.Or(s.Result, s.Seen))
}

// hostOf returns the pod or the address of a backend.
func hostOf(s Step) string {
	if addr, err := netip.ParseAddrPort(s.Backend); err == nil && s.Pod == "" {
		return addr.Addr().String()
	}
	return s.Pod
}

// seenOf returns one line for a group of steps with equal results. If the line covers several frontend ports, it leaves
// out the port numbers of the backends.
func seenOf(steps []Step, severalPorts bool) string {
	standsAlone := len(steps) == 1 && !severalPorts
	if steps[0].Result == "" || standsAlone {
		return steps[0].Seen
	}
	names := model.Map(steps, hostOf)
	seen := steps[0].Result
	switch {
	case steps[0].Pod == "":
		return listNames(names) + ": " + seen
	case len(steps) == 1:
		return "pod " + names[0] + ": " + seen
	}
	return "pods " + listNames(names) + ": " + seen
}

// portsOf names the ports of some paths, with ranges such as 80-89/TCP.
func portsOf(paths []Path) string {
	var names []string
	for _, same := range model.GroupBy(paths, func(p Path) string { return p.Protocol }) {
		slices.SortFunc(same, func(a, b Path) int { return cmp.Compare(a.Port, b.Port) })
		for len(same) > 0 {
			first := same[0]
			last := first.Port
			for ; len(same) > 0 && same[0].Port <= last+1; same = same[1:] {
				last = max(last, same[0].Port, same[0].EndPort)
			}
			name := fmt.Sprint(first.Port)
			if last > first.Port {
				name += fmt.Sprint("-", last)
			}
			names = append(names, name+"/"+first.Protocol)
		}
	}
	return listNames(names)
}
