package probe

import (
	"fmt"
	"io"
	"strings"

	"github.com/fairlead/fairlead/pkg/printable"
)

// shownBackends is how many backends of one state get a line.
const shownBackends = 8

// Write prints a line for each step. The first broken step of a path has its cause and remedy, and so has
// each warning.
func (r Result) Write(w io.Writer) error {
	var text strings.Builder
	line := func(state State, name, seen string) {
		fmt.Fprintf(&text, "  %-8s %-13s %s\n", state, name, printable.Line(seen))
	}
	for _, path := range r.Paths {
		fmt.Fprintln(&text, printable.Line(strings.TrimSpace(path.Service+" "+path.name())))
		backends, explained := map[State]int{}, map[string]bool{}
		for i, s := range path.Steps {
			if s.Name == stepBackend {
				if backends[s.State]++; backends[s.State] > shownBackends {
					continue
				}
			}
			line(s.State, s.Name, s.Seen)
			if &path.Steps[i] == path.first(Broken) || s.State == Warning && !explained[s.Remedy] {
				explained[s.Remedy] = true
				line("", "  cause:", s.Cause)
				line("", "  remedy:", s.Remedy)
			}
		}
		for _, state := range []State{Broken, Warning, Untried, OK} {
			if more := backends[state] - shownBackends; more > 0 {
				line(state, stepBackend, fmt.Sprintf("%d more: -o json lists them", more))
			}
		}
		text.WriteString("\n")
	}
	for _, unread := range r.Unread {
		fmt.Fprintln(&text, "Not read:", printable.Line(unread))
	}
	fmt.Fprintln(&text, printable.Line(r.Summary))
	_, err := io.WriteString(w, text.String())
	return err
}
