package keepalived

import (
	"maps"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
	"github.com/fairlead/fairlead/pkg/version"
)

// noteLines returns all notes, starting with those that ask the user to act. The notes that nearly every file gets are
// combined into two lines, so that the specific ones stand out.
func (c *converter) noteLines() []string {
	rows := append([]string{"any instance"}, c.differences...)
	general := "Before you migrate, allow UDP port 7476 only between the hosts, and run fairlead-lb check on each host. " +
		version.LinkDocs("These rows of docs/reference/keepalived.md#differences apply to your configuration: ") + strings.Join(rows, ", ")
	lines := slices.Concat(c.advice.lines(), []string{general}, c.notes.lines())
	if len(c.needless) > 0 {
		keywords := strings.Join(slices.Sorted(maps.Keys(c.needless)), ", ")
		lines = append(lines, "Omitted because fairlead-lb does not need them: "+strings.Map(yamlfile.Printable, keywords))
	}
	return lines
}

// leaveOut records that a keyword is omitted from lb.yaml. For an alive.yaml it adds a separate note with the reason.
// For a keepalived.conf it adds the keyword to one of two combined notes: the list of differences in behavior, or the
// list of unnecessary keywords.
func (c *converter) leaveOut(s *statement, why string) {
	switch {
	case c.fragments:
		c.notes.add(s, "ignored because %s", why)
	case different[s.keyword] != "":
		c.differs(s.keyword)
	default:
		c.noteHarmless(s.keyword)
	}
}

func (c *converter) noteHarmless(keyword string) {
	if c.needless == nil {
		c.needless = map[string]bool{}
	}
	c.needless[yamlfile.Shorten(keyword)] = true
}
