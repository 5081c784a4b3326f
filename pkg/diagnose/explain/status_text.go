package explain

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// These limits on the lines for each part keep the text output on one screen.
const (
	partLines    = 3
	serviceLines = 10
)

// notTestedHint is printed after a healthy verdict. The verdict is based only on API objects, which do not show
// problems such as a firewall rule that drops a VIP's packets.
const notTestedHint = "Connectivity was not tested. To test it, run: kubectl fairlead test %s"

// worstFirst is the order of the parts in the text.
var worstFirst = []State{StateProblem, StateUnknown, StateIgnored, StateOK}

// titleOf returns the name of a part in text output. JSON output keeps the name in Part.Name, which must not change.
func titleOf(name string) string {
	if name == partLiveness {
		return "Keepalives"
	}
	return name
}

// Write writes the status as text: the verdict, and then the parts, those with problems first. Without all, it
// shortens long lists, and prints each cause once.
func (s *Status) Write(w io.Writer, all bool) error {
	var b strings.Builder
	var printed screen
	b.WriteString(printed.remember(s.Summary) + "\n")
	if s.Healthy {
		fmt.Fprintf(&b, notTestedHint+"\n", "NAMESPACE/SERVICE")
	}
	b.WriteString("\n")

	for _, part := range slices.SortedStableFunc(slices.Values(s.Parts), func(a, b Part) int {
		return cmp.Compare(slices.Index(worstFirst, a.State), slices.Index(worstFirst, b.State))
	}) {
		fmt.Fprintf(&b, "%-17s%-9s%s\n", titleOf(part.Name), part.State, printable.Line(part.Summary))
		lines := slices.Concat(part.Problems.lines("! ", all), part.Notes.lines("note: ", all))
		switch {
		case all:
		case part.Name == partServices, part.Name == partReboots:
			lines = shorten(lines, serviceLines, "--all")
		default:
			lines = shorten(lines, partLines, "--all")
		}
		for _, line := range lines {
			if !all {
				line = printed.once(line)
			}
			fmt.Fprintf(&b, "  %s\n", printable.Line(line))
		}
	}

	for _, line := range s.Unread {
		fmt.Fprintf(&b, "Not read: %s\n", printable.Line(line))
	}

	_, err := io.WriteString(w, b.String())
	return err
}

func (ns Notes) lines(prefix string, all bool) []string {
	return model.Map(ns.mergeAddresses(), func(n Note) string {
		n.Message = reason.Sentences(n.Message)
		if all && len(n.Objects) > 0 {
			return prefix + strings.Join(n.Objects, ", ") + ": " + n.Message
		}
		return prefix + n.String()
	})
}

// mergeAddresses joins the notes that give several addresses the same verdict.
func (ns Notes) mergeAddresses() Notes {
	verdictOf := func(n Note) string {
		if n.address == "" {
			return n.Message
		}
		return n.verdict.About("each address")
	}

	var out Notes
	for _, notes := range model.GroupBy(ns, verdictOf) {
		if len(notes) == 1 {
			out = append(out, notes[0])
			continue
		}

		joined := Note{Message: verdictOf(notes[0])}
		for _, note := range notes {
			for _, object := range note.Objects {
				joined.Objects = append(joined.Objects, object+" at "+note.address)
			}
		}
		out = append(out, joined)
	}
	return out
}
