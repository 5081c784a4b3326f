package explain

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Write writes the answer as text: first the summary, then one or more lines per topic. Empty
// topics are left out.
func (a Answer) Write(w io.Writer) error {
	var b strings.Builder
	var s screen
	b.WriteString(s.remember(a.Summary) + "\n")
	if !a.Verdict.IsUnanswered() {
		b.WriteString(printable.Line(fmt.Sprintf(notTestedHint, cmp.Or(a.subject, a.Address))) + "\n")
	}
	b.WriteString("\n")

	for _, section := range []struct {
		title string
		lines []string
	}{
		{"Problems", a.problemLines()},
		{"Services", singleLine(strings.Join(shorten(a.Services, sectionLines, "-o json"), ", "))},
		{"Ports", portLines(a.Ports)},
		{"Pool", append(singleLine(a.Pool), model.Map(a.PoolConditions, Problem.sentences)...)},
		{"Gateway", singleLine(string(a.Gateway))},
		{"Egress", a.Egress},
		{"Backends", singleLine(a.backends())},
		{"Monitoring", model.Map(a.Unwatched, Note.String)},
		{"Source IPs", a.sourceIPLines()},
		{"Policies", singleLine(a.Policies)},
		{"Down", model.Map(a.whyDead, func(found reason.Finding) string { return reason.Sentences(found.String()) })},
		{"Held by", singleLine(a.heldBy())},
		{"Cordoned", a.cordonLines()},
		{"Announced", announcerLines(a.Announced)},
		{"Node", model.Map(a.NodeNotes, Note.String)},
		{"No session", exclusionLines(a.Unrouted)},
		{"No route", exclusionLines(a.Withheld)},
		{"Moved", singleLine(a.moved())},
		{"Old holder", a.oldHolderLines()},
		{"Move to", singleLine(a.moveTo())},
		{a.nextTitle(), singleLine(a.next())},
		{"Inactive", singleLine(a.inactive())},
		{"Preferred", singleLine(a.preferred())},
		{"Excluded", exclusionLines(a.Excluded)},
		{"Speakers", exclusionLines(a.failingSpeakers())},
		{"Events", a.eventLines()},
		{"Not read", a.Unread},
	} {
		title := section.title + ":"
		for _, line := range slices.Compact(model.Map(shorten(section.lines, sectionLines, "-o json"), s.once)) {
			fmt.Fprintf(&b, "%-12s%s\n", title, printable.Line(line))
			title = ""
		}
	}

	_, err := io.WriteString(w, b.String())
	return err
}

func (p Problem) sentences() string { return reason.Sentences(p.Message) }

// problemLines returns a line for each condition that reports a problem. Warnings about unanswered connections are
// split off from the warnings about settings and get their own lines, unless the summary already shows them.
func (a Answer) problemLines() (lines []string) {
	onSettings := a.remarks.OnSettings()
	for _, p := range a.Problems {
		if p.Condition == v1alpha1.VIPForwarded && len(a.remarks) > 0 {
			p.Message = onSettings.String()
		}
		p.Message = a.withChosenRemedy(p.Reason, p.Message)
		// The summary already explains this condition in more detail, so only refer to it.
		if p.Condition == v1alpha1.VIPServed && p.Reason == a.Code && len(a.Services) == 1 {
			lines = append(lines, fmt.Sprintf("%s, for %s%s", p.Reason, a.ago(p.Since), seeAbove))
		} else if p.Message != "" {
			lines = append(lines, fmt.Sprintf("%s, for %s: %s", p.Reason, a.ago(p.Since), p.Message))
		}
	}

	for _, remark := range a.remarks {
		alone := reason.ForwardingProblems{remark}
		if !slices.Contains(onSettings, remark) && alone.Unanswered() != a.Verdict {
			lines = append(lines, remark.Reason+": "+alone.String())
		}
	}
	return lines
}

// withChosenRemedy adapts a message about the VIP to the Service, which its author did not know. It omits the remedy of
// a speaker that does not know that the pool has already been changed.
func (a Answer) withChosenRemedy(code, message string) string {
	if a.Verdict.Reason == reason.LeftPool && (code == a.Code || code == v1alpha1.VIPReasonNotInPool) {
		return reason.Quoted.As(message).WithRemedyApart().Sentence()
	}
	return a.Allocation.ChooseStep(message)
}

// eventLines returns a line for each recent Event. It leaves out a message that the summary already shows.
func (a Answer) eventLines() []string {
	return model.Map(a.Events, func(e Event) string {
		line := a.ago(e.At) + " ago  " + e.Reason
		if !a.Verdict.IsUnanswered() || e.Reason != a.Verdict.Code() {
			line += ": " + a.withChosenRemedy(e.Reason, e.Message)
		}
		if e.Count > 1 {
			line += fmt.Sprintf(" (%d times)", e.Count)
		}
		return line
	})
}

// sectionLines limits the lines of one section of the output, which could otherwise have a line for each of a thousand
// nodes.
const sectionLines = 20

// shorten replaces the end of a long list by a line that names the flag for the whole list.
func shorten(lines []string, limit int, flag string) []string {
	if len(lines) <= limit+1 {
		return lines
	}
	return append(lines[:limit:limit], fmt.Sprintf("and %d more (use %s to see all)", len(lines)-limit, flag))
}

// exclusionLines formats excluded nodes for the text output. Nodes that are excluded for the same reason share a line.
func exclusionLines(all []Exclusion) []string {
	return model.Map(model.GroupBy(all, func(e Exclusion) string { return e.Reason }), func(same []Exclusion) string {
		return Note{Objects: model.Map(same, func(e Exclusion) string { return e.Node }), Message: same[0].Reason}.String()
	})
}

// announcerLines formats the nodes that announce a VIP by BGP for the text output. Nodes with the same routers and
// problems share a line.
func announcerLines(all []Announcer) []string {
	return model.Map(model.GroupBy(all, Announcer.describeRoutes), func(same []Announcer) string {
		return listNames(model.Map(same, func(a Announcer) string { return a.Node }), len(same)) + same[0].describeRoutes()
	})
}

func (e Exclusion) String() string { return e.Node + ": " + e.Reason }

func singleLine(line string) []string {
	if line == "" {
		return nil
	}
	return []string{line}
}

// ago returns the time since an event as text. Node clocks may be ahead, so negative times count
// as zero.
func (a Answer) ago(at metav1.Time) string {
	return duration.HumanDuration(max(0, a.now.Sub(at.Time)))
}

func (a Answer) backends() string {
	if a.Backends == "" {
		return ""
	}
	text := strings.Replace(a.Backends, "/", " of ", 1) + " are ready"
	if a.Verdict.IsUnanswered() {
		text += ", but connections still fail"
	}
	if len(a.Ports) > 1 {
		text += " (a backend counts once for each port)"
	}
	return text
}

func (a Answer) heldBy() string {
	switch {
	case a.bgpOnly, a.Node == "" && a.Healthy:
		return ""
	case a.Node == "" && (a.Verdict.Reason == reason.Unconfirmed || a.Verdict.Reason == reason.WritesRefused):
		return "unknown"
	case a.Node == "":
		return "no node"
	case a.Since == nil:
		return a.Node
	}
	return fmt.Sprintf("%s on %s, for %s", a.Node, a.Interface, a.ago(*a.Since))
}

func (a Answer) cordonLines() []string {
	if !a.KeptInCordon {
		return nil
	}
	return []string{
		fmt.Sprintf("%s keeps the VIP until its connections have ended, or a pod of a Service is evicted from %[1]s.", a.Node),
		fmt.Sprintf("To move the VIP now, run: kubectl label node %s %s=", a.Node, v1alpha1.LabelMaintenance),
	}
}

func (a Answer) moved() string {
	if a.Moved == nil {
		return ""
	}
	text := "to " + a.Moved.To
	if a.Moved.From != "" {
		text = "from " + a.Moved.From + " " + text
	}
	if a.Moved.At != nil {
		text += ", " + a.ago(*a.Moved.At) + " ago"
	}
	if a.Moved.Reason != "" {
		text += ": " + a.Moved.Reason
	}
	return text
}

func (a Answer) moveTo() string {
	switch {
	case a.MoveTo == nil:
		return ""
	case a.MoveTo.Refused != "":
		return fmt.Sprintf("%s (refused: %s)", a.MoveTo.Node, a.MoveTo.Refused)
	case a.MoveTo.Node == a.Node:
		return a.MoveTo.Node + " (done)"
	}
	return a.MoveTo.Node + " (waiting for the holder to hand over)"
}

func (a Answer) nextTitle() string {
	if a.Node == "" {
		return "Candidates"
	}
	return "Next"
}

// next returns a text that lists the nodes in the order in which they would take over the VIP. If there are none, it
// returns "no node", or "" if no node is excluded either or the VIP uses only BGP.
func (a Answer) next() string {
	if len(a.Next) == 0 {
		if len(a.Excluded) == 0 || a.bgpOnly {
			return ""
		}
		return "no node"
	}
	return strings.Join(shorten(model.Map(a.Next, func(c Candidate) string {
		if c.Drawback != "" {
			return fmt.Sprintf("%s (%s)", c.Node, c.Drawback)
		}
		return c.Node
	}), sectionLines, "-o json"), ", then ")
}

func (a Answer) inactive() string {
	if a.Inactive == 0 {
		return ""
	}
	return countNoun(a.Inactive, "more node") + " with an inactive speaker (it becomes active when other nodes fail, " +
		"or when you move a VIP to it with kubectl fairlead move)"
}

func (a Answer) preferred() string {
	return strings.Join(model.Map(slices.Sorted(maps.Keys(a.Preferred)), func(node string) string {
		return fmt.Sprintf("%s (weight %d)", node, a.Preferred[node])
	}), ", ")
}

// failingSpeakers returns the speakers with problems, except those that a.Excluded already lists with the same reason.
func (a Answer) failingSpeakers() []Exclusion {
	return slices.DeleteFunc(slices.Clone(a.Speakers), func(speaker Exclusion) bool { return slices.Contains(a.Excluded, speaker) })
}
